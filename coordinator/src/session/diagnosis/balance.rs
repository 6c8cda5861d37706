//! Each member's load, and whether the `load` assignor would relieve one.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::MonoTime;
use thalweg_model::group::Condition;
use thalweg_proto::v1::{Assignor, GroupDiagnosis, GroupMemberLoad};

use super::Membership;
use crate::assignor::{self, Problem, load};
use crate::registry::state::State;
use crate::session::{Session, subscription};

impl Session {
    pub(super) fn member_loads(&self, now: MonoTime, state: &State, group: &Membership<'_>) -> Vec<GroupMemberLoad> {
        let mut loads = BTreeMap::<_, u64>::new();
        for member in &group.members {
            for &(topic, index) in &member.partitions {
                *loads.entry((&member.who.member_id, topic)).or_default() += self.load(now, state, topic, index);
            }
        }
        let rows = loads.into_iter().map(|((member_id, topic), bytes_per_second)| GroupMemberLoad {
            member_id: member_id.clone(),
            topic: topic.to_owned(),
            bytes_per_second,
        });
        rows.collect()
    }

    /// The group's assignor, and the percentage of its load that the diagnosed member, or else the busiest, would lose
    /// at least. `None` unless the `load` assignor is available to the group, and clearly better.
    pub(super) fn load_relief(
        &self,
        now: MonoTime,
        state: &State,
        group: &Membership<'_>,
        found: &GroupDiagnosis,
    ) -> Option<(&'static str, u32)> {
        let is_behind = [Condition::FallingBehind, Condition::HotPartition, Condition::CatchingUp]
            .iter()
            .any(|condition| found.condition == condition.name());
        let is_keeping_up = found.condition == Condition::KeepingUp.name();
        if !(is_behind || is_keeping_up) || group.is_streams || group.is_rebalancing || group.members.len() < 2 {
            return None;
        }
        let assignor = match self.consumers.assignor(&found.group_id) {
            Some(Assignor::Load) => return None,
            Some(assignor) => assignor.name(),
            // Another assignor, such as that of Kafka Streams, has rules that the coordinator does not know.
            None => state
                .group(&found.group_id)
                .filter(|one| found.can_assign || PLAIN.contains(&one.protocol_name()))
                .map(|_| "")?,
        };

        let problem = self.problem(now, state, &found.group_id, group);
        let totals = problem.totals(&problem.owners());
        let named = found.member.as_ref().map(|member| &member.member_id);
        let loads = group.members.iter().zip(totals).map(|(member, (_, load))| (&member.who.member_id, load));
        let before = loads.filter(|(id, _)| named.is_none_or(|named| named == *id)).map(|(_, load)| load).max()?;
        if before == 0 || is_keeping_up && before < KEEPING_UP_LOAD_MIN {
            return None;
        }
        let after = problem.highest_load(&load::improve(&problem, RELIEF_PERCENT_MIN)?);
        let percent = (u128::from(before.saturating_sub(after)) * 100 / u128::from(before)) as u32;
        (percent >= RELIEF_PERCENT_MIN).then_some((assignor, percent))
    }

    /// The assigned partitions with their present owners.
    fn problem(&self, now: MonoTime, state: &State, id: &str, group: &Membership<'_>) -> Problem {
        let mut problem = Problem::default();
        let mut subscriptions = BTreeMap::<BTreeSet<String>, usize>::new();
        let mut owners = BTreeMap::new();
        for (position, member) in group.members.iter().enumerate() {
            owners.extend(member.partitions.iter().map(|partition| (*partition, position)));
            let mut topics = self.subscribed_by(id, &member.who.member_id);
            // A classic group's leader may assign any topic to any member.
            topics.extend(member.partitions.iter().map(|(topic, _)| (*topic).to_owned()));
            let next = subscriptions.len();
            problem
                .members
                .push(assignor::Member { subscription: *subscriptions.entry(topics).or_insert(next), rack: 0 });
        }

        let owners = Vec::from_iter(owners);
        for (topic, partitions) in owners.chunk_by(|((a, _), _), ((b, _), _)| a == b).enumerate() {
            let ((name, _), _) = partitions[0];
            let subscribers = subscriptions.iter().filter(|(topics, _)| topics.contains(name));
            let mut subscribers = Vec::from_iter(subscribers.map(|(_, subscription)| *subscription));
            subscribers.sort_unstable();
            let audience = problem.audiences.iter().position(|known| *known == subscribers).unwrap_or_else(|| {
                problem.audiences.push(subscribers);
                problem.audiences.len() - 1
            });
            problem.partitions.extend(partitions.iter().map(|&((_, index), owner)| {
                let load = self.load(now, state, name, index);
                assignor::Partition { topic, index, audience, racks: 0, load, owner: Some(owner) }
            }));
        }
        problem
    }

    fn subscribed_by(&self, id: &str, member_id: &str) -> BTreeSet<String> {
        let owned = |topics: Vec<&str>| topics.into_iter().map(str::to_owned).collect();
        let classic = || subscription::topics(&self.groups.get(id)?.metadata_of(member_id)).map(owned);
        self.consumers.subscribed_by(id, member_id).map(owned).or_else(classic).unwrap_or_default()
    }

    fn load(&self, now: MonoTime, state: &State, topic: &str, index: i32) -> u64 {
        state.topic(topic).map_or(0, |topic| self.consumers.load(now, topic.id, index))
    }
}

/// The classic assignors that only divide partitions.
const PLAIN: [&str; 4] = ["range", "roundrobin", "sticky", "cooperative-sticky"];
/// Above the default `consumer.load.threshold.percent`, so that the assignor then acts.
const RELIEF_PERCENT_MIN: u32 = 15;
/// In bytes per second. A group that keeps up with less gains nothing from a better balance.
const KEEPING_UP_LOAD_MIN: u64 = 64 << 10;
