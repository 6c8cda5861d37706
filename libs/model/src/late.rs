//! Which records arrived after their timestamps, and when (REPLICATION W8).
//!
//! A list of [`LateRange`]s is ascending, and its ranges do not overlap. Records outside it age by their timestamps.

use std::ops::Range;

use crate::{Offset, Timestamp};

/// Records that age from their arrival at the partition's leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LateRange {
    pub base_offset: Offset,
    /// Exclusive.
    pub next_offset: Offset,
    /// None of them arrived later.
    pub arrived_at: Timestamp,
}

impl LateRange {
    pub fn new(offsets: Range<Offset>, arrived_at: Timestamp) -> LateRange {
        LateRange { base_offset: offsets.start, next_offset: offsets.end, arrived_at }
    }

    fn absorb(&mut self, later: LateRange) {
        (self.next_offset, self.arrived_at) = (later.next_offset, self.arrived_at.max(later.arrived_at));
    }
}

/// A list from a peer or a file. Ranges that are empty or out of order are left out.
pub fn checked(ranges: impl IntoIterator<Item = LateRange>) -> Vec<LateRange> {
    let mut end = Offset::ZERO;
    let follows = |range: &LateRange| {
        let is_valid = end <= range.base_offset && range.base_offset < range.next_offset;
        end = if is_valid { range.next_offset } else { end };
        is_valid
    };
    ranges.into_iter().filter(follows).collect()
}

/// The ranges that have any of `offsets`.
pub fn overlapping(ranges: &[LateRange], offsets: Range<Offset>) -> &[LateRange] {
    let ranges = &ranges[ranges.partition_point(|range| range.next_offset <= offsets.start)..];
    &ranges[..ranges.partition_point(|range| range.base_offset < offsets.end && !offsets.is_empty())]
}

/// When the last of the late records within `offsets` arrived.
pub fn last_arrival(ranges: &[LateRange], offsets: Range<Offset>) -> Option<Timestamp> {
    overlapping(ranges, offsets).iter().map(|range| range.arrived_at).max()
}

/// Adds records at the end of the segment that begins at `segment_base`.
pub fn push(ranges: &mut Vec<LateRange>, new: LateRange, segment_base: Offset) {
    // A write that found no space may have left a range here.
    truncate(ranges, new.base_offset);
    let step = |range: &LateRange| range.arrived_at.0 / STEP_MS;
    match ranges.last_mut().filter(|last| last.base_offset >= segment_base && step(last) == step(&new)) {
        Some(last) => last.absorb(new),
        None => {
            ranges.push(new);
            merge_within(ranges, segment_base..new.next_offset);
        }
    }
}

/// Forgets the offsets from `end` on.
pub fn truncate(ranges: &mut Vec<LateRange>, end: Offset) {
    while ranges.pop_if(|last| last.base_offset >= end).is_some() {}
    if let Some(last) = ranges.last_mut() {
        last.next_offset = last.next_offset.min(end);
    }
}

/// Merges the closest of the ranges that begin in `segment`, until few are left. No record's arrival moves back, and the segment's last
/// arrival stays the same.
pub fn merge_within(ranges: &mut Vec<LateRange>, segment: Range<Offset>) {
    let [first, mut end] =
        [segment.start, segment.end].map(|offset| ranges.partition_point(|range| range.base_offset < offset));
    while end > first + SEGMENT_RANGES_MAX {
        // The records of a range arrived after those of the one before it.
        let span_ms = |number: &usize| ranges[number + 1].arrived_at.ms_since(ranges[number - 1].arrived_at);
        let number = (first + 1..end - 1).min_by_key(span_ms).expect("there are more than two ranges");
        let later = ranges.remove(number + 1);
        ranges[number].absorb(later);
        end -= 1;
    }
}

/// Arrivals within one such period share a range.
const STEP_MS: i64 = 1_000;
/// One would date the segment. The others serve objects and other replicas' segments, which end elsewhere.
const SEGMENT_RANGES_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    fn range(base: i64, next: i64, time_ms: i64) -> LateRange {
        LateRange::new(Offset(base)..Offset(next), Timestamp(time_ms))
    }

    #[test]
    fn only_ranges_with_one_of_the_offsets_date_them() {
        let ranges = [range(2, 4, 70), range(4, 5, 60), range(8, 9, 90)];
        let found = [(0, 2), (0, 3), (3, 3), (3, 8), (4, 8), (5, 8), (0, 20), (9, 20)]
            .map(|(from, to)| last_arrival(&ranges, Offset(from)..Offset(to)).map(|time| time.0));
        assert_eq!(found, [None, Some(70), None, Some(70), Some(60), None, Some(90), None]);
    }

    #[test]
    fn a_long_backfill_needs_few_ranges_and_dates_no_record_early() {
        let mut ranges = Vec::new();
        for offset in 0..3_000 {
            push(&mut ranges, range(offset, offset + 1, offset * 700), Offset(offset / 1_000 * 1_000));
        }
        assert_eq!(ranges.len(), 3 * SEGMENT_RANGES_MAX);
        for offset in 0..3_000 {
            let delay_ms = last_arrival(&ranges, Offset(offset)..Offset(offset + 1)).unwrap().0 - offset * 700;
            let delay_ms_max = if offset % 1_000 == 999 { 0 } else { 1_000 * 700 / 6 };
            assert!((0..=delay_ms_max).contains(&delay_ms), "{offset}: {delay_ms}");
        }
    }

    #[test]
    fn a_range_replaces_what_a_refused_write_left() {
        let mut ranges = vec![range(0, 5, 1_000), range(5, 9, 2_000)];
        push(&mut ranges, range(3, 4, 5_000), Offset::ZERO);
        assert_eq!(ranges, [range(0, 3, 1_000), range(3, 4, 5_000)]);
    }

    #[test]
    fn a_peers_disordered_ranges_are_left_out() {
        let sent = [range(-1, 2, 1), range(2, 4, 1), range(3, 9, 1), range(7, 7, 1), range(9, 8, 1), range(4, 5, 1)];
        assert_eq!(checked(sent), [range(2, 4, 1), range(4, 5, 1)]);
    }
}
