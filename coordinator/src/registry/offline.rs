//! Takes replicas offline when a log directory fails and its broker keeps running (REPLICATION B3, G2).

use std::collections::BTreeSet;

use thalweg_model::NodeId;
use thalweg_model::collect::CollectTree;
use thalweg_proto::v1::{Record, TakeOffline};

use super::brokers::{changed, rules};
use super::context::Context;
use super::election::without;
use super::outcome::Outcome;
use super::state::{State, topic_id};
use super::{error, handover};

/// Removes the named replicas, or all of the broker's, from the ISR and the ELR, because their logs may be incomplete.
pub(crate) fn take_offline(state: &State, context: &Context, command: &TakeOffline) -> (Outcome, Vec<Record>) {
    let id = NodeId(command.broker_id);
    if state.broker(id).is_none_or(|broker| broker.epoch != command.broker_epoch) {
        let refused = error(thalweg_model::ErrorCode::StaleBrokerEpoch, format!("broker {id} has registered anew"));
        return (Outcome::Refused(refused), Vec::new());
    }

    let mut records = Vec::new();
    let topics = command.topics.iter().filter_map(|named| Some((topic_id(&named.topic_id).ok()?, &named.partitions)));
    let named: BTreeSet<_> =
        topics.flat_map(|(topic, all)| all.iter().map(move |index| (topic, *index))).collect_tree();
    for (topic, index, partition) in state.partitions_on(id) {
        let is_known = !partition.isr.contains(&id) && !partition.elr.contains(&id) && partition.lost.contains(&id);
        if is_known || !(command.all || named.contains(&(topic, index))) {
            continue;
        }
        let is_eligible = |other| other != id && state.is_eligible(other);
        let rules = rules(state, context, topic, partition, &is_eligible);
        let next = partition.change_with(&without(&partition.isr, id), &[id], rules, handover::succession(state));
        records.extend(changed(topic, index, partition, next.ok()));
    }
    (Outcome::Done, records)
}

/// Whether the command would change any partition.
pub(crate) fn has_any(state: &State, context: &Context, command: &TakeOffline) -> bool {
    !take_offline(state, context, command).1.is_empty()
}
