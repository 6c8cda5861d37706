//! The rules that name a group's one condition. docs/reference/groups.md lists them in the same order.
//!
//! An offset outside the log and a loss are always problems. Otherwise `overdue` decides that, and these rules give the cause.
//!
//! Source: Burrow's evaluation rules (stalled, rewound, and a lag that grows over a window), and Klag's hot partitions.

use thalweg_model::Offset;
use thalweg_model::group::Condition;
use thalweg_proto::v1::{GroupDiagnosis, GroupEvent, GroupTopicCounts};

use super::facts::{Facts, PartitionFacts, REPORT_DELAY_MS};
use crate::session::logs::Log;
use crate::session::progress::{BEHIND_MS, Window, ms_between};
use crate::session::timeline::{JOINED, REWOUND};

impl<'a> Facts<'a> {
    /// `is_held` tells whether retention by age waits for the group in a topic.
    pub(super) fn diagnose(&self, is_held: impl Fn(&str) -> bool) -> GroupDiagnosis {
        let found = if self.is_linked {
            None
        } else if self.is_running() {
            (self.outside_log())
                .or_else(|| self.paused_too_long(&is_held))
                .or_else(|| self.waiting_for_leader(&is_held))
                .or_else(|| self.stalled())
                .or_else(|| self.too_slow(&is_held))
                .or_else(|| self.past_loss())
                .or_else(|| Some(self.without_problem(&is_held)))
        } else {
            (self.outside_log())
                .or_else(|| self.paused_too_long(&is_held))
                .or_else(|| self.stalled())
                .or_else(|| self.past_loss())
                .or_else(|| self.paused())
        };

        let mut found = found.unwrap_or_else(|| plain(Condition::NoMembers));
        if found.condition == Condition::LostRecords.name() && is_held(&found.topic) {
            "not retention by age".clone_into(&mut found.cause);
        }
        self.with_counts(found)
    }

    /// A paused share group. Its other problems are found by its partitions' leaders.
    pub(super) fn diagnose_queue(&self, is_held: impl Fn(&str) -> bool) -> GroupDiagnosis {
        self.with_counts(self.paused_too_long(is_held).unwrap_or_else(|| plain(Condition::Paused)))
    }

    /// No problem, whatever it has lost. The counts show that.
    pub(super) fn diagnose_dormant(&self, idle_ms: i64) -> GroupDiagnosis {
        self.with_counts(GroupDiagnosis { duration_ms: idle_ms, ..plain(Condition::Dormant) })
    }

    fn paused(&self) -> Option<GroupDiagnosis> {
        self.paused_ms.map(|_| plain(Condition::Paused))
    }

    fn is_running(&self) -> bool {
        let is_advancing = |one: &PartitionFacts<'_>| {
            one.commits.is_some_and(|commits| commits.advanced_count() > 0)
                && self.unmoved_ms(one) < self.patience_ms().max(RUNNING_MS)
        };
        // A seek in a group that has lost its members is no sign of a consumer.
        let may_run_outside = !self.expects_members || self.has_outside_consumer;
        !self.membership.members.is_empty() || may_run_outside && self.partitions.iter().any(is_advancing)
    }

    fn outside_log(&self) -> Option<GroupDiagnosis> {
        let needed = || self.read().chain(self.partitions.iter().filter(|one| one.is_paused));
        let beyond = worst(needed(), Condition::BeyondEnd, |one, log| {
            // The report must be newer than the commit, which may be of records that arrived in between.
            let is_confirmed = one.commits.map_or(self.are_commits_tracked, |commits| {
                ms_between(commits.moved_at, one.confirmed_at) >= REPORT_DELAY_MS
            });
            let count = one.offset?.since(Offset(log.bounds.high_watermark));
            (count > 0 && is_confirmed).then_some((count, 0))
        });
        beyond.or_else(|| {
            let found =
                worst(needed(), Condition::LostRecords, |one, _| Some((one.deleted(), 0)).filter(|(n, _)| *n > 0))?;
            let in_topic = needed().filter(|one| one.topic == found.topic);
            Some(GroupDiagnosis { count: sum(in_topic.map(PartitionFacts::deleted)), ..found })
        })
    }

    /// A held group's consumers that assign partitions themselves get no offsets while one partition has no leader.
    fn waiting_for_leader(&self, is_held: impl Fn(&str) -> bool) -> Option<GroupDiagnosis> {
        let one = self.read().find(|one| one.log.is_none() && is_held(one.topic) && one.owner.is_none())?;
        Some(GroupDiagnosis { is_problem: false, ..one.found(Condition::Unknown) })
    }

    /// The cause of an overdue offset.
    fn stalled(&self) -> Option<GroupDiagnosis> {
        let readers = self.readers();
        let overdue = |one: &PartitionFacts<'_>, log: &Log| Some((one.lag()?, self.overdue_ms(one, log, &readers)?));
        let found = worst(self.partitions.iter(), Condition::Stuck, overdue)?;
        (self.waiting_for_member()).or_else(|| self.rebalancing_repeatedly(&found, found.duration_ms)).or_else(|| {
            Some(if self.membership.members.is_empty() {
                let duration_ms = Some(self.phase_ms()).filter(|ms| *ms < i64::MAX && !self.has_outside_consumer);
                let duration_ms = duration_ms.unwrap_or(found.duration_ms);
                GroupDiagnosis { duration_ms, ..renamed(found, Condition::NoMembers) }
            } else if found.offset < 0 || self.partition(&found.topic, found.partition).is_some_and(|one| one.is_start)
            {
                renamed(found, Condition::NotCommitting)
            } else {
                let commits = self.partition(&found.topic, found.partition).and_then(|one| one.commits);
                self.rewound().filter(|_| commits.is_some_and(Window::is_looping)).unwrap_or(found)
            })
        })
    }

    fn waiting_for_member(&self) -> Option<GroupDiagnosis> {
        let mut awaited = self.membership.members.iter().filter(|member| member.is_awaited);
        let first = awaited.next().filter(|_| self.settled_ms >= BEHIND_MS)?;
        Some(GroupDiagnosis {
            member: Some(first.who.abridged()),
            duration_ms: self.settled_ms,
            other_count: awaited.count() as u32,
            ..problem(Condition::WaitingForMember)
        })
    }

    /// The restarts of others do not explain why a member that has stayed makes no progress in a stable group.
    fn rebalancing_repeatedly(&self, found: &GroupDiagnosis, within_ms: i64) -> Option<GroupDiagnosis> {
        let restarts = self.restarts(within_ms)?;
        let mut joins = self.events.iter().filter(|(age_ms, event)| *age_ms < within_ms && event.kind == JOINED);
        let has_stayed = found.member.is_some() && !joins.any(|(_, event)| event.member == found.member);
        (!has_stayed || self.membership.is_rebalancing).then(|| GroupDiagnosis {
            member: restarts.last_departure.member.clone(),
            count: restarts.count,
            duration_ms: restarts.duration_ms,
            cause: restarts.last_departure.kind.clone(),
            ..renamed(found.clone(), Condition::RebalancingRepeatedly)
        })
    }

    /// The cause of a lag that keeps growing although the offset moves.
    fn too_slow(&self, is_held: impl Fn(&str) -> bool) -> Option<GroupDiagnosis> {
        let found = self.falling_behind(is_held, |_, commits| self.is_losing_ground(commits))?;
        let over_ms = self.partition(&found.topic, found.partition)?.commits?.rise().over_ms;
        let rewound = self.rewound().filter(|rewound| rewound.member.is_some() && rewound.topic == found.topic);
        rewound.or_else(|| self.rebalancing_repeatedly(&found, over_ms)).or(Some(found))
    }

    fn rewound(&self) -> Option<GroupDiagnosis> {
        let mut recent = self.events.iter().filter(|(age_ms, event)| event.kind == REWOUND && *age_ms < REWOUND_MS);
        recent.find_map(|(age_ms, event)| {
            let one = self.partition(&event.topic, event.partition)?;
            let count = event.from_offset.min(one.log?.bounds.end_offset).saturating_sub(one.offset?.0);
            (count > 0).then(|| GroupDiagnosis {
                member: event.member.clone(),
                offset: event.from_offset,
                count,
                duration_ms: *age_ms,
                ..one.found(Condition::Rewound)
            })
        })
    }

    fn falling_behind(
        &self,
        is_held: impl Fn(&str) -> bool,
        is_falling: impl Fn(&PartitionFacts<'a>, &Window) -> bool,
    ) -> Option<GroupDiagnosis> {
        let mut found = self.worst(Condition::FallingBehind, |one, log| {
            is_falling(one, one.commits?).then_some((one.lag()?, log.waiting_ms(self.now, one.offset?)))
        })?;
        let worst = self.partition(&found.topic, found.partition)?;

        let others = || self.read().filter(|one| one.topic == worst.topic && one.index != worst.index);
        // A hot partition has four fifths of its topic's lag, and over twice the mean writes of the others.
        let has_most_lag = found.count / 4 >= sum(others().filter_map(PartitionFacts::lag));
        let mean_written = sum(others().map(|one| one.written(self.now))).checked_div(others().count() as i64);
        if has_most_lag && mean_written.is_some_and(|mean| worst.written(self.now) / 2 > mean) {
            found = renamed(found, Condition::HotPartition);
        }

        // At the present rate of writes, retention keeps a fixed number of records. The lag grows until it reaches that.
        let Some((log, growth)) = worst.log.zip(worst.commits.and_then(Window::growth)) else { return Some(found) };
        let bounds = &log.bounds;
        let by_age = bounds.retention_ms.filter(|_| !is_held(worst.topic)).map(|ms| ms as f64 * growth.written_per_ms);
        let kept = by_age.into_iter().chain(bounds.retained_count_max.map(|count| count as f64)).reduce(f64::min);
        found.overtaken_in_ms = kept.map(|kept| ((kept - found.count as f64).max(0.0) / growth.lag_per_ms) as i64);
        Some(found)
    }

    fn past_loss(&self) -> Option<GroupDiagnosis> {
        let (age_ms, newest) = self.losses().next()?;
        let in_topic = self.losses().filter(|(_, event)| event.topic == newest.topic);
        Some(GroupDiagnosis {
            member: newest.member.clone(),
            topic: newest.topic.clone(),
            partition: newest.partition,
            offset: newest.from_offset,
            count: sum(in_topic.map(|(_, event)| event.deleted_count)),
            duration_ms: (*age_ms).max(1),
            ..problem(Condition::LostRecords)
        })
    }

    fn without_problem(&self, is_held: impl Fn(&str) -> bool) -> GroupDiagnosis {
        let unknown = self.read().find(|one| one.log.is_none()).map(|one| one.found(Condition::Unknown));
        let behind_transaction = |one: &PartitionFacts<'_>, log: &Log| {
            let is_at_end = (log.bounds.end_offset..log.bounds.high_watermark).contains(&one.offset?.0);
            let open_ms = log.unchanged_ms(self.now).min(self.unmoved_ms(one));
            (log.bounds.has_open_transaction && is_at_end && open_ms >= BEHIND_MS).then_some((one.lag()?, open_ms))
        };
        let not_committing = |one: &PartitionFacts<'_>, log: &Log| {
            let waited_ms = self.waited_ms(one, log).min(self.settled_ms);
            (one.owner.is_some() && waited_ms >= self.patience_ms()).then_some((one.lag()?, waited_ms))
        };
        let before_first_cycle =
            |one: &PartitionFacts<'_>, log: &Log| not_committing(one, log).filter(|_| self.cycle_patience_ms.is_none());
        let behind = |one: &PartitionFacts<'_>, log: &Log| {
            let waiting_ms = log.waiting_ms(self.now, one.offset?);
            let was_behind = one.commits.is_some_and(|commits| commits.behind_ms() >= BEHIND_MS);
            // After a burst or a failover, the records have not waited long yet.
            let is_backlog = one.lag()? > one.commits.map_or(0, Window::advanced_count).max(BACKLOG_COUNT_MIN);
            (waiting_ms > 0 && (was_behind || is_backlog || waiting_ms >= self.patience_ms()))
                .then_some((one.lag()?, waiting_ms))
        };
        let is_falling = |one: &PartitionFacts<'_>, commits: &Window| {
            let rise = commits.rise();
            let has_risen_long = ms_between(rise.at, commits.moved_at) <= REPORT_DELAY_MS && rise.added_ms >= BEHIND_MS;
            let is_behind = one.log.is_some_and(|log| behind(one, log).is_some());
            has_risen_long || is_behind && commits.is_rising(REPORT_DELAY_MS)
        };
        // Records arrive while the offset misses its commits, so the lag only grows.
        let standing = |one: &PartitionFacts<'_>, log: &Log| {
            let (unmoved_ms, (lag, _)) = (self.unmoved_ms(one).min(self.settled_ms), behind(one, log)?);
            let cycle_ms = one.commits.and_then(Window::cycle_ms).unwrap_or(0);
            let is_written = log.end_before(self.now, BEHIND_MS).0 < log.bounds.end_offset;
            (one.owner.is_some() && is_written && unmoved_ms >= BEHIND_MS.max(cycle_ms.saturating_mul(2)))
                .then_some((lag, unmoved_ms))
        };
        let uncommitted = |one: &PartitionFacts<'_>, _: &Log| one.lacks_offset().then_some((one.lag()?, 0));

        let found = (unknown.or_else(|| self.waiting_for_member()))
            .or_else(|| self.paused())
            .or_else(|| self.membership.is_rebalancing.then(|| plain(Condition::Rebalancing)))
            .or_else(|| self.rewound())
            .or_else(|| self.worst(Condition::WaitingForTransaction, behind_transaction))
            .or_else(|| self.worst(Condition::NotCommitting, before_first_cycle))
            .or_else(|| self.falling_behind(is_held, is_falling))
            .or_else(|| self.worst(Condition::NotCommitting, standing))
            .or_else(|| self.worst(Condition::CatchingUp, behind))
            .or_else(|| self.worst(Condition::NotCommitting, not_committing))
            .or_else(|| self.worst(Condition::NoOffset, uncommitted));
        GroupDiagnosis { is_problem: false, ..found.unwrap_or_else(|| plain(Condition::KeepingUp)) }
    }

    /// Adds what the metrics and the remedy need.
    fn with_counts(&self, found: GroupDiagnosis) -> GroupDiagnosis {
        let members = &self.membership.members;
        let named =
            found.member.as_ref().and_then(|named| members.iter().find(|one| one.who.member_id == named.member_id));
        let is_owned = |one: &&PartitionFacts<'_>| one.owner.zip(named).is_some_and(|(a, b)| std::ptr::eq(a, b));
        let is_busy = |one: &&PartitionFacts<'_>| one.lag().is_some_and(|lag| lag > 0) || one.written(self.now) > 0;
        GroupDiagnosis {
            topics: self.counts(),
            member_count: Some(members.len() as u32),
            partition_count: self.read().filter(|one| one.topic == found.topic).count() as u32,
            member_partition_count: self.read().filter(is_owned).filter(is_busy).count() as u32,
            silent_ms: named.and_then(|member| member.silent_ms(self.now)),
            ..found
        }
    }

    fn counts(&self) -> Vec<GroupTopicCounts> {
        let topics = self.partitions.chunk_by(|a, b| a.topic == b.topic).map(|partitions| {
            let topic = partitions[0].topic;
            let passed = self.losses().filter(|(_, event)| event.topic == topic).map(|(_, event)| event.deleted_count);
            GroupTopicCounts {
                topic: topic.to_owned(),
                lag: partitions.iter().try_fold(0_i64, |total, one| Some(total.saturating_add(one.lag()?))),
                deleted_count: sum(partitions.iter().map(PartitionFacts::deleted).chain(passed)),
                without_offset_count: partitions.iter().filter(|one| one.lacks_offset()).count() as u32,
                paused_count: partitions.iter().filter(|one| one.is_paused).count() as u32,
            }
        });
        topics.collect()
    }

    fn worst(
        &self,
        condition: Condition,
        test: impl Fn(&PartitionFacts<'a>, &Log) -> Option<(i64, i64)>,
    ) -> Option<GroupDiagnosis> {
        worst(self.read(), condition, test)
    }

    fn partition(&self, topic: &str, index: i32) -> Option<&PartitionFacts<'a>> {
        self.read().find(|one| one.topic == topic && one.index == index)
    }

    /// Without paused partitions, and the offsets that a group with members has kept from an earlier subscription.
    fn read(&self) -> impl Iterator<Item = &PartitionFacts<'a>> {
        let unpaused = self.partitions.iter().filter(|one| !one.is_paused);
        unpaused.filter(|one| one.owner.is_some() || self.membership.members.is_empty())
    }

    fn losses(&self) -> impl Iterator<Item = &(i64, &'a GroupEvent)> {
        self.events.iter().filter(|(age_ms, event)| event.deleted_count > 0 && *age_ms < LOSS_SHOWN_MS)
    }
}

impl PartitionFacts<'_> {
    pub(super) fn found(&self, condition: Condition) -> GroupDiagnosis {
        GroupDiagnosis {
            member: self.owner.map(|owner| owner.who.abridged()),
            topic: self.topic.to_owned(),
            partition: self.index,
            offset: self.offset.map_or(-1, |offset| offset.0),
            ..problem(condition)
        }
    }
}

/// The partition with the highest count among those for which `test` gives a count and a duration.
fn worst<'f, 'a: 'f>(
    partitions: impl Iterator<Item = &'f PartitionFacts<'a>>,
    condition: Condition,
    test: impl Fn(&PartitionFacts<'a>, &Log) -> Option<(i64, i64)>,
) -> Option<GroupDiagnosis> {
    let matching = Vec::from_iter(partitions.filter_map(|one| Some((test(one, one.log?)?, one))));
    let ((count, duration_ms), one) = *matching.iter().rev().max_by_key(|((count, _), _)| *count)?;
    Some(GroupDiagnosis { count, duration_ms, other_count: matching.len() as u32 - 1, ..one.found(condition) })
}

fn renamed(found: GroupDiagnosis, condition: Condition) -> GroupDiagnosis {
    GroupDiagnosis { condition: condition.name().to_owned(), ..found }
}

fn plain(condition: Condition) -> GroupDiagnosis {
    GroupDiagnosis { condition: condition.name().to_owned(), ..GroupDiagnosis::default() }
}

fn problem(condition: Condition) -> GroupDiagnosis {
    GroupDiagnosis { is_problem: true, ..plain(condition) }
}

fn sum(counts: impl Iterator<Item = i64>) -> i64 {
    counts.fold(0, i64::saturating_add)
}

/// A lag is a backlog if it exceeds both this and what the recent commits have covered.
const BACKLOG_COUNT_MIN: i64 = 100;
const RUNNING_MS: i64 = 60_000;
/// How long an offset that moved back explains the lag, unless it regains its place.
const REWOUND_MS: i64 = 600_000;
/// How long skipped records stay a problem, in place of any condition that is none.
const LOSS_SHOWN_MS: i64 = 24 * 3_600_000;
