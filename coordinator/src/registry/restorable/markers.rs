//! Keeps the outcome of each transaction that wrote to a restorable topic (REPLICATION U5).
//!
//! Else: 1. a transaction commits, and the topic is deleted before its marker is written; 2. the producer aborts a later
//! transaction, or its id expires; 3. the topic is restored, and its leader aborts the hanging records.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::TopicId;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::restorable_record::Part;
use thalweg_proto::v1::transactional_id_record::Phase;
use thalweg_proto::v1::{
    DeliveredMarker, OffsetRecord, Record, TransactionMarker, TransactionPartition, TransactionalIdRecord, command,
};

use super::table::record;
use crate::registry::context::Context;
use crate::registry::state::{State, id_bytes, topic_id};
use crate::registry::transactions::{is_ending, marker_of};

/// The markers of the transactions that are decided and not complete when these topics are deleted.
pub(super) fn of_deletion(state: &State, topics: &BTreeSet<TopicId>) -> Vec<Record> {
    if topics.is_empty() {
        return Vec::new();
    }
    let all = state.transactions();
    let producers = BTreeSet::from_iter(all.partitions().filter(|(_, key)| topics.contains(&key.0)).map(|(id, _)| id));
    let ending = producers.into_iter().filter_map(|id| all.by_producer(id)).filter(|stored| is_ending(stored));
    ending.flat_map(|stored| markers(state, stored, |topic| topics.contains(&topic))).collect()
}

/// Adds the markers, and the committed offsets, of a transaction that `records` decide while its topics are restorable.
pub(in crate::registry) fn add_consequences(
    state: &State,
    context: &Context,
    kind: &command::Kind,
    records: &mut Vec<Record>,
) {
    if state.restorable.is_empty() || !matches!(kind, command::Kind::Transaction(_)) {
        return;
    }
    let is_restorable = |topic: TopicId| state.restorable.topic(topic).is_some();
    let mut added = Vec::new();
    for kind in records.iter().filter_map(|record| record.kind.as_ref()) {
        let Kind::TransactionalId(decided) = kind else { continue };
        if is_ending(decided) {
            added.extend(markers(state, decided, is_restorable));
        }
        if decided.phase() == Phase::PrepareCommit {
            let mut offsets = BTreeMap::<TopicId, Vec<Kind>>::new();
            for staged in state.transactions().staged().of_producer(marker_of(decided).producer_id) {
                if let Some(topic) = topic_id(&staged.offset.topic_id).ok().filter(|topic| is_restorable(*topic)) {
                    let offset = OffsetRecord { committed_at_ms: context.time.0, ..staged.offset.clone() };
                    offsets.entry(topic).or_default().push(Kind::Offset(offset));
                }
            }
            added.extend(offsets.into_iter().flat_map(|(id, kinds)| state.restorable.additions(id, kinds.into_iter())));
        }
    }
    records.extend(added);
}

pub(super) fn delivered(state: &State, command: &DeliveredMarker) -> Vec<Record> {
    let Ok(topic) = topic_id(&command.topic_id) else { return Vec::new() };
    let stored = state.restorable.marker(topic, command.producer_id);
    let stored = stored.filter(|marker| marker.transaction_number == command.transaction_number);
    Vec::from_iter(stored.map(|marker| record(topic, Part::Marker(marker.clone()), true)))
}

fn markers(state: &State, decided: &TransactionalIdRecord, is_kept: impl Fn(TopicId) -> bool) -> Vec<Record> {
    let marker = marker_of(decided);
    let keys = state.transactions().partitions_of(marker.producer_id);
    let keys = Vec::from_iter(keys.filter(|(topic, _)| is_kept(*topic)));
    let of_topic = |keys: &[(TopicId, i32)]| {
        let partitions = keys.iter().map(|&(id, partition)| TransactionPartition { topic_id: id_bytes(id), partition });
        record(keys[0].0, Part::Marker(TransactionMarker { partitions: partitions.collect(), ..marker }), false)
    };
    keys.chunk_by(|a, b| a.0 == b.0).map(of_topic).collect()
}
