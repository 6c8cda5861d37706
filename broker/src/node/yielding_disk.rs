//! Keeps operations on paths from holding up a runtime.
//!
//! Fetches open segments and indexes on network threads, and a frozen file system blocks that. The other tasks of such a thread
//! move to a new one first, so heartbeats and health reports go on. That is too costly for each read and write of an open file.

use std::io;
use std::path::Path;
use std::sync::Arc;

use thalweg_world::disk::{DirEntry, Disk, DiskFile, DiskLock, OpenMode};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::block_in_place;

#[derive(Debug)]
pub(super) struct YieldingDisk(pub Arc<dyn Disk>);

impl Disk for YieldingDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        yielding(|| self.0.open(path, mode))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        yielding(|| self.0.create_dir_all(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        yielding(|| self.0.rename(from, to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        yielding(|| self.0.remove_file(path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        yielding(|| self.0.remove_dir_all(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        yielding(|| self.0.sync_dir(path))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        yielding(|| self.0.list(path))
    }

    /// A frozen file system answers this.
    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        self.0.free_bytes(path)
    }

    fn total_bytes(&self, path: &Path) -> io::Result<u64> {
        self.0.total_bytes(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        yielding(|| self.0.lock(path))
    }
}

fn yielding<T>(operation: impl FnOnce() -> T) -> T {
    let can_yield = Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread);
    if can_yield { block_in_place(operation) } else { operation() }
}
