//! The store over RocksDB, alone and under a coordinator.

mod bounds;
mod cluster;
mod damage;
mod format;
mod raft_suite;
mod restart;
mod shortage;

use std::io;
use std::path::Path;

use thalweg_coordinator_rocks::RocksStore;

/// With the sync mark inside the directory.
fn open_store(path: &Path) -> io::Result<RocksStore> {
    RocksStore::open(path, &path.join("synced"), 64 << 20)
}
