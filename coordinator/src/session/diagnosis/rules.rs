//! The rules that give a group its one condition. docs/reference/groups.md lists them in the same order.
//!
//! Source: Burrow's evaluation rules (stalled, rewound, and a lag that grows over a window), and Klag's hot partitions.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::group::Condition;
use thalweg_model::{MonoTime, Offset};
use thalweg_proto::v1::{GroupDiagnosis, GroupEvent, GroupTopicCounts, RebalanceMember};

use super::Membership;
use crate::session::journal::{Departure, Who};
use crate::session::logs::Log;
use crate::session::progress::{Window, ms_between};
use crate::session::timeline::{EMPTIED, JOINED, RESET, REWOUND};

pub(super) struct Facts<'a> {
    pub now: MonoTime,
    /// Those with an offset or an owner, sorted by topic.
    pub partitions: Vec<PartitionFacts<'a>>,
    pub membership: &'a Membership<'a>,
    /// Newest first, each with its age in milliseconds.
    pub events: Vec<(i64, &'a GroupEvent)>,
    /// Since the members or their partitions last changed, or this coordinator began to lead.
    pub settled_ms: i64,
    /// How long this group is known to leave records uncommitted.
    pub commit_delay_ms: i64,
    /// If not, a partition without `commits` may have had some.
    pub are_commits_tracked: bool,
    /// It has had members. Consumers that assign partitions themselves never join.
    pub expects_members: bool,
    /// A link copies its offsets, and its consumers run in another cluster.
    pub is_linked: bool,
}

#[derive(Default)]
pub(super) struct PartitionFacts<'a> {
    pub topic: &'a str,
    pub index: i32,
    pub offset: Option<Offset>,
    pub owner: Option<&'a Who>,
    /// `None` if its leader does not report.
    pub log: Option<&'a Log>,
    pub confirmed_at: MonoTime,
    pub commits: Option<&'a Window>,
}

impl<'a> Facts<'a> {
    /// `is_held` tells whether retention by age waits for the group in a topic.
    pub fn diagnose(&self, is_held: impl Fn(&str) -> bool) -> GroupDiagnosis {
        let found = if self.is_linked {
            None
        } else if self.is_running() {
            (self.waiting_for_member())
                .or_else(|| self.rebalancing_repeatedly())
                .or_else(|| self.outside_log())
                .or_else(|| self.waiting_for_leader(&is_held))
                .or_else(|| self.stuck())
                .or_else(|| self.partly_committing())
                .or_else(|| self.rewound())
                .or_else(|| self.falling_behind(&is_held))
                .or_else(|| self.past_loss())
                .or_else(|| Some(self.without_problem()))
        } else {
            self.outside_log().or_else(|| self.deserted()).or_else(|| self.past_loss())
        };

        let mut found = found.unwrap_or_else(|| plain(Condition::NoMembers));
        if found.condition == Condition::LostRecords.name() && is_held(&found.topic) {
            "not retention by age".clone_into(&mut found.cause);
        }
        GroupDiagnosis { topics: self.counts(), ..found }
    }

    fn is_running(&self) -> bool {
        // A seek in a group that has lost its members is no sign of a consumer, but a later commit is.
        let since_seek_ms = match self.events[..] {
            [(age_ms, last), (_, before), ..] if last.kind == RESET && before.kind == EMPTIED => age_ms - SEEK_MS,
            _ => i64::MAX,
        };
        let is_advancing = |one: &PartitionFacts<'_>| {
            one.commits.is_some_and(|commits| commits.advanced_count() > 0)
                && self.unmoved_ms(one) < self.patience_ms().max(RUNNING_MS).min(since_seek_ms)
        };
        !self.membership.members.is_empty() || self.partitions.iter().any(is_advancing)
    }

    fn waiting_for_member(&self) -> Option<GroupDiagnosis> {
        let mut awaited = self.membership.members.iter().filter(|member| member.is_awaited);
        let first = awaited.next().filter(|_| self.settled_ms >= REBALANCE_MS)?;
        Some(GroupDiagnosis {
            member: Some(first.who.abridged()),
            duration_ms: self.settled_ms,
            other_count: awaited.count() as u32,
            ..problem(Condition::WaitingForMember)
        })
    }

    /// A member gets a new id when it returns, so it is known by its instance id, client id and host.
    fn rebalancing_repeatedly(&self) -> Option<GroupDiagnosis> {
        let mut clients: BTreeMap<_, Returns<'_>> = BTreeMap::new();
        for (age_ms, event) in self.events.iter().rev().filter(|(age_ms, _)| *age_ms < RETURNS_WINDOW_MS) {
            let Some(member) = &event.member else { continue };
            let is_alone =
                || self.membership.members.iter().all(|one| client_of(&one.who.abridged()) == client_of(member));
            let returns = clients.entry(client_of(member)).or_default();
            if Departure::KINDS.contains(&event.kind.as_str()) {
                returns.departure = Some((*age_ms, event));
            } else if event.kind == JOINED
                && let Some((left_ms, departure)) = returns.departure.take()
                // A job that runs on a schedule disturbs nobody.
                && (left_ms - age_ms < QUICK_RETURN_MS || !is_alone())
            {
                returns.all.push((*age_ms, departure));
            }
        }

        let repeated = clients.values().filter_map(|returns| {
            let ((first_ms, _), (last_ms, departure)) = (returns.all.first()?, returns.all.last()?);
            let count = returns.all.len() as i64;
            let goes_on = count >= RETURNS_MIN && *last_ms <= RUNNING_MS.max(2 * (first_ms - last_ms) / (count - 1));
            goes_on.then(|| GroupDiagnosis {
                member: departure.member.clone(),
                count,
                duration_ms: *first_ms,
                cause: departure.kind.clone(),
                ..problem(Condition::RebalancingRepeatedly)
            })
        });
        repeated.max_by_key(|found| found.count)
    }

    fn outside_log(&self) -> Option<GroupDiagnosis> {
        let beyond = self.worst(Condition::BeyondEnd, |one, log| {
            // The report must be newer than the commit, which may be of records that arrived in between.
            let is_confirmed = one.commits.map_or(self.are_commits_tracked, |commits| {
                ms_between(commits.moved_at, one.confirmed_at) >= REPORT_DELAY_MS
            });
            let count = one.offset?.since(Offset(log.bounds.high_watermark));
            (count > 0 && is_confirmed).then_some((count, 0))
        });
        beyond.or_else(|| {
            let found =
                self.worst(Condition::LostRecords, |one, _| Some((one.deleted(), 0)).filter(|(n, _)| *n > 0))?;
            let in_topic = self.read().filter(|one| one.topic == found.topic);
            Some(GroupDiagnosis { count: sum(in_topic.map(PartitionFacts::deleted)), ..found })
        })
    }

    /// A group that has come back from a long absence before, such as a nightly job, may stay away half as long again.
    fn deserted(&self) -> Option<GroupDiagnosis> {
        let absences = self.events.windows(2).filter(|pair| pair[1].1.kind == EMPTIED && pair[0].1.kind == JOINED);
        let usual_ms = absences.map(|pair| pair[1].0 - pair[0].0).max().unwrap_or(0);
        let emptied = self.events.iter().find(|(_, event)| event.kind == EMPTIED || event.kind == JOINED);
        let empty_ms = emptied.filter(|(_, event)| event.kind == EMPTIED).map_or(self.settled_ms, |(ms, _)| *ms);
        if !self.expects_members || empty_ms < PATIENCE_MS.max(usual_ms.saturating_add(usual_ms / 2)) {
            return None;
        }
        self.worst(Condition::NoMembers, |one, log| {
            (log.waiting_ms(self.now, one.offset?) >= PATIENCE_MS).then_some((one.lag()?, empty_ms))
        })
    }

    /// A held group gets no offsets while one partition has no leader, so a new assignment stalls in the others too.
    fn waiting_for_leader(&self, is_held: impl Fn(&str) -> bool) -> Option<GroupDiagnosis> {
        let one = self.read().find(|one| one.log.is_none() && is_held(one.topic))?;
        Some(GroupDiagnosis { is_problem: false, ..one.found(Condition::Unknown) })
    }

    fn stuck(&self) -> Option<GroupDiagnosis> {
        self.worst(Condition::Stuck, |one, log| {
            let stalled_ms = log.waiting_ms(self.now, one.offset?).min(self.unmoved_ms(one)).min(self.settled_ms);
            (one.owner.is_some() && stalled_ms >= self.patience_ms()).then_some((one.lag()?, stalled_ms))
        })
    }

    /// Healthy readers may never commit, such as a console consumer or a sink that stores its own offsets. A missing offset is
    /// therefore a problem only in a topic where the group has others.
    fn partly_committing(&self) -> Option<GroupDiagnosis> {
        let topics = BTreeSet::from_iter(self.read().filter(|one| one.offset.is_some()).map(|one| one.topic));
        self.not_committing(|topic| topics.contains(topic))
    }

    /// A member that starts at the end has nothing to commit until records arrive.
    fn not_committing(&self, is_selected: impl Fn(&str) -> bool) -> Option<GroupDiagnosis> {
        self.worst(Condition::NotCommitting, |one, log| {
            // Records from just before the assignment are reported after it.
            let start = log.end_before(self.now, self.settled_ms - REPORT_DELAY_MS);
            let waiting_ms = log.waiting_ms(self.now, start).min(self.settled_ms);
            (one.offset.is_none() && is_selected(one.topic) && waiting_ms >= self.patience_ms())
                .then_some((one.lag()?, waiting_ms))
        })
    }

    /// It is a problem only if a member did it, and not an operator.
    fn rewound(&self) -> Option<GroupDiagnosis> {
        let mut recent = self.events.iter().filter(|(age_ms, event)| event.kind == REWOUND && *age_ms < REWOUND_MS);
        recent.find_map(|(age_ms, event)| {
            let one = self.read().find(|one| one.topic == event.topic && one.index == event.partition)?;
            let count = event.from_offset.min(one.log?.bounds.end_offset).saturating_sub(one.offset?.0);
            (count > 0).then(|| GroupDiagnosis {
                is_problem: event.member.is_some(),
                member: event.member.clone(),
                offset: event.from_offset,
                count,
                duration_ms: *age_ms,
                ..one.found(Condition::Rewound)
            })
        })
    }

    fn falling_behind(&self, is_held: impl Fn(&str) -> bool) -> Option<GroupDiagnosis> {
        let mut found = self.worst(Condition::FallingBehind, |one, log| {
            let commits = one.commits.filter(|_| self.unmoved_ms(one) < self.patience_ms())?;
            let is_falling = commits.behind_ms >= BEHIND_MS && commits.growth().is_some();
            is_falling.then_some((one.lag()?, log.waiting_ms(self.now, one.offset?)))
        })?;
        let worst = self.read().find(|one| one.topic == found.topic && one.index == found.partition)?;

        let written = |one: &PartitionFacts<'_>| {
            one.log.map_or(0, |log| Offset(log.bounds.end_offset).since(log.end_before(self.now, RUNNING_MS)))
        };
        let others = || self.read().filter(|one| one.topic == worst.topic && one.index != worst.index);
        let has_most_lag = found.count / 4 >= sum(others().filter_map(PartitionFacts::lag));
        let other_count = others().count() as i64;
        if has_most_lag && other_count > 0 && written(worst) / 2 > sum(others().map(written)) / other_count {
            found.condition = Condition::HotPartition.name().to_owned();
        }

        // At the present rate of writes, retention keeps a fixed number of records. The lag grows until it reaches that.
        let (bounds, growth) = (&worst.log?.bounds, worst.commits?.growth()?);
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

    fn without_problem(&self) -> GroupDiagnosis {
        let unknown = self.read().find(|one| one.log.is_none()).map(|one| one.found(Condition::Unknown));
        let behind_transaction = |one: &PartitionFacts<'_>, log: &Log| {
            let is_at_end = (log.bounds.end_offset..log.bounds.high_watermark).contains(&one.offset?.0);
            let open_ms = log.unchanged_ms(self.now).min(self.unmoved_ms(one));
            (log.bounds.has_open_transaction && is_at_end && open_ms >= self.patience_ms())
                .then_some((one.lag()?, open_ms))
        };
        let behind = |one: &PartitionFacts<'_>, log: &Log| {
            let waiting_ms = log.waiting_ms(self.now, one.offset?);
            let was_behind = one.commits.is_some_and(|commits| commits.behind_ms >= BEHIND_MS);
            // After a burst or a failover, the records have not waited long yet.
            let is_backlog = one.lag()? > one.commits.map_or(0, Window::advanced_count).max(BACKLOG_COUNT_MIN);
            (waiting_ms > 0 && (was_behind || is_backlog || waiting_ms >= self.patience_ms()))
                .then_some((one.lag()?, waiting_ms))
        };
        let uncommitted = |one: &PartitionFacts<'_>, _: &Log| Some((one.lag()?, 0)).filter(|_| one.lacks_offset());

        let found = (unknown.or_else(|| self.membership.is_rebalancing.then(|| plain(Condition::Rebalancing))))
            .or_else(|| self.worst(Condition::WaitingForTransaction, behind_transaction))
            .or_else(|| self.worst(Condition::CatchingUp, behind))
            .or_else(|| self.not_committing(|_| true))
            .or_else(|| self.worst(Condition::NoOffset, uncommitted));
        GroupDiagnosis { is_problem: false, ..found.unwrap_or_else(|| plain(Condition::KeepingUp)) }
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
            }
        });
        topics.collect()
    }

    /// The partition with the highest count among those for which `test` gives a count and a duration.
    fn worst(
        &self,
        condition: Condition,
        test: impl Fn(&PartitionFacts<'a>, &Log) -> Option<(i64, i64)>,
    ) -> Option<GroupDiagnosis> {
        let matching = Vec::from_iter(self.read().filter_map(|one| Some((test(one, one.log?)?, one))));
        let ((count, duration_ms), one) = *matching.iter().rev().max_by_key(|((count, _), _)| *count)?;
        Some(GroupDiagnosis { count, duration_ms, other_count: matching.len() as u32 - 1, ..one.found(condition) })
    }

    /// Without the offsets that a group with members has kept from an earlier subscription.
    fn read(&self) -> impl Iterator<Item = &PartitionFacts<'a>> {
        self.partitions.iter().filter(|one| one.owner.is_some() || self.membership.members.is_empty())
    }

    fn losses(&self) -> impl Iterator<Item = &(i64, &'a GroupEvent)> {
        self.events.iter().filter(|(age_ms, event)| event.deleted_count > 0 && *age_ms < LOSS_SHOWN_MS)
    }

    fn unmoved_ms(&self, partition: &PartitionFacts<'_>) -> i64 {
        let unseen = if self.are_commits_tracked { i64::MAX } else { 0 };
        partition.commits.map_or(unseen, |commits| ms_between(commits.moved_at, self.now))
    }

    /// How long records may wait for a commit.
    fn patience_ms(&self) -> i64 {
        let least_ms = if self.membership.is_streams { STREAMS_PATIENCE_MS } else { PATIENCE_MS };
        (self.commit_delay_ms + self.commit_delay_ms / 2).clamp(least_ms, PATIENCE_MS_MAX)
    }
}

impl PartitionFacts<'_> {
    /// Without an offset, from the log's start.
    fn lag(&self) -> Option<i64> {
        Some(self.log?.lag(self.offset.unwrap_or(Offset::ZERO)))
    }

    fn deleted(&self) -> i64 {
        self.log.zip(self.offset).map(|(log, offset)| log.deleted(offset)).map_or(0, |lost| lost.end - lost.start)
    }

    fn lacks_offset(&self) -> bool {
        self.offset.is_none() && self.lag().is_some_and(|lag| lag > 0)
    }

    fn found(&self, condition: Condition) -> GroupDiagnosis {
        GroupDiagnosis {
            member: self.owner.map(Who::abridged),
            topic: self.topic.to_owned(),
            partition: self.index,
            offset: self.offset.map_or(-1, |offset| offset.0),
            ..problem(condition)
        }
    }
}

/// The returns of one client, oldest first: the age of each, and the departure before it.
#[derive(Default)]
struct Returns<'a> {
    all: Vec<(i64, &'a GroupEvent)>,
    departure: Option<(i64, &'a GroupEvent)>,
}

fn client_of(member: &RebalanceMember) -> (Option<&str>, &str, &str) {
    (member.instance_id.as_deref(), &member.client_id, &member.client_host)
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

/// Four times the default `auto.commit.interval.ms`.
const PATIENCE_MS: i64 = 20_000;
/// Kafka Streams commits every 30 s by default.
const STREAMS_PATIENCE_MS: i64 = 45_000;
const PATIENCE_MS_MAX: i64 = 600_000;
/// Three of the default heartbeat intervals of a consumer group.
const REBALANCE_MS: i64 = 15_000;
const BEHIND_MS: i64 = 10_000;
const BACKLOG_COUNT_MIN: i64 = 100;
/// More than a broker's longest interval.
const REPORT_DELAY_MS: i64 = 6_000;
const RUNNING_MS: i64 = 60_000;
/// Commits this soon after a seek count as part of it.
const SEEK_MS: i64 = 1_000;
const REWOUND_MS: i64 = 600_000;
const RETURNS_MIN: i64 = 3;
/// Long enough for a member that exceeds the default `max.poll.interval.ms` again and again.
const RETURNS_WINDOW_MS: i64 = 1_800_000;
const QUICK_RETURN_MS: i64 = 30_000;
const LOSS_SHOWN_MS: i64 = 24 * 3_600_000;
