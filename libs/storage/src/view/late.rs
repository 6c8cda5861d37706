//! The late records of a log, for readers that copy it.

use std::ops::Range;
use std::sync::atomic::{AtomicI64, Ordering};

use parking_lot::Mutex;
use thalweg_model::late::{self, LateRange};
use thalweg_model::{Offset, Timestamp};

use super::ReadView;

/// The writer adds a range before readers can see its records, and never holds the lock during I/O.
#[derive(Debug, Default)]
pub(crate) struct LateRanges {
    ranges: Mutex<Vec<LateRange>>,
    /// Of the last range. Reads above it take no lock.
    next_offset: AtomicI64,
}

impl LateRanges {
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut Vec<LateRange>) -> T) -> T {
        let mut ranges = self.ranges.lock();
        let result = change(&mut ranges);
        self.next_offset.store(ranges.last().map_or(0, |last| last.next_offset.0), Ordering::Release);
        result
    }

    fn read<T: Default>(&self, from: Offset, read: impl FnOnce(&[LateRange]) -> T) -> T {
        if from.0 < self.next_offset.load(Ordering::Acquire) { read(&self.ranges.lock()) } else { T::default() }
    }
}

impl ReadView {
    /// The ranges of late records that have any of `offsets` (REPLICATION W8).
    pub fn late_ranges(&self, offsets: Range<Offset>) -> Vec<LateRange> {
        self.late.read(offsets.start, |ranges| late::overlapping(ranges, offsets).to_vec())
    }

    /// When the last of the late records within `offsets` arrived.
    pub fn last_arrival(&self, offsets: Range<Offset>) -> Option<Timestamp> {
        self.late.read(offsets.start, |ranges| late::last_arrival(ranges, offsets))
    }
}
