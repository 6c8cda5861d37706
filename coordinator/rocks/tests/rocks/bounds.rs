//! The store's memory and its diagnostic log are bounded.

use std::fs;

use thalweg_coordinator::store::{Batch, KvStore, Space};
use thalweg_coordinator_rocks::RocksStore;

/// Small write buffers cause a flush every few writes, and RocksDB logs each flush.
#[test]
fn small_write_buffers_are_flushed_early_and_the_log_of_that_rolls() {
    let dir = tempfile::tempdir().unwrap();
    let store = RocksStore::open(dir.path(), &dir.path().join("synced"), 1 << 20).unwrap();
    assert_eq!(store.memory_bytes(), Some(1 << 20));
    let has_rolled = || {
        let mut files = fs::read_dir(dir.path().join("db")).unwrap();
        files.any(|file| file.unwrap().file_name().to_string_lossy().starts_with("LOG.old"))
    };
    for count in 0.. {
        if has_rolled() {
            break;
        }
        assert!(count < 3_000, "LOG has {} bytes", fs::metadata(dir.path().join("db/LOG")).unwrap().len());
        let mut batch = Batch::default();
        batch.put(Space::Log, [0], vec![0; 128 << 10]);
        store.write(batch).unwrap();
    }
}
