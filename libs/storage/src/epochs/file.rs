//! Serializes writes to a log's `leader-epoch-checkpoint`.

use std::io;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use thalweg_world::disk::OpenMode;

use crate::epochs::{self, LeaderEpochs};
use crate::partition_dir::PartitionDir;

/// The file is written by the thread that flushes the log, and by the log's owner at a truncation, but never by both at
/// once.
///
/// An epoch is saved with the flush of its first records, so that no append waits for a disk. Until then recovery reads
/// it from the records themselves.
///
/// A first file with one epoch is not synced (REPLICATION G3). That epoch covers the whole log, so if a power cut leaves the file
/// missing or torn, any remaining batch gives the same list, also after compaction.
#[derive(Debug)]
pub(crate) struct EpochFile {
    partition_dir: Arc<PartitionDir>,
    /// The number of truncations; `None` once the log is closed.
    cuts: Mutex<Option<u64>>,
}

/// The epochs of a log as they were when a flush began.
#[derive(Debug)]
pub(crate) struct UnsavedEpochs {
    file: Arc<EpochFile>,
    epochs: LeaderEpochs,
    cuts: Option<u64>,
    needs_sync: bool,
}

impl EpochFile {
    pub(crate) fn new(partition_dir: Arc<PartitionDir>) -> EpochFile {
        EpochFile { partition_dir, cuts: Mutex::new(Some(0)) }
    }

    /// To be saved on another thread.
    pub(crate) fn unsaved(self: &Arc<Self>, epochs: LeaderEpochs, has_file: bool) -> UnsavedEpochs {
        let needs_sync = has_file || epochs.entries().len() > 1;
        UnsavedEpochs { file: Arc::clone(self), epochs, cuts: *self.lock(), needs_sync }
    }

    /// Blocks other writers while it is held. The epochs that they took earlier are outdated afterwards.
    pub(crate) fn cut(&self) -> MutexGuard<'_, Option<u64>> {
        let mut cuts = self.lock();
        *cuts = cuts.map(|cuts| cuts + 1);
        cuts
    }

    /// Stops all writes, because the directory may soon belong to another log.
    pub(crate) fn close(&self) {
        *self.lock() = None;
    }

    /// A thread that panicked here has left the old file or the new one.
    fn lock(&self) -> MutexGuard<'_, Option<u64>> {
        self.cuts.lock()
    }
}

impl UnsavedEpochs {
    pub(crate) fn needs_sync(&self) -> bool {
        self.needs_sync
    }

    /// Does nothing if the log was truncated or closed meanwhile. Returns whether it has synced the directory.
    pub(crate) fn save(&self) -> io::Result<bool> {
        let cuts = self.file.lock();
        if cuts.is_none() || *cuts != self.cuts {
            return Ok(false);
        }
        let (disk, path) = (&*self.file.partition_dir.disk, self.file.partition_dir.path.join(epochs::FILE_NAME));
        if !self.needs_sync {
            match disk.open(&path, OpenMode::CreateNew) {
                // An inline flush has overtaken this one.
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                file => return file?.write_at(self.epochs.text().as_bytes(), 0).map(|()| false),
            }
        }
        self.epochs.write(disk, &path).map(|()| true)
    }
}
