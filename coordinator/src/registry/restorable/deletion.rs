//! Deletes topics, and keeps what their undeletion needs.

use std::collections::BTreeSet;

use prost::Message;
use thalweg_model::{NodeId, TopicId};
use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::restorable_record::Part;
use thalweg_proto::v1::{
    AcceptedLossRecord, BucketHead, ConfigRecord, DeleteTopics, DeletedTopic, FormerHolder, Record, RestorableTopic,
    TopicRef,
};

use super::displacement::displaced;
use super::table::record;
use super::{end, grace, markers, positions};
use crate::registry::context::Context;
use crate::registry::protection::{self, Protection};
use crate::registry::state::{State, Topic, id_bytes, topic_id};
use crate::registry::tiering::removals;
use crate::registry::{configs, deleted_topics, durability, topics};

pub(in crate::registry) fn delete(
    state: &State,
    context: &Context,
    command: &DeleteTopics,
    protection: Protection,
) -> (Vec<DeletedTopic>, Vec<Record>) {
    let (results, mut records) = topics::delete_topics(state, &command.topics, protection);
    let deleted = results.iter().filter(|one| one.error.as_ref().is_some_and(|error| error.code == 0));
    let deleted = Vec::from_iter(deleted.filter_map(|one| Some((one.name.as_str(), state.topic(&one.name)?))));

    let empty = BTreeSet::from_iter(command.empty_topic_ids.iter().filter_map(|id| topic_id(id).ok()));
    let mut entries = Vec::new();
    for (name, topic) in deleted.iter().filter(|_| grace(state) > 0) {
        let parts = state.restorable.additions(topic.id, kept_records(state, name, topic));
        let entry = RestorableTopic {
            deleter: command.deleter.clone(),
            is_empty: empty.contains(&topic.id),
            kept_bytes: parts.iter().map(|part| part.encoded_len() as u64).sum(),
            ..summary(state, context, name, topic)
        };
        entries.push((topic.id, entry, parts));
    }

    let displaced = displaced(state.restorable.topics().chain(entries.iter().map(|(id, entry, _)| (*id, entry))));
    entries.retain(|(id, ..)| !displaced.contains(id));
    let kept = BTreeSet::from_iter(entries.iter().map(|(id, ..)| *id));
    for (id, entry, parts) in entries {
        records.push(record(id, Part::Topic(Box::new(entry)), false));
        records.extend(parts);
    }
    records.extend(markers::of_deletion(state, &kept));

    for (name, topic) in deleted.iter().filter(|(_, topic)| !kept.contains(&topic.id)) {
        records.extend(state.restorable.marker_removals(topic.id));
        if removals::may_have_objects(state, name, topic.id) {
            records.extend(removals::request(state, context.index, name, topic.id));
        }
    }
    let ended = Vec::from_iter(displaced.iter().filter_map(|id| Some((*id, state.restorable.topic(*id)?))));
    records.extend(ended.iter().flat_map(|(id, topic)| end(state, context, *id, topic)));
    (results, deleted_topics::remember(state, context.index, records, &ended))
}

/// Keeps the topics that a backup has and that were deleted since, because the brokers may still keep their logs. Their grace
/// begins again. No records if deletions are final.
pub(in crate::registry) fn of_recovery(state: &State, context: &Context, names: &[String]) -> Vec<Record> {
    if names.is_empty() || grace(state) == 0 {
        return Vec::new();
    }
    let topics = names.iter().map(|name| TopicRef { name: name.clone(), ..TopicRef::default() }).collect();
    delete(state, context, &DeleteTopics { topics, ..DeleteTopics::default() }, Protection::Waived).1
}

fn summary(state: &State, context: &Context, name: &str, topic: &Topic) -> RestorableTopic {
    let partitions = || state.partitions_of(topic.id).map(|(_, partition)| partition);
    let brokers: BTreeSet<NodeId> = partitions().flat_map(|partition| partition.replicas.iter().copied()).collect();
    let holders = brokers.iter().filter_map(|id| state.broker(*id)).map(|broker| FormerHolder {
        broker_id: broker.id,
        served_epoch: broker.served_epoch,
        boot_id: broker.boot_id.clone(),
    });
    let heads = state.tiering.heads_of(topic.id);
    RestorableTopic {
        name: name.to_owned(),
        index: context.index,
        deleted_at_ms: context.time.0,
        retention_ms: protection::retention_ms(state, name),
        lifetime_ms: context.time.0.saturating_sub(topic.created_at_ms),
        partition_count: partitions().count() as u32,
        replication_factor: partitions().map(|partition| partition.target().len() as u32).max().unwrap_or(0),
        holders: holders.collect(),
        is_flushed: !brokers.iter().any(|broker| durability::counts_unsynced(state, topic.id, *broker)),
        has_objects: removals::may_have_objects(state, name, topic.id),
        bucket_bytes: heads.map(|head| head.uploaded_bytes.saturating_sub(head.trimmed_bytes)).sum(),
        ..RestorableTopic::default()
    }
}

/// Everything that the deletion removes.
fn kept_records<'a>(state: &'a State, name: &'a str, topic: &Topic) -> impl Iterator<Item = Kind> + use<'a> {
    let id: TopicId = topic.id;
    let configs = configs::of_topic(state, name).into_iter().flatten().map(move |(key, value)| {
        let (name, key, value) = (name.to_owned(), key.clone(), Some(value.clone()));
        Kind::Config(ConfigRecord { resource: Resource::Topic.into(), name, key, value })
    });
    let partitions = state.partitions_of(id).flat_map(move |(partition, stored)| {
        let loss = (state.loss_epoch(id, partition)).map(|leader_epoch| AcceptedLossRecord {
            topic_id: id_bytes(id),
            partition,
            leader_epoch,
        });
        [Kind::Partition(stored.to_record(&id.0, partition))].into_iter().chain(loss.map(Kind::AcceptedLoss))
    });
    let heads = state.tiering.heads_of(id).map(move |head| BucketHead { topic_id: id_bytes(id), ..head.clone() });
    [Kind::Topic(topic.to_record(name))]
        .into_iter()
        .chain(configs)
        .chain(partitions)
        .chain(heads.map(Kind::BucketHead))
        .chain(state.links.partitions_of(id).cloned().map(Kind::LinkedPartition))
        .chain(positions::kept(state, name, id))
}
