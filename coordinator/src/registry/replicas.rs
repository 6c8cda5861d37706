//! Replicas that lack records: their withdrawal, and the operator's acceptance of a loss (REPLICATION B6, L10, F7).

use std::collections::BTreeSet;

use thalweg_model::{ErrorCode, LeaderEpoch, NodeId, PartitionEpoch, TopicId, mutant};
use thalweg_proto::LEVEL_OF_REPAIR;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{AcceptedLossRecord, ElectReplicaRequest, Record, WithdrawReplicasRequest, WithdrawnReplica};

use super::brokers::rules;
use super::context::Context;
use super::election::{Partition, Rules, Succession};
use super::outcome::Outcome;
use super::state::{State, id_bytes, record_of_partition, topic_id};
use super::{error, features, handover};

/// Withdraws a broker's replicas. An entry without a successor reports a damaged replica, which leaves the ISR and the
/// ELR. An entry with a successor comes from a leader that is alone in the ISR, and gives way to that ELR member.
///
/// Outdated entries are skipped. The broker learns the results from the metadata.
pub(super) fn withdraw(state: &State, context: &Context, request: &WithdrawReplicasRequest) -> (Outcome, Vec<Record>) {
    let id = NodeId(request.broker_id);
    if state.broker(id).is_none_or(|broker| broker.epoch != request.broker_epoch) {
        return refuse(ErrorCode::StaleBrokerEpoch, format!("broker {id} has registered again"));
    }

    let is_eligible = |other| other != id && state.is_eligible(other);
    let mut seen = BTreeSet::new();
    let records = request.replicas.iter().filter_map(|replica| {
        let topic = topic_id(&replica.topic_id).ok().filter(|topic| seen.insert((*topic, replica.partition)))?;
        let partition = state.partition(topic, replica.partition)?;
        let rules = rules(state, context, topic, partition, &is_eligible);
        let next = withdrawn(partition, id, replica, rules, handover::succession(state))?;
        Some(record_of_partition(topic, replica.partition, &next))
    });
    (Outcome::Done, records.collect())
}

fn withdrawn(
    partition: &Partition,
    id: NodeId,
    replica: &WithdrawnReplica,
    rules: Rules<'_>,
    succession: Succession,
) -> Option<Partition> {
    if partition.leader_epoch.0 != replica.leader_epoch || !partition.replicas.contains(&id) {
        return None;
    }

    let mut next = match replica.successor.map(NodeId) {
        None => partition.change_with(&partition.isr, &[id], rules, succession).ok()?,
        Some(successor) if partition.isr == [id] && partition.elr.contains(&successor) => {
            partition.change(&[successor], rules).ok()?
        }
        Some(_) => return None,
    };

    // The leader epoch rises even if the leader stays, so that it discards the replica's progress. Otherwise: 1. the
    // leader remembers the replica's last fetch; 2. the replica starts again with an empty log; 3. the leader proposes
    // it for the ISR because of that fetch.
    next.leader_epoch = LeaderEpoch(partition.leader_epoch.0.saturating_add(1));
    next.partition_epoch = PartitionEpoch(partition.partition_epoch.0.saturating_add(1));
    Some(next)
}

/// Makes the chosen replica the leader of a partition that has none, even if it lacks committed records.
pub(super) fn elect(state: &State, context: &Context, request: &ElectReplicaRequest) -> (Outcome, Vec<Record>) {
    let (name, index, id) = (&request.topic, request.partition, NodeId(request.broker_id));
    let found = state.topic(name).and_then(|topic| Some((topic.id, state.partition(topic.id, index)?)));
    let Some((topic, partition)) = found else {
        return refuse(ErrorCode::UnknownTopicOrPartition, format!("there is no partition {index} of topic '{name}'"));
    };
    if partition.leader.is_some() {
        return refuse(ErrorCode::ElectionNotNeeded, "the partition has a leader".to_owned());
    }

    let is_chosen = |other| other == id && state.is_eligible(id);
    match partition.recover(rules(state, context, topic, partition, &is_chosen), true) {
        Some(next) => (Outcome::Done, election_records(state, topic, index, &next)),
        None => refuse(
            ErrorCode::EligibleLeadersNotAvailable,
            format!("broker {id} holds no live replica of the partition"),
        ),
    }
}

/// The records of a requested election. A partition that has a leader gets a request for a handover instead.
///
/// An unclean election is also recorded as an accepted loss. Without that record, followers would refuse to truncate
/// the committed records that the new leader lacks (F7).
pub(super) fn election_records(state: &State, topic: TopicId, index: i32, elected: &Partition) -> Vec<Record> {
    if let Some((partition, successor)) = state.partition(topic, index).zip(elected.leader)
        && partition.kept_leader(handover::succession(state)).is_some()
        && !mutant!("handover-before-election")
    {
        return Vec::from_iter(handover::request(state, topic, index, partition, successor));
    }

    let mut records = vec![record_of_partition(topic, index, elected)];
    if elected.recovering && state.feature_level(features::VERSION) >= LEVEL_OF_REPAIR {
        records.push(loss_record(topic, index, elected));
    }
    records
}

/// Below level 8, unclean elections left no record. So this assumes one for each partition that is recovering, or has
/// an absent replica outside the ISR and the ELR, which may have missed such an election.
pub(super) fn unrecorded_losses(state: &State) -> impl Iterator<Item = Record> {
    state.partitions().filter_map(|(topic, index, partition)| {
        let is_away =
            |id: &NodeId| !state.is_eligible(*id) && !partition.isr.contains(id) && !partition.elr.contains(id);
        (partition.recovering || partition.replicas.iter().any(is_away)).then(|| loss_record(topic, index, partition))
    })
}

fn loss_record(topic: TopicId, index: i32, partition: &Partition) -> Record {
    let loss =
        AcceptedLossRecord { topic_id: id_bytes(topic), partition: index, leader_epoch: partition.leader_epoch.0 };
    Record { kind: Some(Kind::AcceptedLoss(loss)) }
}

/// Whether the cluster can do without this broker's disks: each of its partitions has another replica that may lead.
pub(super) fn are_all_replaceable(state: &State, id: NodeId) -> bool {
    let mut hosted = state.partitions_on(id).map(|(_, _, partition)| partition).peekable();
    hosted.peek().is_some()
        && hosted.all(|partition| partition.isr.iter().chain(&partition.elr).any(|other| *other != id))
}

fn refuse(code: ErrorCode, message: String) -> (Outcome, Vec<Record>) {
    (Outcome::Refused(error(code, message)), Vec::new())
}

#[cfg(test)]
mod tests {
    use super::*;

    const RULES: Rules<'static> = Rules { min_isr: 2, is_eligible: &|_| true };

    fn ids<const N: usize>(ids: [i32; N]) -> Vec<NodeId> {
        ids.map(NodeId).to_vec()
    }

    #[test]
    fn only_a_partition_with_an_absent_replica_may_have_an_unrecorded_loss() {
        let (mut state, topic) = (State::default(), TopicId([1; 16]));
        let short = Partition { isr: ids([1]), ..Partition::new(ids([1, 2])) };
        state.replay_record(&record_of_partition(topic, 0, &Partition::new(ids([1, 2])))).unwrap();
        state.replay_record(&record_of_partition(topic, 1, &short)).unwrap();
        assert_eq!(unrecorded_losses(&state).collect::<Vec<_>>(), [loss_record(topic, 1, &short)]);
    }

    #[test]
    fn a_damaged_follower_leaves_the_isr_and_ends_the_leader_epoch_once() {
        let request = WithdrawnReplica::default();
        let next =
            withdrawn(&Partition::new(ids([1, 2, 3])), NodeId(2), &request, RULES, Succession::AfterHandover).unwrap();
        assert_eq!((next.leader, next.leader_epoch, &next.isr), (Some(NodeId(1)), LeaderEpoch(1), &ids([1, 3])));
        assert_eq!(withdrawn(&next, NodeId(2), &request, RULES, Succession::AfterHandover), None);
    }

    #[test]
    fn a_leader_hands_over_only_to_the_elr_and_stays_eligible() {
        let alone = Partition { isr: ids([1]), elr: ids([2]), ..Partition::new(ids([1, 2, 3])) };
        let to = |id| WithdrawnReplica { successor: Some(id), ..WithdrawnReplica::default() };
        assert_eq!(withdrawn(&alone, NodeId(1), &to(3), RULES, Succession::AfterHandover), None);
        assert_eq!(withdrawn(&alone, NodeId(3), &to(2), RULES, Succession::AfterHandover), None);
        let next = withdrawn(&alone, NodeId(1), &to(2), RULES, Succession::AfterHandover).unwrap();
        assert_eq!((next.leader, next.isr, next.elr), (Some(NodeId(2)), ids([2]), ids([1])));
    }
}
