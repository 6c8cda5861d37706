//! What follows from the brokers' free space and file descriptors (REPLICATION G8). Level 8.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::collect::CollectTree;
use thalweg_model::{ErrorCode, NodeId, TopicId};
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{BrokerRecord, BrokerResources, KafkaError, Record, ReportResources};

use super::brokers::{changed, rules};
use super::context::Context;
use super::election::{Partition, Rules, Succession, without};
use super::outcome::Outcome;
use super::state::{State, topic_id};
use super::{error, features, handover};

/// Stores a broker's report. During a shortage its leaderships move to in-sync replicas that have room, and its stalled
/// followers leave the ISR. A partition that has no such replica keeps its leader, which still serves reads.
pub(crate) fn report(state: &State, context: &Context, command: &ReportResources) -> (Outcome, Vec<Record>) {
    let id = NodeId(command.broker_id);
    let Some(stored) = state.broker(id).filter(|broker| broker.epoch == command.broker_epoch) else {
        let refused = error(ErrorCode::StaleBrokerEpoch, format!("broker {id} has registered again"));
        return (Outcome::Refused(refused), Vec::new());
    };
    let mut records = Vec::new();
    let level = state.feature_level(features::VERSION);
    let stores_expiry = level >= thalweg_proto::LEVEL_OF_EXPIRED_CERTIFICATES;
    let resources = command.resources.map(|reported| BrokerResources {
        has_expired_certificate: reported.has_expired_certificate && stores_expiry,
        ..reported
    });
    let access = command.access.filter(|_| level >= thalweg_proto::LEVEL_OF_ACCESS);
    if stored.resources != resources || stored.access != access {
        let broker = BrokerRecord { resources, access, ..stored.clone() };
        records.push(Record { kind: Some(Kind::Broker(broker)) });
    }
    if !command.resources.is_some_and(|resources| resources.has_shortage) {
        return (Outcome::Done, records);
    }
    let named = command.stalled_replicas.iter().filter_map(|named| Some((topic_id(&named.topic_id).ok()?, named)));
    let stalled: BTreeSet<(TopicId, i32)> =
        named.flat_map(|(topic, named)| named.partitions.iter().map(move |index| (topic, *index))).collect_tree();
    let has_room = |other| other != id && state.is_eligible(other) && !has_shortage(state, other);
    for (topic, index, partition) in state.partitions_on(id).filter(|(_, _, partition)| partition.isr.contains(&id)) {
        let rules = rules(state, context, topic, partition, &has_room);
        // A shortage is a failure of this broker alone.
        let succession = if partition.leader == Some(id) { Succession::Immediate } else { handover::succession(state) };
        let next = relieved(partition, id, stalled.contains(&(topic, index)), rules, succession);
        records.extend(changed(topic, index, partition, next));
    }
    (Outcome::Done, records)
}

/// The partition once it does not depend on writes of broker `id`, as far as `min.insync.replicas` allows.
fn relieved(
    partition: &Partition,
    id: NodeId,
    is_stalled: bool,
    rules: Rules<'_>,
    succession: Succession,
) -> Option<Partition> {
    let rest = without(&partition.isr, id);
    if partition.isr.len() < rules.min_isr || !rest.iter().any(|other| (rules.is_eligible)(*other)) {
        return None;
    }
    let leaves = is_stalled && rest.len() >= rules.min_isr;
    partition.change_with(if leaves { &rest } else { &partition.isr }, &[], rules, succession).ok()
}

/// Whether the command may be proposed and would change anything.
pub(crate) fn has_effect(state: &State, context: &Context, command: &ReportResources) -> bool {
    state.feature_level(features::VERSION) >= thalweg_proto::LEVEL_OF_RESOURCES
        && !report(state, context, command).1.is_empty()
}

/// Of space or file descriptors, or of the access to the bucket that other brokers have.
pub(crate) fn has_shortage(state: &State, id: NodeId) -> bool {
    reported(state, id).is_some_and(|resources| resources.has_shortage)
}

/// Such a broker keeps its replicas and leaderships, because open connections still work.
pub(super) fn has_expired_certificate(state: &State, id: NodeId) -> bool {
    reported(state, id).is_some_and(|resources| resources.has_expired_certificate)
}

/// The refusal for the first of `brokers` that has an expired certificate.
pub(super) fn expired_certificate_refusal(state: &State, brokers: impl IntoIterator<Item = NodeId>) -> Option<String> {
    let id = brokers.into_iter().find(|id| has_expired_certificate(state, *id))?;
    Some(format!("broker {id} has an expired certificate and is given no replicas; renew it"))
}

fn reported(state: &State, id: NodeId) -> Option<BrokerResources> {
    state.broker(id)?.resources
}

/// How many replicas each broker hosts, including those that the present command adds.
pub(super) struct ReplicaCounts(BTreeMap<NodeId, u64>);

impl ReplicaCounts {
    pub(super) fn of(state: &State) -> ReplicaCounts {
        ReplicaCounts(state.brokers().map(|(id, _)| (id, state.replica_count(id) as u64)).collect())
    }

    /// Counts the replicas of new partitions.
    ///
    /// # Errors
    /// A broker has too few file descriptors for its part; nothing is counted.
    pub(super) fn add(&mut self, state: &State, partitions: &[Vec<NodeId>]) -> Result<(), KafkaError> {
        let added = count(partitions.iter().flatten());
        for (id, added) in &added {
            let Some(BrokerResources { open_files_limit, replica_count_max, .. }) = reported(state, *id) else {
                continue;
            };
            let hosted = self.0.get(id).copied().unwrap_or(0);
            if hosted + added > replica_count_max {
                let message = format!(
                    "broker {id} cannot host {added} more replicas: it has {hosted}, and its limit of {open_files_limit} open \
                     files allows {replica_count_max}; use fewer partitions, add brokers, or raise the limit (ulimit -n, \
                     LimitNOFILE)"
                );
                return Err(error(ErrorCode::InvalidPartitions, message));
            }
        }
        for (id, added) in added {
            *self.0.entry(id).or_default() += added;
        }
        Ok(())
    }
}

fn count<'a>(replicas: impl Iterator<Item = &'a NodeId>) -> BTreeMap<NodeId, u64> {
    let mut counts = BTreeMap::new();
    replicas.for_each(|id| *counts.entry(*id).or_default() += 1);
    counts
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Leader and ISR after broker 1, the leader of three replicas, reports a shortage.
    fn after(with_room: &[i32], min_isr: usize, is_stalled: bool) -> Option<(i32, Vec<i32>)> {
        let partition = Partition::new([1, 2, 3].map(NodeId).to_vec());
        let rules = Rules { min_isr, is_eligible: &|id| with_room.contains(&id.0) };
        let next = relieved(&partition, NodeId(1), is_stalled, rules, Succession::Immediate)?;
        assert!(next.lost.is_empty(), "a shortage puts no replica in doubt");
        Some((next.leader.unwrap().0, next.isr.iter().map(|id| id.0).collect()))
    }

    #[test]
    fn leadership_moves_only_to_a_replica_with_room() {
        assert_eq!(after(&[3], 2, false), Some((3, vec![1, 2, 3])));
        assert_eq!(after(&[], 2, true), None);
    }

    #[test]
    fn a_stalled_replica_leaves_the_isr_only_if_the_rest_suffices() {
        assert_eq!(after(&[2, 3], 2, true), Some((2, vec![2, 3])));
        assert_eq!(after(&[2, 3], 3, true), Some((2, vec![1, 2, 3])));
    }
}
