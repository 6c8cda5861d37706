//! Merges the records of several partitions into one page, so that paging neither skips nor repeats a record.
//!
//! A page holds the first matches of each partition, in reading direction. Timestamps decide how many each one gets.

use std::collections::BTreeMap;
use std::ops::Range;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    Forward,
    Backward,
}

pub(super) struct Page<T> {
    direction: Direction,
    limit: usize,
    /// By partition: the offsets that this page does not cover.
    pub unread: BTreeMap<i32, Range<i64>>,
    /// By partition, in reading direction. Invariant: no list is empty.
    found: BTreeMap<i32, Vec<Found<T>>>,
    /// By partition: the records at the offsets that this page covers. A later page reads the others again.
    covered_counts: BTreeMap<i32, u64>,
}

pub(super) struct Found<T> {
    pub offset: i64,
    pub time_ms: i64,
    /// The records before it in its window. [`Page::add`] makes them those before it in its partition's part of the page.
    pub earlier_count: u64,
    pub record: T,
}

impl<T> Page<T> {
    pub(super) fn new(direction: Direction, limit: usize, unread: BTreeMap<i32, Range<i64>>) -> Page<T> {
        Page { direction, limit, unread, found: BTreeMap::new(), covered_counts: BTreeMap::new() }
    }

    /// The next `count` offsets to read.
    pub(super) fn window(&self, partition: i32, count: i64) -> Range<i64> {
        let Range { start, end } = self.unread[&partition];
        match self.direction {
            Direction::Forward => start..end.min(start.saturating_add(count)),
            Direction::Backward => start.max(end.saturating_sub(count))..end,
        }
    }

    /// Adds the matches of a window, in offset order. It is enough to pass the first `limit + 1` in reading direction.
    pub(super) fn add(&mut self, partition: i32, window: &Range<i64>, record_count: u64, mut matches: Vec<Found<T>>) {
        let covered_count = self.covered_counts.entry(partition).or_default();
        for found in &mut matches {
            found.earlier_count = match self.direction {
                Direction::Forward => *covered_count + found.earlier_count,
                Direction::Backward => *covered_count + record_count - found.earlier_count - 1,
            };
        }
        *covered_count += record_count;
        if self.direction == Direction::Backward {
            matches.reverse();
        }
        if !matches.is_empty() {
            self.found.entry(partition).or_default().extend(matches);
        }
        self.move_cursor(partition, window.end, window.start);
    }

    /// Drops the records beyond the limit. Returns their partitions, which need no further reading.
    pub(super) fn trim(&mut self) -> Vec<i32> {
        let excess = self.found.values().map(Vec::len).sum::<usize>().saturating_sub(self.limit);
        let mut partitions = Vec::new();
        for _ in 0..excess {
            let Some((partition, last)) = self.pop_last() else { break };
            self.move_cursor(partition, last.offset, last.offset + 1);
            self.covered_counts.insert(partition, last.earlier_count);
            partitions.push(partition);
        }
        partitions
    }

    pub(super) fn covered_count(&self) -> u64 {
        self.covered_counts.values().sum()
    }

    /// In reading direction.
    pub(super) fn take_records(&mut self) -> Vec<T> {
        let mut records: Vec<T> = std::iter::from_fn(|| Some(self.pop_last()?.1.record)).collect();
        records.reverse();
        records
    }

    fn pop_last(&mut self) -> Option<(i32, Found<T>)> {
        let lasts = self.found.iter().filter_map(|(partition, found)| Some((found.last()?.time_ms, *partition)));
        let (_, partition) = if self.direction == Direction::Forward { lasts.max() } else { lasts.min() }?;
        let found = self.found.get_mut(&partition)?;
        let last = found.pop()?;
        if found.is_empty() {
            self.found.remove(&partition);
        }
        Some((partition, last))
    }

    fn move_cursor(&mut self, partition: i32, forward_to: i64, backward_to: i64) {
        let unread = self.unread.entry(partition).or_default();
        match self.direction {
            Direction::Forward => unread.start = forward_to,
            Direction::Backward => unread.end = backward_to,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: paging is complete. Method: one window per page, with gaps and timestamps that are out of order.
    #[test]
    fn pages_hold_each_match_once_in_offset_order() {
        const BASE: i64 = i64::MAX - 100;
        let is_match = |offset: &i64| offset % 3 != 0;
        for direction in [Direction::Forward, Direction::Backward] {
            let mut unread: BTreeMap<i32, Range<i64>> = (0..3).map(|partition| (partition, BASE..i64::MAX)).collect();
            let (mut seen, mut covered_count) = (vec![Vec::new(); 3], 0);
            for _ in 0..100 {
                let mut page = Page::new(direction, 7, unread);
                for partition in 0..3 {
                    let window = page.window(partition, 11);
                    let found = |offset: i64| Found {
                        offset,
                        time_ms: offset % 13 * 7 % 10,
                        earlier_count: offset.abs_diff(window.start),
                        record: (partition, offset),
                    };
                    let matches = window.clone().filter(is_match).map(found).collect();
                    page.add(partition, &window, window.clone().count() as u64, matches);
                }
                page.trim();
                covered_count += page.covered_count();
                let records = page.take_records();
                assert!(records.len() <= 7);
                records.into_iter().for_each(|(partition, offset)| seen[partition as usize].push(offset));
                unread = page.unread;
            }
            let mut expected: Vec<i64> = (BASE..i64::MAX).filter(is_match).collect();
            if direction == Direction::Backward {
                expected.reverse();
            }
            assert_eq!((seen, covered_count), (vec![expected; 3], 300));
        }
    }
}
