//! Keeps leadership on brokers that the other replicas can reach (REPLICATION 3.4, unreachable leaders).
//!
//! A leader can reach the coordinators and keep its lease while its followers cannot reach it. It then removes them
//! from the ISR, falls below min ISR and takes no `acks=all` writes, although the other replicas could form an ISR
//! among themselves. So brokers report which peers they reach, and the coordinator moves the lead.
//!
//! The reports only choose among replicas that hold every committed record, so a wrong report cannot lose one.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::collect::CollectTree;
use thalweg_model::{NodeId, TopicId, mutant};
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{
    AlterIsrRequest, BrokerHeartbeatRequest, ElectLeadersRequest, IsrMember, PartitionIsr, TopicPartitions,
    WithdrawReplicasRequest, WithdrawnReplica,
};

use super::events::Effect;
use super::{BrokerRegistration, Purpose, Session};
use crate::registry::brokers::rules;
use crate::registry::election::Partition;
use crate::registry::state::{State, id_bytes};
use crate::registry::{Machine, leaders, resources};

/// The results of a broker's probes, as of its last heartbeat (B9).
#[derive(Default)]
pub(super) struct ReachReport {
    reached: BTreeSet<BrokerRegistration>,
    unreached: BTreeSet<BrokerRegistration>,
}

impl ReachReport {
    /// Keeps only registered brokers, which bounds its size.
    pub(super) fn new(state: &State, request: &BrokerHeartbeatRequest) -> ReachReport {
        let current = |peers: &[IsrMember]| -> BTreeSet<BrokerRegistration> {
            let registrations =
                peers.iter().map(|peer| BrokerRegistration { id: NodeId(peer.broker_id), epoch: peer.broker_epoch });
            registrations
                .filter(|registered| state.broker(registered.id).is_some_and(|stored| stored.epoch == registered.epoch))
                .collect_tree()
        };
        ReachReport { reached: current(&request.reached_brokers), unreached: current(&request.unreached_brokers) }
    }
}

type Hosted<'a> = (TopicId, i32, &'a Partition);

impl Session {
    /// Replaces the leaders that `reporter` cannot reach, wherever that lets a partition take writes again.
    pub(super) fn replace_unreached(&mut self, machine: &Machine, reporter: NodeId, out: &mut Vec<Effect>) {
        if mutant!("cut-off-leader") {
            return;
        }
        let Some(report) = self.brokers.reach(reporter).filter(|report| !report.unreached.is_empty()) else { return };

        // One pass over the reporter's replicas, however many brokers it misses. Its report says nothing about other partitions.
        let mut by_leader: BTreeMap<NodeId, Vec<Hosted<'_>>> = BTreeMap::new();
        for hosted @ (_, _, partition) in machine.state().partitions_on(reporter) {
            let may_be_short = partition.isr.len() < partition.replicas.len() && !partition.recovering;
            if let Some(leader) = partition.leader.filter(|_| may_be_short) {
                by_leader.entry(leader).or_default().push(hosted);
            }
        }

        for leader in report.unreached.clone() {
            self.step_down(machine, leader, &by_leader.remove(&leader.id).unwrap_or_default(), out);
        }
    }

    /// Proposes the commands with which the leader itself would step down. Their epochs make a late or repeated one void.
    fn step_down(&mut self, machine: &Machine, leader: BrokerRegistration, led: &[Hosted<'_>], out: &mut Vec<Effect>) {
        let (state, context) = (machine.state(), self.context(machine));
        let (broker_id, broker_epoch) = (leader.id.0, leader.epoch);
        let (mut partitions, mut replicas) = (Vec::new(), Vec::new());

        for &(topic, index, partition) in led {
            let min_isr = rules(state, &context, topic, partition, &|_| true).min_isr;
            let Some(successor) = self.successor(state, partition, min_isr) else { continue };
            let (topic_id, leader_epoch) = (id_bytes(topic), partition.leader_epoch.0);
            if partition.isr.len() > 1 {
                // Only a leader that is alone in the ISR can step down, so shrink the ISR first. It is below min ISR,
                // so the other members enter the ELR.
                partitions.push(PartitionIsr {
                    topic_id: topic_id.clone(),
                    partition: index,
                    leader_epoch,
                    partition_epoch: partition.partition_epoch.0,
                    isr: vec![IsrMember { broker_id, broker_epoch }],
                    recovered: false,
                });
            }
            replicas.push(WithdrawnReplica { topic_id, partition: index, leader_epoch, successor: Some(successor.0) });
        }

        if !partitions.is_empty() {
            let shrink = AlterIsrRequest { broker_id, broker_epoch, partitions };
            self.propose(Purpose::Unwatched, Kind::AlterIsr(shrink), out);
        }
        if !replicas.is_empty() {
            let withdrawal = WithdrawReplicasRequest { broker_id, broker_epoch, replicas };
            self.propose(Purpose::Unwatched, Kind::WithdrawReplicas(withdrawal), out);
        }
    }

    /// A replica with all committed records that enough replicas reach to form min ISR. `None` if the leader can still
    /// form it.
    ///
    /// A replica that has not reported is assumed to reach the leader, but not the successor. So missing reports never
    /// move the lead, and the same reports never move it back.
    fn successor(&self, state: &State, partition: &Partition, min_isr: usize) -> Option<NodeId> {
        let leader = partition.leader.filter(|_| partition.isr.len() < min_isr)?;
        let is_in_sync = |id: &NodeId| partition.isr.contains(id);
        let can_copy = |id: &NodeId| state.is_eligible(*id) && (is_in_sync(id) || !resources::has_shortage(state, *id));
        let able = || partition.replicas.iter().copied().filter(can_copy);
        if able().filter(|id| is_in_sync(id) || self.reaches(state, *id, leader) != Some(false)).count() >= min_isr {
            return None;
        }

        let mut complete = able().filter(|id| *id != leader && (is_in_sync(id) || partition.elr.contains(id)));
        complete.find(|next| {
            able().filter(|id| id == next || self.reaches(state, *id, *next) == Some(true)).count() >= min_isr
        })
    }

    /// Elects the preferred leaders, except those that an in-sync replica cannot reach.
    pub(super) fn elect_preferred(&mut self, machine: &Machine, out: &mut Vec<Effect>) {
        let state = machine.state();
        if !leaders::would_prefer(state, &self.context(machine)) {
            return;
        }

        let is_reachable = |partition: &Partition| {
            let misses = |id: &NodeId| self.reaches(state, *id, *partition.replicas.first()?).map(|reaches| !reaches);
            !partition.isr.iter().any(|id| misses(id) == Some(true))
        };
        let (reachable, unreachable): (Vec<_>, Vec<_>) =
            state.unpreferred_partitions().partition(|(_, _, partition)| is_reachable(partition));
        if unreachable.is_empty() {
            let all = ElectLeadersRequest { all: true, ..ElectLeadersRequest::default() };
            return self.propose(Purpose::Unwatched, Kind::ElectLeaders(all), out);
        }
        let reachable = Vec::from_iter(reachable.into_iter().map(|(topic, index, _)| (topic, index)));
        self.elect_preferred_in(state, &reachable, out);
    }

    pub(super) fn elect_preferred_in(&mut self, state: &State, partitions: &[(TopicId, i32)], out: &mut Vec<Effect>) {
        for chunk in partitions.chunks(ELECTION_PARTITIONS_MAX) {
            let mut indexes: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
            for (topic, index) in chunk {
                indexes.entry(state.topic_name(*topic).unwrap_or_default()).or_default().push(*index);
            }
            let topics = indexes.into_iter().map(|(topic, partitions)| TopicPartitions {
                topic: topic.to_owned(),
                partitions,
                ..TopicPartitions::default()
            });
            let some = ElectLeadersRequest { topics: topics.collect(), ..ElectLeadersRequest::default() };
            self.propose(Purpose::Unwatched, Kind::ElectLeaders(some), out);
        }
    }

    /// `None` if `follower` has no verdict on the present registration of `leader`.
    fn reaches(&self, state: &State, follower: NodeId, leader: NodeId) -> Option<bool> {
        let (report, registered) =
            (self.brokers.reach(follower)?, BrokerRegistration { id: leader, epoch: state.broker(leader)?.epoch });
        if report.unreached.contains(&registered) {
            Some(false)
        } else {
            report.reached.contains(&registered).then_some(true)
        }
    }
}

/// Well below the limits of one command.
const ELECTION_PARTITIONS_MAX: usize = 10_000;
