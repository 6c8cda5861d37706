//! Stores a downloaded chunk in a file without a name, or in memory if the disk has no room.
//!
//! Each chunk has its own file, which is never changed: the kernel may still be sending its pages after sendfile has returned.

use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use thalweg_model::Timestamp;
use thalweg_world::descriptors::{Budget, Purpose};
use thalweg_world::disk::{DiskFile, OpenMode};

use crate::config::keys;
use crate::partition::disk::log_dirs::LogDirs;
use crate::partition::manager::ReplicaManager;
use crate::partition::partitions::Partition;

/// The log directory of the chunk's partition.
pub(super) struct Spool {
    dirs: Weak<LogDirs>,
    dir: PathBuf,
    /// Twice the reserve, so that the cache causes no refused append.
    free_bytes_min: u64,
}

impl Spool {
    pub(super) fn new(manager: &ReplicaManager, partition: &Partition) -> Spool {
        let reserve_bytes = manager.config.properties.read(keys::LOG_DIR_RESERVE_BYTES);
        let dirs = manager.dirs().map(Arc::downgrade).unwrap_or_default();
        Spool { dirs, dir: partition.dir(), free_bytes_min: reserve_bytes.saturating_mul(2) }
    }

    /// Blocks. `None` without space or descriptors, and after an error of the disk.
    pub(super) fn write(&self, bytes: &[u8]) -> Option<Arc<dyn DiskFile>> {
        let dirs = self.dirs.upgrade()?;
        if dirs.unused_bytes(&self.dir)?.saturating_sub(bytes.len() as u64) < self.free_bytes_min {
            return None;
        }
        let path = self.dir.join(FILE_NAME);
        let turn = FILE_NAME_LOCK.lock();
        let file = dirs.disk().open(&path, OpenMode::CreateOrWrite).ok()?;
        dirs.disk().remove_file(&path).ok()?;
        drop(turn);
        let is_admitted = file.fd().is_none_or(|fd| Budget::current().admits(Purpose::ActiveSegment, fd));
        (is_admitted && file.write_at(bytes, 0).is_ok()).then_some(file)
    }
}

/// Read-only.
pub(super) struct MemoryFile(pub Bytes);

impl std::fmt::Debug for MemoryFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "MemoryFile({} bytes)", self.0.len())
    }
}

impl DiskFile for MemoryFile {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let rest = usize::try_from(position).ok().and_then(|position| self.0.get(position..)).unwrap_or_default();
        let count = rest.len().min(buffer.len());
        buffer[..count].copy_from_slice(&rest[..count]);
        Ok(count)
    }

    fn write_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn write_vectored_at(&self, _: &[IoSlice<'_>], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.len() as u64)
    }

    fn modified(&self) -> io::Result<Option<Timestamp>> {
        Ok(None)
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }
}

/// A crash may leave it behind, empty. The next chunk takes it.
const FILE_NAME: &str = "thalweg.cache.tmp";

static FILE_NAME_LOCK: Mutex<()> = Mutex::new(());
