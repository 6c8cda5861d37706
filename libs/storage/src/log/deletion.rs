//! Deletes a log's oldest segments. [`crate::retention`] selects them.

use std::io;
use std::ops::RangeFrom;
use std::path::PathBuf;
use std::sync::Arc;

use thalweg_model::{Offset, Timestamp};
use tracing::{debug, info};

use super::PartitionLog;
use crate::config::LogConfig;
use crate::error::{AppendError, LogError};
use crate::retention::{self, DeleteReason, KeepReason, SegmentAge, Verdict};
use crate::segment::Segment;
use crate::view::extent::extent_of;

/// A segment that retention removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeletedSegment {
    pub segment: SegmentAge,
    pub reason: DeleteReason,
}

impl PartitionLog {
    /// Creates the log start marker if there is none. It is not synced: a log without a marker is valid.
    ///
    /// # Errors
    /// The file cannot be created. The log works without it.
    pub fn mark_log_start(&mut self) -> io::Result<()> {
        if self.dir.is_offline() { Ok(()) } else { self.start.create_marker() }
    }

    /// Raises the log's start (delete-records, or a leader's start); records below can no longer be read.
    ///
    /// The caller must not exceed its high watermark (G9). Unless [`PartitionLog::is_log_start_durable`], it must write the
    /// checkpoint of log starts before it responds. Returns the start, which never falls.
    ///
    /// # Errors
    /// [`LogError::OutOfRange`]: beyond the log's end.
    pub fn advance_log_start(&mut self, offset: Offset) -> Result<Offset, LogError> {
        let (log_start_offset, log_end_offset) = (self.log_start_offset(), self.log_end_offset());
        if offset > log_end_offset {
            return Err(LogError::OutOfRange { offset, log_start_offset, log_end_offset });
        }
        if offset > log_start_offset {
            self.change(|log| log.start.raise(offset))?;
            self.producers.advance_log_start(offset);
            self.view.publish_first_unstable(self.producers.first_unstable_offset());
            self.epochs.start_at(offset);
        }
        Ok(self.log_start_offset())
    }

    /// Whether the log start survives a power cut without the checkpoint of log starts.
    pub fn is_log_start_durable(&self) -> bool {
        self.start.is_durable()
    }

    /// Deletes the segments that exceed the retention by time or size, or lie below the log's start; none above
    /// `high_watermark` (G9). No segment with `unread` records goes because of its age.
    ///
    /// An expired active segment is closed first, so an idle topic becomes empty too. Readers that hold a slice keep
    /// it. Files that take long to remove are left to [`PartitionLog::take_retired`]. Records with future or missing
    /// timestamps expire by [`PartitionLog::note_arrivals`].
    ///
    /// # Errors
    /// [`LogError::LogDirOffline`].
    pub fn apply_retention(
        &mut self,
        now: Timestamp,
        high_watermark: Offset,
        unread: RangeFrom<Offset>,
    ) -> Result<Vec<DeletedSegment>, LogError> {
        let gone = self.select_expired(now, high_watermark, &self.config.clone(), unread)?;
        self.delete_segments(gone, now)
    }

    /// The segments below `end` that have passed the retention of `limits`.
    pub(super) fn select_expired(
        &mut self,
        now: Timestamp,
        end: Offset,
        limits: &LogConfig,
        unread: RangeFrom<Offset>,
    ) -> Result<Vec<(SegmentAge, DeleteReason)>, LogError> {
        self.ensure_arrivals_noted(now, end);
        let (gone, kept) = self.decide_retention(now, end, limits, unread)?;
        self.check_plausible(gone.len()).map_err(|cause| self.dir.log_error("looking at a segment's age", cause))?;
        if gone.is_empty() {
            debug!(tp = %self.tp, ?kept, "retention keeps every segment");
        }
        Ok(gone)
    }

    /// Deletes only the segments below the log's start. A follower leaves all other decisions to its leader (W5).
    ///
    /// # Errors
    /// [`LogError::LogDirOffline`].
    pub fn delete_below_start(
        &mut self,
        now: Timestamp,
        high_watermark: Offset,
    ) -> Result<Vec<DeletedSegment>, LogError> {
        let extents: Vec<SegmentAge> = self.segments.iter().map(|segment| extent_of(segment)).collect();
        let config = LogConfig { delete: false, ..self.config.clone() };
        let (gone, _) = retention::decide(&extents, now, high_watermark, self.log_start_offset(), &config);
        self.delete_segments(gone, now)
    }

    fn delete_segments(
        &mut self,
        mut gone: Vec<(SegmentAge, DeleteReason)>,
        now: Timestamp,
    ) -> Result<Vec<DeletedSegment>, LogError> {
        self.retry_eviction()?;
        if gone.is_empty() {
            return Ok(Vec::new());
        }
        if gone.len() == self.segments.len() {
            match self.roll(now) {
                Ok(()) => {}
                // Deleting the sealed segments may make room for the next attempt.
                Err(AppendError::DiskFull { .. }) => drop(gone.pop()),
                Err(_) => return Err(LogError::LogDirOffline),
            }
        }
        for (segment, reason) in &gone {
            info!(tp = %self.tp, base_offset = %segment.base_offset, %reason, "deleting a segment");
        }
        let first_base = self.segments[gone.len()].base_offset;
        self.change(|log| log.start.raise(first_base))?;
        self.take_oldest(gone.len());
        // Without a marker, only the removal of the files makes the new start durable.
        if !(self.defers_removal && self.start.has_marker()) {
            self.change(PartitionLog::finish_eviction)?;
        }
        let deleted = gone.into_iter().map(|(segment, reason)| DeletedSegment { segment, reason });
        Ok(deleted.collect())
    }

    /// The files that no longer belong to the log but still take space. The caller removes them when it has time.
    pub fn take_retired(&mut self) -> Vec<PathBuf> {
        self.segments.take_retired()
    }

    /// Why the oldest segment is kept; `None` if it is due for deletion.
    ///
    /// # Errors
    /// [`LogError::LogDirOffline`] if the disk cannot be asked.
    pub fn why_kept(&self, now: Timestamp, high_watermark: Offset) -> Result<Option<KeepReason>, LogError> {
        let (gone, kept) = self.decide_retention(now, high_watermark, &self.config, Offset::MAX..)?;
        Ok(kept.filter(|_| gone.is_empty()))
    }

    /// The time that the age of the first segment above `offset` counts from, if it can be read.
    pub fn segment_time(&self, offset: Offset, now: Timestamp) -> Option<Timestamp> {
        let segment = self.segments.iter().find(|segment| segment.end().next_offset > offset)?;
        self.dated(segment, now).ok()?
    }

    /// Every segment with its retention verdict, oldest first; the last is the active one.
    ///
    /// # Errors
    /// As [`PartitionLog::why_kept`].
    pub fn explain_retention(
        &self,
        now: Timestamp,
        high_watermark: Offset,
    ) -> Result<Vec<(SegmentAge, Verdict)>, LogError> {
        let ages_at = |now| {
            let age =
                |segment: &Arc<Segment>| Ok(SegmentAge { newest: self.dated(segment, now)?, ..extent_of(segment) });
            let ages: io::Result<Vec<SegmentAge>> = self.segments.iter().map(age).collect();
            ages.map_err(|cause| self.dir.log_error("looking at a segment's age", cause))
        };
        let mut ages = ages_at(now)?;
        let verdicts = retention::explain(&ages, now, high_watermark, self.log_start_offset(), &self.config);
        // While expiry is held back, `now` lies before the newest records.
        if let Some(latest) = self.arrivals.observed_at().filter(|latest| *latest > now) {
            ages = ages_at(latest)?;
        }
        Ok(ages.into_iter().zip(verdicts).collect())
    }

    #[expect(clippy::type_complexity, reason = "the answer of retention::decide")]
    fn decide_retention(
        &self,
        now: Timestamp,
        high_watermark: Offset,
        limits: &LogConfig,
        unread: RangeFrom<Offset>,
    ) -> Result<(Vec<(SegmentAge, DeleteReason)>, Option<KeepReason>), LogError> {
        let mut ages: Vec<SegmentAge> = self.segments.iter().map(|segment| extent_of(segment)).collect();
        // Finding a segment's age reads its files, so it is done only where the age matters.
        for (number, segment) in self.segments.iter().enumerate() {
            ages[number].newest =
                self.dated(segment, now).map_err(|cause| self.dir.log_error("looking at a segment's age", cause))?;
            ages[number] = ages[number].if_read(unread.start);
            let decided = retention::decide(&ages, now, high_watermark, self.log_start_offset(), limits);
            if decided.0.len() <= number {
                return Ok(decided);
            }
        }
        Ok(retention::decide(&ages, now, high_watermark, self.log_start_offset(), limits))
    }
}
