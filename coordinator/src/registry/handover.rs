//! The coordinators' part of a planned change of leader (REPLICATION H1, H3).
//!
//! A leader has records that its followers still lack. An election at that moment drops those that were acknowledged with
//! `acks=1`, and makes producers send the others again. So a planned change only names a successor in the partition's record. The
//! leader lets its followers catch up, and then asks for the election. A stopping leader needs no such record.

use thalweg_model::{NodeId, PartitionEpoch, TopicId, mutant};
use thalweg_proto::LEVEL_OF_HANDOVER;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{PartitionRecord, Record};

use super::brokers::rules;
use super::context::Context;
use super::election::{Partition, Rules, Succession};
use super::state::{State, topic_id};
use super::{features, marks, slow};

/// Below the level of handovers, a leader may run a release that would never ask for the election.
pub(super) fn succession(state: &State) -> Succession {
    let has_level = state.feature_level(features::VERSION) >= LEVEL_OF_HANDOVER;
    if has_level { Succession::AfterHandover } else { Succession::Immediate }
}

/// The record that stores `partition` and asks its leader for a handover. `None` if that would change nothing.
pub(super) fn request(
    state: &State,
    topic: TopicId,
    index: i32,
    partition: &Partition,
    successor: NodeId,
) -> Option<Record> {
    let stored = state.partition(topic, index)?;
    if stored == partition && stored.successor == Some(successor) {
        return None;
    }

    let record = PartitionRecord {
        successor: Some(successor.0),
        partition_epoch: stored.partition_epoch.0.saturating_add(1),
        ..partition.to_record(&topic.0, index)
    };
    Some(Record { kind: Some(Kind::Partition(record)) })
}

/// Names the successor in each partition record of a command, so that no command can lose a request or miss a move that is ready.
pub(super) fn name_successors(state: &State, context: &Context, records: &mut [Record]) {
    let is_eligible = |id| state.is_eligible(id);
    for record in records {
        let Some(Kind::Partition(record)) = &mut record.kind else { continue };
        let Ok(topic) = topic_id(&record.topic_id) else { continue };
        let requested = state.partition(topic, record.partition).and_then(|stored| stored.successor);
        let may_need_successor = requested.is_some()
            || record.removing.contains(&record.leader)
            || slow::is_excluded(state, NodeId(record.leader));
        if !may_need_successor || record.successor.is_some() || succession(state) == Succession::Immediate {
            continue;
        }

        let partition = Partition::from_record(record);
        let rules = rules(state, context, topic, &partition, &is_eligible);
        let successor = preferred(state, &partition, requested, rules).or_else(|| leader_after_move(&partition, rules));
        record.successor = successor.or_else(|| slow::successor(state, &partition, rules)).map(|id| id.0);
    }
}

/// The next leader, if a move waits only for the handover.
pub(super) fn leader_after_move(partition: &Partition, rules: Rules<'_>) -> Option<NodeId> {
    partition.leader.filter(|leader| partition.removing.contains(leader) && !mutant!("handover-ends-move"))?;
    let mut moved = partition.clone();
    moved.settle(rules, Succession::Immediate);
    moved.leader.filter(|_| !moved.is_moving())
}

/// Elects one of the `candidates` that the leader has named. The leader stays if none may lead, or if the change is no longer
/// wanted. The partition epoch always rises, which tells the leader that its request is decided.
///
/// `isr` is the ISR without the stopping brokers that it can spare.
pub(super) fn elect(
    state: &State,
    partition: &Partition,
    candidates: &[NodeId],
    isr: Vec<NodeId>,
    rules: Rules<'_>,
) -> Partition {
    let is_named = |id| candidates.contains(&id) || partition.leader == Some(id) || mutant!("handover-candidates");
    let is_eligible = |id| is_named(id) && (rules.is_eligible)(id);
    let rules = Rules { min_isr: rules.min_isr, is_eligible: &is_eligible };

    let mut next = partition.clone();
    if candidates.iter().any(|id| is_eligible(*id)) {
        next.set_isr(isr, rules.min_isr);
        next.settle(rules, Succession::Immediate);
        next.leader = preferred(state, &next, partition.successor, rules)
            .or_else(|| slow::successor(state, &next, rules))
            .or(next.leader);
        next.count_changes_since(partition);
    }
    Partition { partition_epoch: PartitionEpoch(partition.partition_epoch.0.saturating_add(1)), ..next }
}

/// The `requested` successor, while a preferred election would still choose it.
fn preferred(state: &State, partition: &Partition, requested: Option<NodeId>, rules: Rules<'_>) -> Option<NodeId> {
    let requested = requested.filter(|id| !marks::is_impaired(state, *id))?;
    partition.prefer(rules)?.leader.filter(|leader| *leader == requested)
}
