//! Finds records by their timestamps.

use std::cmp::Reverse;

use thalweg_model::{Offset, Timestamp};

use super::{ReadView, active, starting_at};
use crate::error::ReadError;
use crate::segment::batch_walk::BatchWalk;
use crate::segment::record_time::{self, TimestampOffset};

impl ReadView {
    /// The first record below `bound` whose timestamp is at least `timestamp`, with its own time and epoch.
    ///
    /// # Errors
    /// [`ReadError::Corrupt`]: that batch does not decode, or one that the search has passed is damaged (REPLICATION G13).
    pub fn offset_for_timestamp(
        &self,
        timestamp: Timestamp,
        bound: Offset,
    ) -> Result<Option<TimestampOffset>, ReadError> {
        self.across_swaps(|| self.try_offset_for_timestamp(timestamp, bound))
    }

    fn try_offset_for_timestamp(
        &self,
        timestamp: Timestamp,
        bound: Offset,
    ) -> Result<Option<TimestampOffset>, ReadError> {
        let log_start_offset = self.log_start_offset();
        let segments = self.segments.load();
        for segment in starting_at(&segments, log_start_offset) {
            let end = segment.end();
            // The time index of a sealed segment ends with its largest timestamp.
            let sealed = segment.base_offset != active(&segments).base_offset;
            if sealed && segment.time_index.last()?.is_some_and(|last| last.timestamp < timestamp) {
                continue;
            }
            let older_to = segment.time_index.lookup_below(timestamp)?.map_or(0, |entry| entry.relative_offset);
            let from = segment.base_offset.plus(i64::from(older_to)).max(log_start_offset);
            let (first, size) = (self.search(segment, from, end)?.intact(from)?, u64::from(end.size));
            let file = &**segment.log()?;
            let mut walk = BatchWalk::new(file, first.map_or(size, |first| first.position), size);
            while let Some(found) = walk.next()?.intact(from)? {
                if found.header.base_offset >= bound {
                    return self.verify_passed(segment, end, from, found.end()).map(|()| None);
                }
                if found.header.max_timestamp < timestamp || found.header.is_control() {
                    continue;
                }
                let hit = record_time::first_at_least(file, &found, timestamp, log_start_offset)?;
                if let Some(hit) = hit {
                    self.verify_passed(segment, end, from, found.end())?;
                    return Ok((hit.offset < bound).then_some(hit));
                }
            }
            self.verify_passed(segment, end, from, size)?;
        }
        Ok(None)
    }

    /// The first record below `bound` that has the largest timestamp (ListOffsets -3).
    ///
    /// # Errors
    /// As [`ReadView::offset_for_timestamp`].
    pub fn max_timestamp(&self, bound: Offset) -> Result<Option<TimestampOffset>, ReadError> {
        self.across_swaps(|| self.try_max_timestamp(bound))
    }

    fn try_max_timestamp(&self, bound: Offset) -> Result<Option<TimestampOffset>, ReadError> {
        let segments = self.segments.load();
        let offsets = self.log_start_offset()..bound;
        let mut candidates = Vec::new();
        for segment in segments.iter().take_while(|segment| segment.base_offset < bound) {
            let end = segment.end();
            // The time index covers the batches before these.
            self.verify_passed(segment, end, end.next_offset, u64::from(end.size))?;
            candidates.push((segment.max_timestamp(end)?, segment));
        }
        candidates.sort_by_key(|(indexed, _)| Reverse(*indexed));
        let record_at = |largest| match largest {
            Some(timestamp) if timestamp >= Timestamp(0) => self.try_offset_for_timestamp(timestamp, bound),
            _ => Ok(None),
        };
        if let Some(found) = record_at(candidates.first().and_then(|(indexed, _)| *indexed))? {
            return Ok(Some(found));
        }
        // The largest timestamp belongs to a marker, to a batch that compaction emptied, or to a batch outside `offsets`.
        let mut largest = None;
        for (indexed, segment) in candidates {
            if indexed > largest.max(Some(Timestamp::NONE)) {
                let end = segment.end();
                self.verify_passed(segment, end, segment.base_offset, u64::from(end.size))?;
                largest = largest.max(segment.max_timestamp_within(&offsets, end)?);
            }
        }
        record_at(largest)
    }
}
