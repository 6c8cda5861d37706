//! The bounds of each partition's log as its leader reports them, and when its end grew.
//!
//! Diagnoses measure waiting from these arrival times, so they depend on no wall clock and no record's timestamp.

use std::collections::BTreeMap;
use std::ops::Range;

use thalweg_model::{MonoTime, NodeId, Offset, TopicId};
use thalweg_proto::v1::LogBounds;

use super::progress::{has_doubled, ms_between};
use crate::registry::state::State;

#[derive(Default)]
pub(super) struct Logs {
    /// Boxed, because a map has room for eleven values from its first one on.
    topics: BTreeMap<TopicId, BTreeMap<i32, Box<Log>>>,
    reported_at: BTreeMap<NodeId, MonoTime>,
    pruned_at: MonoTime,
    /// Of `topics` at that time.
    pruned_count: usize,
}

#[derive(Default)]
pub(super) struct Log {
    pub bounds: LogBounds,
    /// Invariant: times and offsets rise. The older the samples, the further apart they are.
    ends: Vec<(MonoTime, i64)>,
    /// The last deleted offsets that had no record to read, such as a transaction's marker.
    deleted_markers: Range<i64>,
    reporter: Option<NodeId>,
}

impl Logs {
    pub(super) fn report(&mut self, now: MonoTime, state: &State, broker: NodeId, logs: Vec<LogBounds>) {
        if ms_between(self.pruned_at, now) >= PRUNE_INTERVAL_MS || has_doubled(self.pruned_count, self.topics.len()) {
            self.topics.retain(|id, _| state.topic_name(*id).is_some());
            (self.pruned_at, self.pruned_count) = (now, self.topics.len());
        }
        self.reported_at.insert(broker, now);
        for mut bounds in logs {
            // The id is a slice of the request, which would stay in memory with it.
            let Ok(topic) = <[u8; 16]>::try_from(&std::mem::take(&mut bounds.topic_id)[..]).map(TopicId) else {
                continue;
            };
            if state.partition(topic, bounds.partition).is_some_and(|partition| partition.leader == Some(broker)) {
                let log = self.topics.entry(topic).or_default().entry(bounds.partition).or_default();
                log.reporter = Some(broker);
                log.update(now, bounds);
            }
        }
    }

    /// As last reported, however long ago.
    pub(super) fn last(&self, topic: TopicId, index: i32) -> Option<&Log> {
        self.topics.get(&topic)?.get(&index).map(Box::as_ref)
    }

    /// The log and the time at which it was last confirmed, if its present leader has done so lately.
    pub(super) fn current(&self, now: MonoTime, state: &State, topic: TopicId, index: i32) -> Option<(&Log, MonoTime)> {
        let (log, leader) = (self.last(topic, index)?, state.partition(topic, index)?.leader?);
        let at = *self.reported_at.get(&leader)?;
        (log.reporter == Some(leader) && ms_between(at, now) <= REPORT_AGE_MS_MAX).then_some((log, at))
    }

    /// The broker with the lowest id among those that report.
    pub(super) fn first_reporter(&self, now: MonoTime) -> Option<NodeId> {
        self.reported_at.iter().find(|(_, at)| ms_between(**at, now) <= REPORT_AGE_MS_MAX).map(|(id, _)| *id)
    }
}

impl Log {
    pub(super) fn update(&mut self, now: MonoTime, bounds: LogBounds) {
        let (start, end) = (bounds.log_start_offset, bounds.end_offset);
        if end < start {
            self.deleted_markers = end..start;
        } else if self.ends.is_empty() && start == bounds.high_watermark {
            // It is no longer known whether the log ended with a marker, as each log of a transactional producer does.
            self.deleted_markers = start.saturating_sub(1)..start;
        }

        self.bounds = bounds;
        if let Some(first) = self.ends.iter().position(|(_, known)| *known >= end) {
            self.ends.truncate(first + 1);
            self.ends[first].1 = end;
            return;
        }
        self.ends.push((now, end));

        let is_redundant =
            |three: &[(MonoTime, i64)]| ms_between(three[0].0, three[2].0) <= ms_between(three[2].0, now) / 4;
        if let Some(before) = self.ends.windows(3).position(is_redundant) {
            self.ends.remove(before + 1);
        }
    }

    /// The records that a group at `offset` has not read. Markers at the end of the log alone are no lag.
    pub(super) fn lag(&self, offset: Offset) -> i64 {
        let LogBounds { log_start_offset, high_watermark, end_offset, has_open_transaction, .. } = self.bounds;
        let has_records = offset.0.max(log_start_offset) < end_offset || has_open_transaction;
        if has_records { offset.lag_in(Offset(log_start_offset)..Offset(high_watermark)) } else { 0 }
    }

    /// The offsets that a group at `offset` can no longer read. Markers alone are no loss.
    pub(super) fn deleted(&self, offset: Offset) -> Range<i64> {
        let start = self.bounds.log_start_offset;
        let has_only_markers = self.deleted_markers.end == start && self.deleted_markers.contains(&offset.0);
        if has_only_markers { start..start } else { offset.0.min(start)..start }
    }

    /// For at least how long a record from `offset` on has been readable; 0 if there is none. Too low by at most a fifth.
    pub(super) fn waiting_ms(&self, now: MonoTime, offset: Offset) -> i64 {
        let offset = offset.0.max(self.bounds.log_start_offset);
        self.ends.iter().find(|(_, end)| *end > offset).map_or(0, |(at, _)| ms_between(*at, now))
    }

    /// The end as of `age_ms` ago, or the first that was reported.
    pub(super) fn end_before(&self, now: MonoTime, age_ms: i64) -> Offset {
        let sample = self.ends.iter().rfind(|(at, _)| ms_between(*at, now) >= age_ms).or(self.ends.first());
        Offset(sample.map_or(0, |(_, end)| *end))
    }

    /// For how long the end has not grown.
    pub(super) fn unchanged_ms(&self, now: MonoTime) -> i64 {
        self.ends.last().map_or(0, |(at, _)| ms_between(*at, now))
    }
}

const PRUNE_INTERVAL_MS: i64 = 60_000;
/// Three of a broker's longest intervals.
const REPORT_AGE_MS_MAX: i64 = 15_000;

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: i64) -> MonoTime {
        MonoTime::ZERO.plus_ms(seconds.unsigned_abs() * 1_000)
    }

    fn ending(end_offset: i64) -> LogBounds {
        LogBounds { end_offset, high_watermark: end_offset, ..LogBounds::default() }
    }

    #[test]
    fn a_day_of_writes_takes_few_samples_and_never_overstates_a_wait() {
        let mut log = Log::default();
        (0..=86_400).for_each(|second| log.update(at(second), ending(second + 1)));
        assert!(log.ends.len() < 90, "{}", log.ends.len());
        for (age_s, least_s) in [(5, 4), (25, 20), (100, 80), (3_600, 2_880)] {
            let waiting_s = log.waiting_ms(at(86_400), Offset(86_400 - age_s)) / 1_000;
            assert!((least_s..=age_s).contains(&waiting_s), "{age_s}: {waiting_s}");
        }
    }

    #[test]
    fn a_marker_at_the_end_does_not_count_as_a_waiting_record() {
        let mut log = Log::default();
        log.update(at(0), ending(11));
        log.update(at(1), LogBounds { high_watermark: 11, ..ending(10) });
        assert_eq!((log.lag(Offset(10)), log.waiting_ms(at(60), Offset(10))), (0, 0));
        log.update(at(60), ending(21));
        assert_eq!(log.waiting_ms(at(62), Offset(10)), 2_000);
    }

    #[test]
    fn a_deleted_marker_is_no_loss_and_a_deleted_record_is() {
        let bounds = |log_start_offset, end_offset, high_watermark| LogBounds {
            log_start_offset,
            high_watermark,
            ..ending(end_offset)
        };
        let after = |reports: &[LogBounds], offset| {
            let mut log = Log::default();
            reports.iter().for_each(|report| log.update(at(0), report.clone()));
            log.deleted(Offset(offset)).count()
        };

        let expired = [bounds(0, 3, 4), bounds(4, 3, 4), bounds(4, 8, 8), bounds(5, 8, 8)];
        assert_eq!([after(&expired[..2], 3), after(&expired[..3], 3)], [0, 0]);
        assert_eq!([after(&expired[..3], 2), after(&expired, 3)], [2, 2]);
        assert_eq!(after(&[bounds(0, 4, 4), bounds(4, 4, 4)], 3), 1);
        assert_eq!([after(&[bounds(4, 4, 4)], 3), after(&[bounds(4, 4, 4)], 2)], [0, 2]);
    }
}
