//! How fast each group commits, which is the coordinator's only measure of how fast it reads.

use std::collections::BTreeMap;

use thalweg_model::{MonoTime, Offset};
use thalweg_proto::v1::{CommitOffset, CommitProgress};

use super::diagnosis::cycle::{Advance, Cycle};
use super::logs::Log;
use crate::registry::state::State;

/// Commits of the last minute or two, by group, topic and partition.
#[derive(Default)]
pub(super) struct Progress {
    groups: BTreeMap<String, BTreeMap<String, Windows>>,
    cycles: BTreeMap<String, Cycle>,
    /// Of all groups.
    partition_count: usize,
    pruned_at: MonoTime,
    /// The lowest `partition_count` since the last search for deleted topics.
    searched_count: usize,
}

/// By partition. Boxed, because a map has room for eleven values from its first one on.
type Windows = BTreeMap<i32, Box<Window>>;

/// One offset of a commit, and what is known of its partition.
pub(super) struct Position<'a> {
    pub group_id: &'a str,
    pub offset: &'a CommitOffset,
    pub stored: Option<Offset>,
    pub log: Option<&'a Log>,
    /// Since the group's last rebalance.
    pub settled_ms: i64,
    /// Since the empty group got a member, if this coordinator has seen that. Only the first cycle needs it.
    pub joined_ms: Option<i64>,
    pub is_by_member: bool,
    pub is_rebalancing: bool,
}

/// Two beginnings and an end: a rate that covers between one and two windows' time while commits come.
#[derive(Clone, Copy, Debug)]
pub(super) struct Window {
    older: Sample,
    newer: Sample,
    last: Sample,
    /// Where the present rise of the lag began, and its highest point.
    low: Sample,
    high: Sample,
    /// The highest lag since `older`, also while the group is not behind.
    peak: Sample,
    /// The longest time between two highs of this rise. Batch writes raise the lag only now and then.
    high_gap_ms: i64,
    rewinds: Rewinds,
    /// For how long records had waited at the last two commits that advanced the offset.
    waits_ms: [Option<i64>; 2],
    /// The first commit that is remembered.
    pub began_at: MonoTime,
    /// When a commit last changed the offset, other than in a loop.
    pub moved_at: MonoTime,
    /// How much older that commit's last record was than the next. A delayed consumer lets the next wait as much longer.
    pub delay_ms: i64,
    /// When a commit last changed the offset and left the group behind.
    pub backlog_at: Option<MonoTime>,
}

/// How often members have moved the offset back without passing its highest value.
#[derive(Clone, Copy, Debug, Default)]
struct Rewinds {
    highest_offset: i64,
    count: u32,
    last_at: MonoTime,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    at: MonoTime,
    offset: i64,
    lag: Option<i64>,
    /// For how long the next record had waited.
    behind_ms: i64,
}

/// How the lag at a partition's commits has risen since it was last low.
pub(super) struct Rise {
    /// When it was highest.
    pub at: MonoTime,
    pub over_ms: i64,
    /// The longest time between two of its highs.
    pub gap_ms: i64,
    /// How long the group takes to read the added lag.
    pub added_ms: i64,
    /// How much older the next record has become, at least.
    aged_ms: i64,
}

pub(super) struct Growth {
    /// Above 0.
    pub lag_per_ms: f64,
    pub written_per_ms: f64,
}

impl Progress {
    /// Returns the partition's previous offset, if that was committed so recently that it may not be stored yet.
    pub(super) fn take(&mut self, now: MonoTime, position: &Position<'_>) -> Option<Offset> {
        if now.since(self.pruned_at).as_millis() >= WINDOW_MS.into() {
            self.pruned_at = now;
            self.prune(now);
        }
        let Position { group_id, offset, stored, log, settled_ms, joined_ms, is_by_member, is_rebalancing } = *position;
        let to = Offset(offset.offset);
        let waiting_ms = |offset| log.map_or(0, |log| log.waiting_ms(now, offset));
        let sample = Sample { at: now, offset: to.0, lag: log.map(|log| log.lag(to)), behind_ms: waiting_ms(to) };
        // Records that are older than the group's members show a backlog, not a delay.
        let last_ms = waiting_ms(Offset(to.0.saturating_sub(1))).min(settled_ms).min(DELAY_MS_MAX);
        let delay_ms = (last_ms - sample.behind_ms).max(0);

        let known = self.groups.get_mut(group_id).and_then(|topics| topics.get_mut(&offset.topic));
        let (mut before, mut is_looping) = (None, false);
        if let Some(window) = known.and_then(|partitions| partitions.get_mut(&offset.partition)) {
            before = Some((window.last, window.moved_at));
            window.take(sample, delay_ms, is_by_member);
            is_looping = window.is_looping();
        } else if self.is_full() {
            return None;
        } else {
            self.partition_count += 1;
            let topics = self.groups.entry(group_id.to_owned()).or_default();
            let window = Box::new(Window::new(sample, delay_ms));
            topics.entry(offset.topic.clone()).or_default().insert(offset.partition, window);
        }

        let from = before.map(|(last, _)| Offset(last.offset)).or(stored).filter(|from| from.0 >= 0);
        if !is_looping && to > from.unwrap_or(Offset(log.map_or(0, |log| log.bounds.log_start_offset))) {
            let waited_ms = from.or_else(|| Some(log?.end_before(now, settled_ms))).map_or(0, waiting_ms);
            let unmoved_ms = before.map(|(_, moved_at)| ms_between(moved_at, now));
            let advance = Advance { is_by_member, is_rebalancing, waited_ms, unmoved_ms, joined_ms, settled_ms };
            self.note_advance(now, group_id, offset, &advance);
        }
        before.filter(|(last, _)| ms_between(last.at, now) < PENDING_MS).map(|(last, _)| Offset(last.offset))
    }

    fn note_advance(&mut self, now: MonoTime, group_id: &str, offset: &CommitOffset, advance: &Advance) {
        let partitions = self.groups.get_mut(group_id).and_then(|topics| topics.get_mut(&offset.topic));
        if let Some(window) = partitions.and_then(|all| all.get_mut(&offset.partition)).filter(|_| advance.is_by_member)
        {
            let ms = advance.waited_ms.min(advance.unmoved_ms.unwrap_or(i64::MAX)).min(advance.settled_ms);
            window.waits_ms = [Some(ms), window.waits_ms[0]];
        }

        if let Some(cycle) = self.cycles.get_mut(group_id) {
            cycle.take(now, advance);
        } else if self.cycles.len() < CYCLES_MAX {
            self.cycles.entry(group_id.to_owned()).or_default().take(now, advance);
        }
    }

    pub(super) fn cycle(&self, group_id: &str) -> Option<&Cycle> {
        self.cycles.get(group_id)
    }

    /// The next group with this id may be another application.
    pub(super) fn forget(&mut self, group_id: &str) {
        self.cycles.remove(group_id);
        let topics = self.groups.remove(group_id).unwrap_or_default();
        self.partition_count -= topics.values().map(BTreeMap::len).sum::<usize>();
    }

    /// Call it before each commit. It searches only after enough new partitions to pay for that.
    pub(super) fn forget_deleted_topics(&mut self, state: &State) {
        if has_doubled(self.searched_count, self.partition_count) {
            self.groups.values_mut().for_each(|topics| topics.retain(|name, _| state.topic(name).is_some()));
            self.recount();
            self.searched_count = self.partition_count;
        }
        self.searched_count = self.searched_count.min(self.partition_count);
    }

    pub(super) fn windows(&self, group_id: &str, topic: &str) -> Option<&Windows> {
        self.groups.get(group_id)?.get(topic)
    }

    /// Whether the commits of further partitions go unnoticed.
    pub(super) fn is_full(&self) -> bool {
        self.partition_count >= PARTITIONS_MAX
    }

    pub(super) fn answer(&self, now: MonoTime, group_id: &str) -> Vec<CommitProgress> {
        let topics = self.groups.get(group_id).into_iter().flatten();
        let partitions =
            topics.flat_map(|(topic, partitions)| partitions.iter().map(move |(index, w)| (topic, index, w)));
        partitions
            .map(|(topic, index, window)| CommitProgress {
                topic: topic.clone(),
                partition: *index,
                records: window.advanced_count(),
                over_ms: ms_between(window.older.at, window.last.at),
                age_ms: ms_between(window.last.at, now),
            })
            .collect()
    }

    /// Forgets the partitions that have had no commit for a while.
    fn prune(&mut self, now: MonoTime) {
        for (group_id, topics) in &mut self.groups {
            let patience_ms = self.cycles.get(group_id).and_then(|cycle| cycle.patience_ms(now));
            let kept_ms = patience_ms.unwrap_or(0).saturating_mul(2).max(QUIET_MS);
            for partitions in topics.values_mut() {
                partitions.retain(|_, window| ms_between(window.last.at, now) <= kept_ms);
            }
            topics.retain(|_, partitions| !partitions.is_empty());
        }
        self.cycles.retain(|_, cycle| !cycle.is_expired(now));
        self.recount();
    }

    fn recount(&mut self) {
        self.groups.retain(|_, topics| !topics.is_empty());
        self.partition_count = self.groups.values().flat_map(BTreeMap::values).map(BTreeMap::len).sum();
    }
}

impl Window {
    fn new(sample: Sample, delay_ms: i64) -> Window {
        let [older, newer, last, low, high, peak] = [sample; 6];
        let backlog_at = (sample.behind_ms >= BEHIND_MS).then_some(sample.at);
        let rewinds = Rewinds { highest_offset: sample.offset, ..Rewinds::default() };
        Window {
            older,
            newer,
            last,
            low,
            high,
            peak,
            high_gap_ms: 0,
            rewinds,
            waits_ms: [None; 2],
            began_at: sample.at,
            moved_at: sample.at,
            delay_ms,
            backlog_at,
        }
    }

    pub(super) fn advanced_count(&self) -> i64 {
        self.last.offset.saturating_sub(self.older.offset)
    }

    /// The partition's own cycle; `None` until a member has advanced its offset.
    pub(super) fn cycle_ms(&self) -> Option<i64> {
        self.waits_ms.into_iter().flatten().max()
    }

    /// Whether members commit the same offsets again and again.
    pub(super) fn is_looping(&self) -> bool {
        self.rewinds.count >= LOOP_REWINDS_MIN
    }

    /// For how long the next record had waited at the last commit.
    pub(super) fn behind_ms(&self) -> i64 {
        self.last.behind_ms
    }

    /// `None` unless the lag has grown over the window.
    pub(super) fn growth(&self) -> Option<Growth> {
        let (grown, over_ms) = (self.last.lag? - self.older.lag?, ms_between(self.older.at, self.last.at));
        (grown > 0 && over_ms > 0).then(|| Growth {
            lag_per_ms: grown as f64 / over_ms as f64,
            written_per_ms: (grown as f64 + self.advanced_count() as f64) / over_ms as f64,
        })
    }

    /// Whether the offset moves and the lag has just reached a new high.
    ///
    /// A log's end is up to `report_ms` old, so the lag varies by what is read in that time.
    pub(super) fn is_rising(&self, report_ms: i64) -> bool {
        let grown = self.peak.lag.zip(self.older.lag).map_or(0, |(peak, older)| peak.saturating_sub(older));
        let noise = self.advanced_count().saturating_mul(report_ms) / ms_between(self.older.at, self.last.at).max(1);
        self.advanced_count() > 0 && grown > noise && ms_between(self.peak.at, self.last.at) <= report_ms
    }

    pub(super) fn rise(&self) -> Rise {
        let (low, high) = (self.low, self.high);
        let (over_ms, added) = (ms_between(low.at, high.at), high.lag.unwrap_or(0) - low.lag.unwrap_or(0));
        let added_ms = added.saturating_mul(over_ms) / high.offset.saturating_sub(low.offset).max(1);
        // The earlier age may have been a quarter higher than the log's samples show.
        let aged_ms = self.last.behind_ms - low.behind_ms - low.behind_ms / 4;
        Rise { at: high.at, over_ms, gap_ms: self.high_gap_ms, added_ms, aged_ms }
    }

    fn take(&mut self, sample: Sample, delay_ms: i64, is_by_member: bool) {
        if sample.offset != self.last.offset {
            self.rewinds.take(sample, sample.offset < self.last.offset, is_by_member);
            if !self.is_looping() {
                (self.moved_at, self.delay_ms) = (sample.at, delay_ms);
                self.backlog_at = (sample.behind_ms >= BEHIND_MS).then_some(sample.at).or(self.backlog_at);
            }

            let is_seek_back = sample.offset < self.last.offset && !is_by_member;
            let is_over = sample.lag <= self.high.lag && ms_between(self.high.at, sample.at) > QUIET_MS;
            if self.low.behind_ms < BEHIND_MS || sample.lag <= self.low.lag || is_seek_back || is_over {
                (self.low, self.high, self.high_gap_ms) = (sample, sample, 0);
            } else if sample.lag > self.high.lag {
                self.high_gap_ms = self.high_gap_ms.max(ms_between(self.high.at, sample.at));
                self.high = sample;
            }
        }

        if sample.offset < self.last.offset {
            // The offset was moved back, so the earlier samples say nothing about the current rate.
            (self.older, self.newer) = (sample, sample);
        } else if sample.at.since(self.newer.at).as_millis() >= WINDOW_MS.into() {
            self.older = self.newer;
            self.newer = self.last;
        }
        if sample.lag > self.peak.lag || self.peak.at < self.older.at {
            self.peak = sample;
        }
        self.last = sample;
    }
}

impl Rewinds {
    fn take(&mut self, sample: Sample, is_back: bool, is_by_member: bool) {
        if sample.offset > self.highest_offset || !is_by_member {
            (self.highest_offset, self.count) = (sample.offset, 0);
        } else if ms_between(self.last_at, sample.at) > LOOP_MS_MAX {
            self.count = 0;
        }
        if is_back && is_by_member {
            (self.count, self.last_at) = (self.count.saturating_add(1), sample.at);
        }
    }
}

impl Rise {
    /// Both must have grown. A burst's records age while the lag falls, and more writes add to a delayed consumer's lag.
    pub(super) fn exceeds(&self, ms: i64) -> bool {
        self.added_ms >= ms && self.aged_ms >= ms
    }
}

/// Whether a table has grown enough for a walk over it to cost little for each new entry.
pub(super) fn has_doubled(earlier_count: usize, count: usize) -> bool {
    count >= 2 * earlier_count + 100
}

pub(super) fn ms_between(from: MonoTime, to: MonoTime) -> i64 {
    (to.0.saturating_sub(from.0) / 1_000_000).cast_signed()
}

/// A commit that leaves records of this age shows that the group is behind.
pub(super) const BEHIND_MS: i64 = 10_000;
const WINDOW_MS: u32 = 60_000;
const QUIET_MS: i64 = 600_000;
const LOOP_REWINDS_MIN: u32 = 3;
/// A member that reads on for longer after a rewind is making progress.
const LOOP_MS_MAX: i64 = 120_000;
const PENDING_MS: i64 = 10_000;
const DELAY_MS_MAX: i64 = 600_000;
/// At about 500 bytes each, and twice that for the only one of a group.
const PARTITIONS_MAX: usize = 100_000;
/// At about 200 bytes each.
const CYCLES_MAX: usize = 100_000;

#[cfg(test)]
mod tests {
    use super::*;

    fn commit(progress: &mut Progress, at_s: u64, partition: i32, offset: i64) {
        let offset = CommitOffset { topic: "t".into(), partition, offset, ..CommitOffset::default() };
        let position = Position {
            group_id: "g",
            offset: &offset,
            stored: None,
            log: None,
            settled_ms: 0,
            joined_ms: None,
            is_by_member: true,
            is_rebalancing: false,
        };
        progress.take(MonoTime::default().plus_ms(at_s * 1_000), &position);
    }

    fn rate(progress: &Progress, at_s: u64) -> (i64, i64, i64) {
        let answer = progress.answer(MonoTime::default().plus_ms(at_s * 1_000), "g");
        (answer[0].records, answer[0].over_ms, answer[0].age_ms)
    }

    #[test]
    fn the_rate_is_of_the_last_one_or_two_minutes() {
        let mut progress = Progress::default();
        // 10 a second for five minutes, then 100 a second for three.
        (0..=60).for_each(|i| commit(&mut progress, 5 * i, 0, 50 * i64::try_from(i).unwrap()));
        (1..=36).for_each(|i| commit(&mut progress, 300 + 5 * i, 0, 3_000 + 500 * i64::try_from(i).unwrap()));
        let (records, over_ms, age_ms) = rate(&progress, 490);
        assert!((60_000..=125_000).contains(&over_ms), "{over_ms}");
        assert_eq!((records * 1_000 / over_ms, age_ms), (100, 10_000));
    }

    #[test]
    fn a_group_that_is_moved_back_begins_anew() {
        let mut progress = Progress::default();
        commit(&mut progress, 0, 0, 1_000);
        commit(&mut progress, 10, 0, 5);
        commit(&mut progress, 20, 0, 25);
        assert_eq!(rate(&progress, 20), (20, 10_000, 0));
    }

    #[test]
    fn idle_entries_are_forgotten_and_their_number_is_limited() {
        let mut progress = Progress::default();
        for partition in 0..i32::try_from(PARTITIONS_MAX).unwrap() + 10 {
            commit(&mut progress, 0, partition, 0);
        }
        assert_eq!(progress.partition_count, PARTITIONS_MAX);
        commit(&mut progress, 700, 1, 1);
        assert_eq!(progress.partition_count, 1);
        assert_eq!(progress.answer(MonoTime::default(), "g").len(), 1);
    }
}
