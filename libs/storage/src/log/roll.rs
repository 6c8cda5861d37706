//! Seals the active segment and begins the next one.

use std::io;
use std::sync::Arc;

use thalweg_model::Timestamp;
use thalweg_wire::batch::BatchHeader;
use tracing::debug;

use super::PartitionLog;
use super::active::ActiveSegment;
use super::append::AppendOrigin;
use crate::error::AppendError;
use crate::index::builder::IndexBuilder;
use crate::index::entry_file::EntryFile;
use crate::segment::{Segment, SegmentEnd};

impl PartitionLog {
    /// Closes the active segment if it is old enough, also when nothing is appended any more.
    ///
    /// # Errors
    /// [`AppendError::LogDirOffline`], [`AppendError::DiskFull`].
    pub fn roll_if_due(&mut self, now: Timestamp) -> Result<bool, AppendError> {
        let due = self.active.is_due(now, &self.config);
        if due {
            self.roll(now)?;
        }
        Ok(due)
    }

    /// Closes the active segment, so that it can be evicted.
    ///
    /// # Errors
    /// [`AppendError::LogDirOffline`], [`AppendError::DiskFull`].
    pub fn roll_unless_empty(&mut self, now: Timestamp) -> Result<(), AppendError> {
        if self.active.size > 0 { self.roll(now) } else { Ok(()) }
    }

    /// `dated`: the time that the batch's age counts from.
    pub(super) fn must_roll(
        &self,
        header: &BatchHeader,
        dated: Timestamp,
        now: Timestamp,
        origin: AppendOrigin,
    ) -> bool {
        self.active.is_full_for(header.size_bytes(), header.last_offset(), &self.config)
            || self.active.is_due(now, &self.config)
            || (origin.is_copy() && self.active.is_outdated_by(dated, now, &self.config))
    }

    /// Closes the active segment and begins one at the log's end.
    pub(super) fn roll(&mut self, now: Timestamp) -> Result<(), AppendError> {
        debug!(tp = %self.tp, base_offset = %self.active.next_offset, %now, "a new segment begins");
        self.change(|log| log.try_roll(false)).map_err(|error| self.dir.append_error(&error))
    }

    /// `is_synced`: the whole active segment is on the disk.
    pub(super) fn try_roll(&mut self, is_synced: bool) -> io::Result<()> {
        self.finish_rollback()?;
        self.active.builder.seal();
        self.active.write_indexes()?;
        let closed = Arc::clone(&self.active.segment);
        // A sealed segment has both index files, even if they are empty.
        closed.offset_index.append(&[])?;
        closed.time_index.append(&[])?;
        let is_synced = self.flush.leave_journal(&self.partition_dir)? || is_synced;
        // Before the next segment has a byte: else a crash could keep later batches and lose these (G3). Outside the journal, flushed
        // records are in their segment.
        if !is_synced && self.flushed_offset() < self.active.next_offset {
            closed.log()?.sync_data()?;
        }
        let snapshot = self.write_snapshot(true)?;
        let base_offset = self.active.next_offset;
        let segment =
            Arc::new(Segment::new(&self.partition_dir, base_offset, SegmentEnd { next_offset: base_offset, size: 0 }));
        // Read ahead, so that nothing can fail once the new file exists, and a roll that was refused can be retried.
        segment.offset_index.file().count()?;
        segment.create_log()?;
        let derived = [closed.offset_index.file(), closed.time_index.file(), closed.txn_index.file()];
        self.flush.rolled(derived.into_iter().filter_map(EntryFile::opened).chain([snapshot]));
        self.active = ActiveSegment::new(Arc::clone(&segment), IndexBuilder::new(), None, &self.config)?;
        closed.release();
        self.segments.push(segment);
        self.snapshots.rolled(&self.segments);
        self.list_new_records();
        Ok(())
    }
}
