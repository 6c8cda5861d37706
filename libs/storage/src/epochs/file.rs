//! Serializes writes to a log's `leader-epoch-checkpoint`.

use std::io;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use crate::epochs::{self, LeaderEpochs};
use crate::partition_dir::PartitionDir;

/// The file is written by the thread that flushes the log, and by the log's owner at a truncation, but never by both at
/// once.
///
/// An epoch is saved with the flush of its first records, so that no append waits for a disk. Until then recovery reads
/// it from the records themselves.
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
}

impl EpochFile {
    pub(crate) fn new(partition_dir: Arc<PartitionDir>) -> EpochFile {
        EpochFile { partition_dir, cuts: Mutex::new(Some(0)) }
    }

    /// To be saved on another thread.
    pub(crate) fn unsaved(self: &Arc<Self>, epochs: LeaderEpochs) -> UnsavedEpochs {
        UnsavedEpochs { file: Arc::clone(self), epochs, cuts: *self.lock() }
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
    /// Durable on return, unless the log was truncated or closed meanwhile.
    pub(crate) fn save(&self) -> io::Result<()> {
        let cuts = self.file.lock();
        if cuts.is_none() || *cuts != self.cuts {
            return Ok(());
        }
        let partition_dir = &self.file.partition_dir;
        self.epochs.write(&*partition_dir.disk, &partition_dir.path.join(epochs::FILE_NAME))
    }
}
