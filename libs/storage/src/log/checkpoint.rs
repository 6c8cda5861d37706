//! Prepares a log for a recovery checkpoint or a clean shutdown.

use std::io;
use std::sync::Arc;

use thalweg_world::disk::DiskFile;
use tracing::warn;

use super::PartitionLog;
use crate::error::LogError;
use crate::index::entry_file::EntryFile;
use crate::partition_dir::{OFFSET_INDEX, TIME_INDEX};
use crate::recovery;

impl PartitionLog {
    /// Readies the log for a recovery checkpoint: bounds what a restart would have to replay for producers.
    ///
    /// Call it before [`crate::LogDir::write_checkpoints`]. Rebuilds the indexes in which a reader found an error.
    ///
    /// # Errors
    /// [`LogError::LogDirOffline`].
    pub fn prepare_checkpoint(&mut self) -> Result<(), LogError> {
        self.rebuild_damaged()?;
        self.change(|log| log.flush.check_journal_marker(&log.partition_dir))?;
        // Synced indexes shorten recovery. That is not worth taking a flush out of the journal.
        if !self.flush.is_journaled() {
            let indexes = [self.active.segment.offset_index.file(), self.active.segment.time_index.file()];
            self.flush.add_files(indexes.into_iter().filter_map(EntryFile::opened));
        }
        if !self.snapshots.is_due(&self.active) {
            return Ok(());
        }
        self.change(|log| log.take_snapshot())
    }

    /// Syncs everything and leaves a snapshot, so that the next start has nothing to recover.
    ///
    /// # Errors
    /// [`LogError::LogDirOffline`].
    pub fn close(mut self) -> Result<(), LogError> {
        self.change(|log| {
            log.flush.leave_journal(&log.partition_dir)?;
            log.write_due_indexes()?;
            log.list_new_records();
            log.take_snapshot()
        })?;
        self.sync().map(drop)
    }

    /// Rebuilds the indexes in which a reader found an error. Reads in progress keep the old files.
    fn rebuild_damaged(&mut self) -> Result<(), LogError> {
        for number in 0..self.segments.len() {
            if !self.segments[number].is_index_damaged() {
                continue;
            }
            let old = Arc::clone(&self.segments[number]);
            warn!(tp = %self.tp, base_offset = %old.base_offset, "an index is wrong; it is made again from the log");
            self.change(|log| {
                log.dir.space.probe()?;
                log.note_rewrite(old.base_offset);
                log.partition_dir.remove(old.base_offset, OFFSET_INDEX)?;
                log.partition_dir.remove(old.base_offset, TIME_INDEX)?;
                let fresh = Arc::new(old.reopened());
                let is_active = number + 1 == log.segments.len();
                let builder = recovery::rebuild_indexes(&fresh, &log.config, !is_active)?;
                if is_active {
                    log.active.index_count = fresh.offset_index.file().count()?;
                    log.active.builder = builder;
                    log.active.segment = Arc::clone(&fresh);
                }
                log.segments.replace(number..number + 1, fresh);
                log.flush.names_changed();
                Ok(())
            })?;
        }
        Ok(())
    }

    /// A snapshot inside the active segment.
    fn take_snapshot(&mut self) -> io::Result<()> {
        let file = self.write_snapshot(false)?;
        self.flush.add_files([file]);
        Ok(())
    }

    /// Writes the producer state at the log's end. It is verified by its checksum when it is read, so it is not synced here.
    pub(super) fn write_snapshot(&mut self, is_roll: bool) -> io::Result<Arc<dyn DiskFile>> {
        self.finish_rollback()?;
        let file = self.snapshots.write(&self.producers, &self.segments, &self.active)?;
        self.flush.names_changed();
        self.snapshots.prune(&self.segments, is_roll)?;
        Ok(file)
    }
}
