//! The target assignment: when it is computed, the assignor's input, and its result.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::collect::CollectTree;
use thalweg_model::{ErrorCode, MonoTime, NodeId, TopicId, mutant};
use thalweg_proto::v1::{Assignor, ConsumerLoad, ConsumerMove, KafkaError, MovedPartition, RebalanceConsumersResponse};

use super::group::{Cx, Group};
use super::member::{Member, Tp};
use super::subscriptions::topics_of;
use crate::assignor::{self, Owners, Problem, Racks, load, range, uniform};
use crate::registry::hash::StateHash;
use crate::registry::state::State;
use crate::registry::{error, ok};
use crate::session::journal::{MOVED_MAX, Note, Who};

/// A [`Problem`] with the ids of its topics. Its members are the group's, in order.
struct Input {
    problem: Problem,
    topics: Vec<TopicId>,
    /// The positions of the paused partitions.
    paused: Vec<usize>,
}

impl Input {
    /// Paused partitions take part in the assignment and are withheld afterwards. Left out, they would make others move.
    fn withhold(&self, mut owners: Owners) -> Owners {
        self.paused.iter().filter(|_| !mutant!("pause-withholds")).for_each(|at| owners[*at] = None);
        owners
    }
}

impl Group {
    /// The group's configured assignor, else the one that most members ask for, else the default.
    pub(super) fn elected_assignor(&self) -> Assignor {
        let mut votes: BTreeMap<Assignor, usize> = BTreeMap::new();
        for member in self.members.values() {
            *votes.entry(self.vote_of(member)).or_default() += 1;
        }
        votes.remove(&Assignor::Unset);
        let elected = votes.into_iter().max_by_key(|(assignor, count)| (*count, *assignor == self.header.assignor()));
        match self.settings().required_assignor() {
            Assignor::Unset => elected.map_or(self.settings().default_assignor(), |(assignor, _)| assignor),
            required => required,
        }
    }

    /// A classic member that prefers `range` may join topics by partition, so it keeps the co-partitioning.
    pub(super) fn vote_of(&self, member: &Member) -> Assignor {
        let is_heard = self.header.is_classic || self.settings().assigns_classic;
        if is_heard && member.classic_assignor() == Some("range") { Assignor::Range } else { member.profile.assignor() }
    }

    /// Changes within the assignment interval share one run of the assignor (KIP-1263).
    pub(super) fn next_assignment(&self) -> Option<MonoTime> {
        let settings = self.settings();
        if self.is_assigning() {
            if !self.unresolved.is_empty() {
                return Some(self.unresolved_deadline);
            }
            let last = self.assigned_at.filter(|_| !self.members.is_empty());
            return Some(last.map_or(MonoTime::ZERO, |last| last.plus_ms(settings.assignment_interval_ms.into())));
        }
        let next_check = self.load_checked_at.plus_ms(settings.load_interval_ms.max(1).into());
        (self.header.assignor() == Assignor::Load).then_some(next_check)
    }

    pub(super) fn assign_if_due(&mut self, cx: &Cx<'_>) {
        self.notice_pause(cx.state);
        self.notice_changes(cx);
        if self.next_assignment().is_none_or(|due| due > cx.now) {
            return;
        }
        self.load_checked_at = cx.now;
        if self.is_assigning() {
            self.header.set_assignor(self.elected_assignor());
            self.header.topics_hash = self.topics_hash(cx.state);
            self.checked_feed_index = Some(cx.feed_index);
            let input = self.input(cx, self.header.assignor() == Assignor::Load);
            let owners = match self.header.assignor() {
                Assignor::Unset | Assignor::Uniform => uniform::assign(&input.problem),
                Assignor::Range => range::assign(&input.problem),
                Assignor::Load => load::assign(&input.problem),
            };
            self.set_targets(cx, &input, &input.withhold(owners));
        } else if self.is_stable() {
            let input = self.input(cx, true);
            if let Some(owners) = load::improve(&input.problem, self.settings().load_threshold_percent) {
                self.raise_epoch(Note::Changed("the load was uneven", Who::default()));
                self.set_targets(cx, &input, &input.withhold(owners));
            }
        }
    }

    /// Evens out the load once, whatever the group's threshold.
    pub(super) fn rebalance(
        &mut self,
        cx: &Cx<'_>,
        is_dry_run: bool,
    ) -> Result<RebalanceConsumersResponse, KafkaError> {
        if self.elected_assignor() == Assignor::Range {
            let message = format!(
                "group '{}' uses the range assignor, and moves by load would separate co-partitioned topics; if that is \
                 acceptable, set its consumer.assignor to load",
                self.id()
            );
            return Err(error(ErrorCode::InvalidRequest, message));
        }
        // The plan starts from current targets.
        self.unresolved.clear();
        let assigned_at = self.assigned_at.take();
        self.assign_if_due(cx);
        self.assigned_at = self.assigned_at.or(assigned_at);

        let input = self.input(cx, true);
        let before = input.problem.owners();
        let after = load::improve(&input.problem, load::TOLERANCE_PERCENT);
        let after = after.map_or_else(|| before.clone(), |owners| input.withhold(owners));
        let totals = input.problem.totals(&before).into_iter().zip(input.problem.totals(&after));
        let members = self.members.iter().zip(totals).map(|((id, member), (before, after))| ConsumerLoad {
            member_id: id.clone(),
            client_id: member.profile.client_id.clone(),
            partition_count_before: before.0,
            partition_count_after: after.0,
            load_before: before.1,
            load_after: after.1,
        });
        let response = RebalanceConsumersResponse {
            error: Some(ok()),
            assignor: self.header.assignor,
            members: members.collect(),
            moves: self.moves(cx.state, &input, &after).collect(),
        };
        if !is_dry_run && after != before {
            self.raise_epoch(Note::Changed("an operator requested a rebalance", Who::default()));
            self.set_targets(cx, &input, &after);
        }
        Ok(response)
    }

    /// The assignment does not wait for its interval, because a member could take a paused partition of its target meanwhile.
    fn notice_pause(&mut self, state: &State) {
        let version = state.pauses.version(self.id());
        if std::mem::replace(&mut self.pause_version, version) != version && !self.members.is_empty() {
            let cause = if version.is_some() { "the paused partitions changed" } else { "the pause ended" };
            self.raise_epoch(Note::Changed(cause, Who::default()));
            self.assigned_at = None;
            self.unresolved.clear();
        }
    }

    fn notice_changes(&mut self, cx: &Cx<'_>) {
        if self.is_assigning() || self.members.is_empty() || self.checked_feed_index == Some(cx.feed_index) {
            return;
        }
        self.checked_feed_index = Some(cx.feed_index);
        if self.topics_hash(cx.state) != self.header.topics_hash && !mutant!("assign-topic-changes") {
            self.raise_epoch(Note::Changed("the subscribed topics changed", Who::default()));
        } else if self.elected_assignor() != self.header.assignor() {
            self.raise_epoch(Note::Changed("the assignor changed", Who::default()));
        }
    }

    fn topics_hash(&self, state: &State) -> u64 {
        let racks = RackBits::new(self, state);
        let mut hash = StateHash::default();
        // A new leader thus sees whether the stored targets follow the pause.
        if let Some(version) = self.pause_version {
            hash.feed(&version.to_be_bytes());
        }
        for topic in self.subscriptions.topics().into_iter().filter_map(|name| state.topic(name)) {
            hash.feed(&topic.id.0);
            for (_, partition) in state.partitions_of(topic.id) {
                hash.feed(&racks.of(&partition.replicas).to_be_bytes());
            }
        }
        hash.0
    }

    fn input(&self, cx: &Cx<'_>, with_loads: bool) -> Input {
        let racks = RackBits::new(self, cx.state);
        let mut positions = BTreeMap::new();
        let mut subscribers: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for (position, (id, subscription)) in self.subscriptions.iter().enumerate() {
            positions.insert(id, position);
            for name in topics_of(subscription).filter(|name| cx.state.topic(name).is_some()) {
                subscribers.entry(name).or_default().push(position);
            }
        }
        let (mut problem, mut topics, mut paused) = (Problem::default(), Vec::new(), Vec::new());
        let mut owners: BTreeMap<Tp, usize> = BTreeMap::new();
        for (position, member) in self.members.values().enumerate() {
            owners.extend(member.ownership.target.iter().map(|tp| (*tp, position)));
            let rack = racks.by_name.get(member.profile.rack()).copied().unwrap_or(0);
            problem.members.push(assignor::Member { subscription: positions[&member.subscription], rack });
        }
        let mut audiences = BTreeMap::new();
        for (name, mut subscriptions) in subscribers {
            let Some(topic) = cx.state.topic(name) else { continue };
            subscriptions.dedup();
            let audience = *audiences.entry(subscriptions).or_insert_with_key(|subscriptions| {
                problem.audiences.push(subscriptions.clone());
                problem.audiences.len() - 1
            });
            for (index, partition) in cx.state.partitions_of(topic.id) {
                let tp = (topic.id, index);
                let owner =
                    owners.get(&tp).copied().filter(|owner| problem.subscribes(problem.members[*owner], audience));
                let is_paused = self.pause_version.is_some() && cx.state.pauses.covers(self.id(), name, index);
                paused.extend(is_paused.then_some(problem.partitions.len()));
                let load = if with_loads && !is_paused { cx.loads.of(cx.now, tp) } else { 0 };
                let racks = racks.of(&partition.replicas);
                problem.partitions.push(assignor::Partition {
                    topic: topics.len(),
                    index,
                    audience,
                    racks,
                    load,
                    owner,
                });
            }
            topics.push(topic.id);
        }
        Input { problem, topics, paused }
    }

    fn set_targets(&mut self, cx: &Cx<'_>, input: &Input, owners: &[Option<usize>]) {
        let moved = self.moves(cx.state, input, owners).take(MOVED_MAX);
        let moved =
            moved.map(|one| MovedPartition { topic: one.topic, partition: one.partition, from: one.from, to: one.to });
        let moved = moved.collect();
        let mut moved_count = 0;
        let mut targets = vec![BTreeSet::new(); self.members.len()];
        for (partition, owner) in input.problem.partitions.iter().zip(owners) {
            moved_count += u32::from(partition.owner != *owner);
            if let Some(owner) = owner {
                targets[*owner].insert((input.topics[partition.topic], partition.index));
            }
        }
        let mut changed = Vec::new();
        for ((id, member), target) in self.members.iter_mut().zip(targets) {
            if member.ownership.target != target {
                member.ownership.target = target;
                member.ownership.release_if_away(&mut self.taken);
                changed.push(id.clone());
            }
        }
        for id in changed {
            self.mark_changed(&id);
        }
        self.find_name_holders(cx.state);
        self.header.assignment_epoch = self.epoch;
        self.assigned_at = (!self.members.is_empty()).then_some(cx.now);
        (self.is_dirty, self.is_rebalancing) = (true, true);
        self.departed.clear();
        self.unresolved.clear();
        self.notes.push(Note::Targeted {
            epoch: self.epoch,
            protocol: format!("consumer/{}", self.header.assignor().name()),
            moved,
            moved_count,
        });
    }

    fn moves(&self, state: &State, input: &Input, owners: &[Option<usize>]) -> impl Iterator<Item = ConsumerMove> {
        let ids: Vec<&String> = self.members.keys().collect();
        let moved = input.problem.partitions.iter().zip(owners).filter(|(partition, owner)| partition.owner != **owner);
        moved.map(move |(partition, owner)| {
            let tp = (input.topics[partition.topic], partition.index);
            let departed = || self.departed.iter().find(|(_, target)| target.contains(&tp)).map(|(id, _)| id);
            ConsumerMove {
                topic: state.topic_name(tp.0).unwrap_or_default().to_owned(),
                partition: partition.index,
                from: partition.owner.map(|owner| ids[owner]).or_else(departed).cloned().unwrap_or_default(),
                to: owner.map(|owner| ids[owner].clone()).unwrap_or_default(),
                load: partition.load,
            }
        })
    }
}

/// Bits for the first 64 racks that have both a broker and a member.
struct RackBits<'a> {
    by_name: BTreeMap<&'a str, Racks>,
    by_broker: BTreeMap<NodeId, Racks>,
}

impl<'a> RackBits<'a> {
    fn new(group: &'a Group, state: &State) -> RackBits<'a> {
        let brokers = || state.brokers().filter_map(|(id, broker)| Some((id, broker.rack.as_deref()?)));
        let mut names: BTreeSet<&str> =
            group.members.values().filter_map(|one| one.profile.rack.as_deref()).collect_tree();
        names.retain(|name| brokers().any(|(_, rack)| rack == *name));
        let by_name: BTreeMap<&str, Racks> = names.into_iter().zip((0..Racks::BITS).map(|bit| 1 << bit)).collect_tree();
        let by_broker = brokers().filter_map(|(id, rack)| Some((id, *by_name.get(rack)?))).collect();
        RackBits { by_name, by_broker }
    }

    fn of(&self, replicas: &[NodeId]) -> Racks {
        replicas.iter().filter_map(|id| self.by_broker.get(id)).fold(0, |racks, rack| racks | rack)
    }
}
