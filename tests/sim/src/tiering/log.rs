//! A replica's log: one record for each batch, in segments of a fixed number of offsets.

use std::ops::Range;

use thalweg_broker::machine::replication::replica::LogEnds;
use thalweg_bucket::object::ObjectData;
use thalweg_model::{LeaderEpoch, Offset, Timestamp};
use thalweg_storage::retention::SegmentAge;
use thalweg_wire::batch::{BATCH_HEADER_BYTES, without_records};

/// No two records have the same time, so the time is also the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Record {
    pub epoch: LeaderEpoch,
    pub time: Timestamp,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Log {
    pub start: Offset,
    pub records: Vec<Record>,
    /// It was restarted without a footer.
    pub lacks_producer_state: bool,
}

impl Log {
    pub(super) fn end(&self) -> Offset {
        self.start.plus(self.records.len() as i64)
    }

    pub(super) fn offsets(&self) -> Range<Offset> {
        self.start..self.end()
    }

    /// `None` if it lacks one of the records.
    pub(super) fn read(&self, offsets: Range<Offset>) -> Option<ObjectData> {
        let mut batches = Vec::new();
        for offset in (offsets.start.0..offsets.end.0).map(Offset) {
            let record = self.get(offset)?;
            batches.extend_from_slice(&without_records(offset, 0, record.epoch, record.time));
        }
        let mut data = ObjectData::new(offsets.start);
        data.push(batches.into(), false, |offset| self.epoch_for(offset)).expect("consecutive batches");
        Some(data)
    }

    pub(super) fn ends(&self) -> LogEnds {
        LogEnds { log_start_offset: self.start, log_end_offset: self.end(), flushed_offset: self.end() }
    }

    pub(super) fn get(&self, offset: Offset) -> Option<Record> {
        self.records.get(usize::try_from(offset.0 - self.start.0).ok()?).copied()
    }

    pub(super) fn epoch_for(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.get(offset).map(|record| record.epoch)
    }

    pub(super) fn last_epoch(&self) -> Option<LeaderEpoch> {
        self.records.last().map(|record| record.epoch)
    }

    pub(super) fn end_of_epoch(&self, asked: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let count = self.records.partition_point(|record| record.epoch <= asked);
        let epoch = self.records[..count].last().map_or(asked, |record| record.epoch);
        (!self.records.is_empty()).then_some((epoch, self.start.plus(count as i64)))
    }

    pub(super) fn raise_start(&mut self, start: Offset) {
        self.records.drain(..(start.0 - self.start.0).max(0) as usize);
        self.start = self.start.max(start);
    }

    pub(super) fn truncate(&mut self, end: Offset) {
        self.records.truncate((end.0 - self.start.0).max(0) as usize);
    }

    pub(super) fn segments(&self) -> Vec<SegmentAge> {
        let first_count = ((SEGMENT_RECORDS - self.start.0 % SEGMENT_RECORDS) as usize).min(self.records.len());
        let (first, rest) = self.records.split_at(first_count);
        let mut next_offset = self.start;
        let describe = |records: &[Record]| {
            let base_offset = next_offset;
            next_offset = base_offset.plus(records.len() as i64);
            let newest = records.iter().map(|record| record.time).max();
            SegmentAge { base_offset, next_offset, size_bytes: bytes_between(base_offset, next_offset), newest }
        };
        [first].into_iter().chain(rest.chunks(SEGMENT_RECORDS as usize)).map(describe).collect()
    }

    /// The start after deleting the segments below `end` that have passed a limit. `-1`: no limit.
    pub(super) fn expired_end(&self, end: Offset, retention_ms: i64, retention_bytes: i64, now: Timestamp) -> Offset {
        let has_passed = |segment: &SegmentAge| {
            let is_old = segment.newest.is_some_and(|newest| (0..now.0 - newest.0).contains(&retention_ms));
            let later_bytes = bytes_between(segment.next_offset, self.end()) as i64;
            segment.next_offset <= end && (is_old || (0..=later_bytes).contains(&retention_bytes))
        };
        self.segments().into_iter().take_while(has_passed).last().map_or(self.start, |last| last.next_offset)
    }
}

/// In each run of 16 offsets, a transaction begins at the sixth and has its marker at the ninth.
pub(super) fn last_stable_offset(high_watermark: Offset) -> Offset {
    match high_watermark.0 % 16 {
        position @ 6..=8 => high_watermark.plus(5 - position),
        _ => high_watermark,
    }
}

pub(super) fn bytes_between(from: Offset, to: Offset) -> u64 {
    ((to.0 - from.0).max(0) * RECORD_BYTES) as u64
}

pub(super) const RECORD_BYTES: i64 = BATCH_HEADER_BYTES as i64;
pub(super) const SEGMENT_RECORDS: i64 = 4;
