//! A swap that happens in the middle of a read.

use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};

use thalweg_model::{Offset, Timestamp};
use thalweg_storage::{LogDir, LogDirConfig, ReadView};
use thalweg_world::disk::{DirEntry, Disk, DiskFile, DiskLock, OpenMode, SimDisk};

use super::harness::{Replica, compacted, in_txn};
use crate::support::{contents_from, dir_path, identity, marker, open_log};

/// Goal: a reader with an old view neither opens the new file under the old name nor fails on a removed file.
#[test]
fn a_read_that_a_swap_interrupts_continues_with_the_new_segment() {
    let reads: [fn(&ReadView) -> String; 4] = [
        |view| format!("{:?}", contents_from(view, Offset(0), 9000)),
        |view| format!("{:?}", contents_from(view, Offset(4), 9000)),
        |view| format!("{:?}", view.offset_for_timestamp(Timestamp(1001), Offset::MAX).unwrap()),
        |view| format!("{:?}", view.max_timestamp(Offset::MAX).unwrap()),
    ];
    for read in reads {
        let mut replica = Replica::with(&["a a a a"]);
        replica.append(in_txn(1, 0, "a"));
        replica.append(marker(1, 0, false));
        replica.write("a");
        replica.roll();
        let disk = Arc::new(CleansOnOpen { disk: replica.disk.fork(), replica: Mutex::default() });
        replica.dir = LogDir::open(disk.clone(), dir_path(), &identity(), LogDirConfig::default()).unwrap();
        replica.log = open_log(&replica.dir, compacted()).unwrap();
        replica.log.advance_high_watermark(Offset::MAX);
        replica.log.close_sealed();
        let view = replica.log.view();
        *disk.replica.lock().unwrap() = Some(replica);
        let during = read(&view);
        assert_eq!(view.segment_count(), 2);
        assert_eq!(during, read(&view));
        // Breaks the reference cycle.
        disk.replica.lock().unwrap().take();
    }
}

/// Cleans the replica before it opens a file for any caller but the cleaner.
#[derive(Debug)]
struct CleansOnOpen {
    disk: SimDisk,
    replica: Mutex<Option<Replica>>,
}

impl Disk for CleansOnOpen {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        if let Ok(Some(replica)) = self.replica.try_lock().as_deref_mut() {
            replica.clean().unwrap();
        }
        self.disk.open(path, mode)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.create_dir_all(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.disk.sync_dir(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.disk.list(path)
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        self.disk.free_bytes(path)
    }

    fn total_bytes(&self, path: &Path) -> io::Result<u64> {
        self.disk.total_bytes(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        self.disk.lock(path)
    }
}
