//! The leader epochs of an open log, kept in step with its readers and with `leader-epoch-checkpoint`.

use std::io;
use std::ops::Deref;
use std::sync::Arc;

use thalweg_model::{LeaderEpoch, Offset};

use crate::epochs::file::{EpochFile, UnsavedEpochs};
use crate::epochs::{FILE_NAME, LeaderEpochs};
use crate::partition_dir::PartitionDir;
use crate::view::ReadView;

/// Readers see a change at once; the next flush saves it.
#[derive(Debug)]
pub(super) struct EpochCache {
    epochs: LeaderEpochs,
    view: Arc<ReadView>,
    file: Arc<EpochFile>,
    /// The file has other epochs. Those that a ticket took along are saved unless the log is truncated or closed before.
    is_unsaved: bool,
    /// The file exists, or a ticket is about to create it.
    has_file: bool,
}

impl Deref for EpochCache {
    type Target = LeaderEpochs;

    fn deref(&self) -> &LeaderEpochs {
        &self.epochs
    }
}

impl EpochCache {
    /// The file and `view` have these epochs already.
    pub(super) fn new(
        epochs: LeaderEpochs,
        has_file: bool,
        partition_dir: &Arc<PartitionDir>,
        view: &Arc<ReadView>,
    ) -> EpochCache {
        let file = Arc::new(EpochFile::new(Arc::clone(partition_dir)));
        EpochCache { epochs, view: Arc::clone(view), file, is_unsaved: false, has_file }
    }

    /// For a synced copy of the folder.
    pub(super) fn relocate(&mut self, partition_dir: &Arc<PartitionDir>) {
        self.file = Arc::new(EpochFile::new(Arc::clone(partition_dir)));
    }

    pub(super) fn assign(&mut self, epoch: LeaderEpoch, start_offset: Offset) {
        self.update(|epochs| epochs.assign(epoch, start_offset));
    }

    /// Forgets the epochs that begin at or after `end`.
    pub(super) fn forget_from(&mut self, end: Offset) {
        self.update(|epochs| epochs.truncate_from_end(end));
    }

    /// Lets the first epoch begin at the log start.
    pub(super) fn start_at(&mut self, log_start_offset: Offset) {
        self.update(|epochs| epochs.truncate_from_start(log_start_offset));
    }

    pub(super) fn is_unsaved(&self) -> bool {
        self.is_unsaved
    }

    /// The epochs for a flush to save, if they have changed.
    pub(super) fn take_unsaved(&mut self) -> Option<UnsavedEpochs> {
        std::mem::take(&mut self.is_unsaved).then(|| {
            let had_file = std::mem::replace(&mut self.has_file, true);
            self.file.unsaved(self.epochs.clone(), had_file)
        })
    }

    /// A flush may have failed to save them.
    pub(super) fn mark_unsaved(&mut self) {
        self.is_unsaved = true;
    }

    /// A truncation holds [`EpochFile::cut`] from before it changes the file until [`EpochCache::reload`].
    pub(super) fn file(&self) -> Arc<EpochFile> {
        Arc::clone(&self.file)
    }

    /// Stores the epochs below `end`, for a truncation. `is_flushing`: a ticket may hold epochs that it will no longer save.
    pub(super) fn truncate_file(
        &mut self,
        end: Offset,
        is_flushing: bool,
        partition_dir: &PartitionDir,
    ) -> io::Result<()> {
        if self.epochs.truncate_from_end(end) || self.is_unsaved || is_flushing {
            self.epochs.write(&*partition_dir.disk, &partition_dir.path.join(FILE_NAME))?;
        }
        Ok(())
    }

    /// For a log that is being emptied.
    pub(super) fn remove_file(&mut self, partition_dir: &PartitionDir) -> io::Result<()> {
        self.epochs = LeaderEpochs::default();
        partition_dir.remove_named(FILE_NAME).map(drop)
    }

    /// Takes the epochs that recovery found and stored after a truncation.
    pub(super) fn reload(&mut self, epochs: LeaderEpochs, has_file: bool) {
        (self.epochs, self.is_unsaved, self.has_file) = (epochs, false, has_file);
        self.view.publish_epochs(&self.epochs);
    }

    /// Keeps a flush in flight from writing the file: the directory may soon belong to another log.
    pub(super) fn close(&self) {
        self.file.close();
    }

    fn update(&mut self, change: impl FnOnce(&mut LeaderEpochs) -> bool) {
        if change(&mut self.epochs) {
            self.is_unsaved = true;
            self.view.publish_epochs(&self.epochs);
        }
    }
}
