//! The test that makes a group a problem: its oldest uncommitted record keeps getting older, beyond the group's cycle.
//!
//! That happens in two ways. The offset stands still, or it advances more slowly than the log.
//!
//! The *patience* is one and a half cycles, and at least `PATIENCE_MS_MIN`. Records may wait at an unchanged offset for:
//!
//! | case | allowed wait |
//! |---|---|
//! | usually | the patience |
//! | members have changed meanwhile, or the owner is silent | the patience and `RESTART_MS` |
//! | the cycle is unknown, as before the first commit and after a failover | `UNKNOWN_CYCLE_MS` |
//! | the owner is committing a backlog in another partition | at least `UNKNOWN_CYCLE_MS` |
//! | the owner advances another partition | at least one and a half of this partition's own cycles, or `UNKNOWN_CYCLE_MS` before its first |
//! | the group has no members | the patience, and `RESTART_MS` or one and a half times an earlier absence |
//!
//! A rebalance does not restart the wait. While the offset moves, the group is a problem once the lag at its commits has risen
//! for `BURST_MS`, and by more than the patience. That ends when the lag has reached no new high for twice the patience, or for
//! twice the longest time between its highs, as with batch writes.

use std::collections::BTreeSet;

use thalweg_model::MonoTime;
use thalweg_model::collect::CollectTree;
use thalweg_proto::v1::GroupEvent;

use super::cycle::{PATIENCE_MS_MIN, UNKNOWN_CYCLE_MS};
use super::facts::{Facts, PartitionFacts, REPORT_DELAY_MS};
use crate::session::journal::Departure;
use crate::session::logs::Log;
use crate::session::progress::{Window, ms_between};
use crate::session::timeline::{EMPTIED, JOINED, occupied_ms};

/// Members by id, and `None` for a consumer without membership.
pub(super) struct Readers<'a> {
    /// Those that are committing a backlog. Clients finish one partition's fetch before the next, which can take minutes.
    busy: BTreeSet<Option<&'a str>>,
    /// Those that advance any offset. A sink that flushes by size commits its quiet partitions more rarely.
    active: BTreeSet<Option<&'a str>>,
}

/// Members have left and joined again and again, and still do.
pub(super) struct Restarts<'a> {
    pub count: i64,
    pub duration_ms: i64,
    pub last_departure: &'a GroupEvent,
}

impl<'a> Facts<'a> {
    /// For how long records have waited at the partition's unchanged offset, if that is overdue.
    pub(super) fn overdue_ms(&self, one: &PartitionFacts<'_>, log: &Log, readers: &Readers<'_>) -> Option<i64> {
        let Readers { busy, active } = readers;
        let waited_ms = self.waited_ms(one, log);
        if waited_ms < PATIENCE_MS_MIN || !one.topic_has_offset || !self.should_read(one) {
            return None;
        }

        // The allowed wait restarts when a job starts or stops, unless the job does so repeatedly.
        let is_restarting = self.restarts(waited_ms).is_some();
        let counted_ms = if is_restarting { waited_ms } else { waited_ms.min(self.phase_ms()) };
        let is_absent = self.membership.members.is_empty() && !is_restarting;
        let is_busy =
            !is_restarting && if one.owner.is_some() { busy.contains(&one.reader()) } else { !busy.is_empty() };
        let counted_ms = counted_ms.min(self.resumed_ms);
        let allowed_ms = match (self.cycle_patience_ms, is_absent) {
            _ if is_busy && (!is_absent || self.has_outside_consumer) => self.patience_ms().max(UNKNOWN_CYCLE_MS),
            (None, false) => UNKNOWN_CYCLE_MS,
            // Only a seek may have committed.
            (None, true) if !self.expects_members => return None,
            (_, true) => self.patience_ms().saturating_add(self.absence_ms(waited_ms).max(RESTART_MS)),
            (Some(_), false) if self.settled_ms < waited_ms || one.silent_ms(self.now).is_some() => {
                self.patience_ms().saturating_add(RESTART_MS)
            }
            (Some(_), false) => self.patience_ms(),
        };
        let is_active = !is_restarting && one.owner.is_some() && active.contains(&one.reader());
        let own_cycle_ms = one.commits.and_then(Window::cycle_ms);
        let own_ms = if is_active { own_cycle_ms.map_or(UNKNOWN_CYCLE_MS, |ms| ms.saturating_add(ms / 2)) } else { 0 };
        (counted_ms >= allowed_ms.max(own_ms)).then_some(waited_ms)
    }

    pub(super) fn readers(&self) -> Readers<'a> {
        let is_recent = |at: MonoTime| ms_between(at, self.now) < self.patience_ms();
        let with = |test: &dyn Fn(&Window) -> bool| {
            self.partitions
                .iter()
                .filter(|one| one.commits.is_some_and(test))
                .map(PartitionFacts::reader)
                .collect_tree()
        };
        Readers {
            busy: with(&|commits| commits.backlog_at.is_some_and(is_recent)),
            active: with(&|commits| commits.cycle_ms().is_some() && is_recent(commits.moved_at)),
        }
    }

    /// Whether the records have become older at each commit for longer than a burst lasts, and still do.
    pub(super) fn is_losing_ground(&self, commits: &Window) -> bool {
        let (patience_ms, rise) = (self.patience_ms(), commits.rise());
        let goes_on = ms_between(rise.at, self.now) / 2 <= patience_ms.max(rise.gap_ms);
        let since_resume_ms = self.resumed_ms - ms_between(rise.at, self.now);
        rise.exceeds(patience_ms) && rise.over_ms.min(since_resume_ms) >= BURST_MS && goes_on
    }

    /// For how long records have waited since the offset last changed, beyond the delay at which the group reads.
    pub(super) fn waited_ms(&self, one: &PartitionFacts<'_>, log: &Log) -> i64 {
        if let Some(offset) = one.offset {
            let waited_ms = log.waiting_ms(self.now, offset).min(self.unmoved_ms(one));
            return waited_ms - one.commits.map_or(0, |commits| commits.delay_ms);
        }
        // A member that starts at the end has nothing to commit until records arrive. Those from just before are reported later.
        let reading_ms = self.settled_ms.max(one.topic_committed_ms.unwrap_or(0));
        log.waiting_ms(self.now, log.end_before(self.now, reading_ms - REPORT_DELAY_MS)).min(reading_ms)
    }

    /// The allowed wait that follows from the cycle; the minimum while the cycle is unknown.
    pub(super) fn patience_ms(&self) -> i64 {
        let least_ms = if self.membership.is_streams { STREAMS_PATIENCE_MS_MIN } else { PATIENCE_MS_MIN };
        self.cycle_patience_ms.unwrap_or(0).max(least_ms)
    }

    /// Counts the joins that follow a departure, so members that stop and start together count once.
    pub(super) fn restarts(&self, within_ms: i64) -> Option<Restarts<'a>> {
        let (mut returns, mut departure) = (Vec::new(), None);
        for (age_ms, event) in self.events.iter().rev().filter(|(ms, _)| *ms < within_ms.min(RESTARTS_WINDOW_MS)) {
            if Departure::KINDS.contains(&event.kind.as_str()) {
                departure = Some(*event);
            } else if event.kind == JOINED {
                returns.extend(departure.take().map(|departure| (*age_ms, departure)));
            }
        }
        let ((first_ms, _), (last_ms, last_departure)) = (*returns.first()?, *returns.last()?);
        let count = returns.len() as i64;
        let goes_on = count >= RESTARTS_MIN && last_ms <= (2 * RESTART_MS).max(2 * (first_ms - last_ms) / (count - 1));
        goes_on.then_some(Restarts { count, duration_ms: first_ms, last_departure })
    }

    /// Since the group lost its last member, or got its first. `i64::MAX` if the timeline has neither.
    pub(super) fn phase_ms(&self) -> i64 {
        let emptied = || self.events.iter().find(|(_, event)| event.kind == EMPTIED).map(|(age_ms, _)| *age_ms);
        let kinds = self.events.iter().map(|(age_ms, event)| (*age_ms, event.kind.as_str()));
        let found = if self.membership.members.is_empty() { emptied() } else { occupied_ms(kinds) };
        found.unwrap_or(i64::MAX)
    }

    /// A partition has no owner during a rebalance or a restart. Those of an earlier subscription never get one.
    fn should_read(&self, one: &PartitionFacts<'_>) -> bool {
        let may_be_assigned = self.membership.members.is_empty() || self.membership.is_rebalancing;
        !one.is_paused && (one.owner.is_some() || may_be_assigned && (one.is_topic_in_use || !self.has_topic_in_use))
    }

    /// A job that has come back from an absence before this wait, such as a nightly one, may stay away half as long again.
    fn absence_ms(&self, waited_ms: i64) -> i64 {
        let earlier =
            self.events.iter().filter(|(ms, event)| *ms >= waited_ms && [JOINED, EMPTIED].contains(&&*event.kind));
        let pairs = earlier.clone().zip(earlier.skip(1));
        let absences = pairs.filter(|((_, later), (_, before))| later.kind == JOINED && before.kind == EMPTIED);
        let longest_ms = absences.map(|((joined_ms, _), (emptied_ms, _))| emptied_ms - joined_ms).max().unwrap_or(0);
        longest_ms.saturating_add(longest_ms / 2)
    }
}

/// Kafka Streams commits every 30 s by default.
const STREAMS_PATIENCE_MS_MIN: i64 = 45_000;
/// Added once to a wait during which members were replaced. With the least patience, it outlasts the default session.
const RESTART_MS: i64 = 30_000;
/// Lag that grows for a shorter time is a burst, or is about to be met by more members.
const BURST_MS: i64 = 120_000;
/// From this many departures and joins during one wait, a restart no longer begins the wait anew.
const RESTARTS_MIN: i64 = 3;
/// Long enough for a member that exceeds the default `max.poll.interval.ms` again and again.
const RESTARTS_WINDOW_MS: i64 = 1_800_000;
