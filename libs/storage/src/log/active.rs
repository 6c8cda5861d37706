//! The writer's state of the active segment.

use std::sync::Arc;

use thalweg_model::{Offset, Timestamp};
use thalweg_world::descriptors::{Budget, Purpose};

use crate::config::LogConfig;
use crate::index::builder::IndexBuilder;
use crate::segment::{Segment, SegmentEnd};

/// The segment at the end of a log, with the batches that are staged but not yet published.
#[derive(Clone, Debug)]
pub(super) struct ActiveSegment {
    pub segment: Arc<Segment>,
    pub builder: IndexBuilder,
    pub size: u32,
    pub next_offset: Offset,
    /// Entries of the offset index, staged ones included.
    pub index_count: u32,
    /// The start of `segment.ms`: the arrival of the first batch, or after a restart its timestamp. `None` while the
    /// segment is empty.
    pub began: Option<Timestamp>,
    /// The time that the first batch's age counts from, or when it came if that was earlier.
    first_timestamp: Option<Timestamp>,
    /// `segment.jitter.ms`, drawn for this segment.
    jitter_ms: i64,
}

/// The state to return to if a write is refused.
#[derive(Debug)]
pub(super) struct Savepoint {
    /// Without the pending index entries. Appends only add to those, so their counts suffice.
    pub active: ActiveSegment,
    offset_entry_count: usize,
    time_entry_count: usize,
}

impl ActiveSegment {
    /// # Errors
    /// An I/O error.
    pub(super) fn new(
        segment: Arc<Segment>,
        builder: IndexBuilder,
        began: Option<Timestamp>,
        config: &LogConfig,
    ) -> std::io::Result<ActiveSegment> {
        let SegmentEnd { next_offset, size } = segment.end();
        let index_count = segment.offset_index.file().count()?;
        segment.partition_dir.set_active(segment.base_offset);
        let jitter_ms = jitter(&segment, config.segment_jitter_ms);
        Ok(ActiveSegment { segment, builder, size, next_offset, index_count, began, first_timestamp: began, jitter_ms })
    }

    pub(super) fn savepoint(&mut self) -> Savepoint {
        let (offsets, times) = self.builder.take_entries();
        let savepoint =
            Savepoint { active: self.clone(), offset_entry_count: offsets.len(), time_entry_count: times.len() };
        (self.builder.offset_entries, self.builder.time_entries) = (offsets, times);
        savepoint
    }

    /// No index entry may have been written since the savepoint.
    pub(super) fn restore(&mut self, savepoint: Savepoint) {
        let (mut offsets, mut times) = self.builder.take_entries();
        offsets.truncate(savepoint.offset_entry_count);
        times.truncate(savepoint.time_entry_count);

        *self = savepoint.active;
        (self.builder.offset_entries, self.builder.time_entries) = (offsets, times);
    }

    /// Accounts for a batch that is appended to the segment. Its age counts from `dated`.
    pub(super) fn add(
        &mut self,
        size_bytes: usize,
        last_offset: Offset,
        max_timestamp: Timestamp,
        dated: Timestamp,
        now: Timestamp,
        config: &LogConfig,
    ) {
        let entries_before = self.builder.offset_entries.len();
        let relative = self.segment.relative(last_offset);
        self.builder.add(self.size, relative, max_timestamp, config.index_interval_bytes);
        self.index_count += u32::try_from(self.builder.offset_entries.len() - entries_before).unwrap_or(0);
        self.size += u32::try_from(size_bytes).unwrap_or(0);
        self.next_offset = last_offset.plus(1);
        self.began = Some(self.began.map_or(now, |began| began.min(now)));
        self.first_timestamp.get_or_insert(if dated.0 < 0 { now } else { dated.min(now) });
    }

    /// Writes the pending index entries. Those that fail stay pending: an index that lags only makes lookups slower.
    pub(super) fn write_indexes(&mut self) -> std::io::Result<()> {
        // The time index first: readers rely on it up to the last entry of the offset index.
        if !self.builder.time_entries.is_empty() {
            self.segment.time_index.append(&self.builder.time_entries)?;
            self.builder.time_entries = Vec::new();
        }
        if !self.builder.offset_entries.is_empty() {
            self.segment.offset_index.append(&self.builder.offset_entries)?;
            self.builder.offset_entries = Vec::new();
        }
        Ok(())
    }

    /// Whether pending index entries cover `lag_bytes` of the log, and their files are open or fit into the descriptor budget.
    pub(super) fn should_write_indexes(&self, lag_bytes: u32) -> bool {
        self.builder.offset_entries.first().is_some_and(|first| self.size - first.position >= lag_bytes)
            && (self.segment.offset_index.file().opened().is_some()
                || Budget::current().has_room(Purpose::ActiveSegment))
    }

    /// Whether the segment is old enough to be closed. An empty one never is.
    pub(super) fn is_due(&self, now: Timestamp, config: &LogConfig) -> bool {
        let limit = config.segment_ms.saturating_sub(self.jitter_ms);
        self.size > 0 && self.began.is_some_and(|began| now.ms_since(began) >= limit)
    }

    /// Whether a copied batch is `segment.ms` younger than the segment's first. A new replica copies days of records in
    /// minutes, and in one segment they would all last as long as the newest (REPLICATION W7).
    ///
    /// Timestamps count only within `retention.ms` before `now`, which bounds the number of segments.
    pub(super) fn is_outdated_by(&self, dated: Timestamp, now: Timestamp, config: &LogConfig) -> bool {
        let Some(first) = self.first_timestamp.filter(|_| config.delete && config.retention_ms >= 0) else {
            return false;
        };
        let first = first.max(Timestamp(now.0.saturating_sub(config.retention_ms)));
        self.size > 0 && dated.min(now).ms_since(first) >= config.segment_ms
    }

    /// Whether a batch must go to a new segment instead.
    pub(super) fn is_full_for(&self, size_bytes: usize, last_offset: Offset, config: &LogConfig) -> bool {
        let too_large = u64::from(self.size) + size_bytes as u64 > u64::from(config.segment_bytes);
        let too_far = last_offset.since(self.segment.base_offset) > i64::from(i32::MAX);
        self.size > 0 && (too_large || too_far || self.index_count >= config.index_entries_max())
    }
}

/// A number below `limit` that differs from log to log and segment to segment, and is the same on each run.
fn jitter(segment: &Segment, limit: i64) -> i64 {
    if limit <= 0 {
        return 0;
    }
    let partition_dir = segment.partition_dir.path.as_os_str().as_encoded_bytes();
    let hash = crc32c::crc32c_append(crc32c::crc32c(partition_dir), &segment.base_offset.0.to_be_bytes());
    i64::from(hash) % limit
}
