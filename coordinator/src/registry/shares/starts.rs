//! A queue starts at 0 in the partitions that are added to its topics, and in a topic that is created while a member subscribes to
//! it. From level 17 the same entry stores that start, so that resets, backups and links have it (REPLICATION Q13).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use thalweg_model::TopicId;
use thalweg_model::collect::CollectTree;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{Record, ShareGroupRecord, ShareKey, SharePartitionRecord};

use super::table::ShareGroup;
use super::{epoch_after, record, starting_at};
use crate::registry::features;
use crate::registry::starts::{is_being_copied, keeps_place};
use crate::registry::state::{State, id_bytes};

/// `state` does not have the `added` partitions yet.
pub(in crate::registry) fn in_new_partitions(
    state: &State,
    name: &str,
    topic: TopicId,
    added: Range<i32>,
) -> Vec<Record> {
    readers(state, name, topic).flat_map(|(id, group)| starts(id, group, topic, added.clone())).collect()
}

/// The queues that get a start in each partition that is added to the topic.
pub(in crate::registry) fn readers<'a>(
    state: &'a State,
    name: &str,
    topic: TopicId,
) -> impl Iterator<Item = (&'a str, &'a ShareGroup)> + use<'a> {
    // In a link's copy, the queues that the link writes have the source's positions until the promotion.
    let (is_stored, is_copy) = (has_level(state), is_being_copied(state, name, topic));
    state.shares.groups_in(topic).filter(move |(id, _)| is_stored && !(is_copy && state.links.holds_group(id)))
}

/// For the topics that a command creates: their ids and partition counts, by name.
pub(in crate::registry) fn in_new_topics(state: &State, topics: &BTreeMap<&str, (TopicId, i32)>) -> Vec<Record> {
    let subscribed =
        topics.iter().flat_map(|(name, topic)| state.shares.subscribers_of(name).map(move |id| (id, *topic)));
    let subscribed: BTreeSet<(&str, (TopicId, i32))> =
        subscribed.filter(|(id, _)| keeps_place(state, id)).collect_tree();
    let mut records = Vec::new();
    for (id, (topic, count)) in subscribed {
        records.extend(state.shares.group(id).into_iter().flat_map(|group| starts(id, group, topic, 0..count)));
    }
    records
}

/// The starts that earlier levels only implied.
pub(in crate::registry) fn of_raise(state: &State) -> Vec<Record> {
    let mut records = Vec::new();
    for (id, group) in state.shares.groups() {
        for topic in group.topics() {
            let is_copy = state.topic_name(topic).is_some_and(|name| is_being_copied(state, name, topic));
            if !(is_copy && state.links.holds_group(id)) {
                let indexes = state.partitions_of(topic).map(|(index, _)| index);
                records.extend(starts(
                    id,
                    group,
                    topic,
                    indexes.filter(|index| !group.partitions.contains_key(&(topic, *index))),
                ));
            }
        }
    }
    records
}

/// Kafka and earlier releases report no position in an added partition that no worker has fetched yet.
pub(in crate::registry) fn of_promotion(state: &State, topic: TopicId) -> Vec<Record> {
    let held = state.shares.groups_in(topic).filter(|(id, _)| has_level(state) && state.links.holds_group(id));
    let unstarted = held.flat_map(|(id, group)| {
        let lacks_state =
            move |index: &i32| group.partitions.get(&(topic, *index)).is_none_or(|one| one.state.is_none());
        starts(id, group, topic, state.partitions_of(topic).map(|(index, _)| index).filter(lacks_state))
    });
    unstarted.collect()
}

/// Members get their new assignments with a new epoch.
fn starts(id: &str, group: &ShareGroup, topic: TopicId, partitions: impl Iterator<Item = i32>) -> Vec<Record> {
    let mut kinds = Vec::from_iter(partitions.map(|partition| {
        let key = Some(ShareKey { group_id: id.to_owned(), topic_id: id_bytes(topic), partition });
        Kind::SharePartition(SharePartitionRecord { key, state: starting_at(0), ..Default::default() })
    }));
    if !kinds.is_empty() && !group.members.is_empty() {
        kinds.push(Kind::ShareGroup(ShareGroupRecord { epoch: epoch_after(group), ..group.record(id) }));
    }
    kinds.into_iter().map(record).collect()
}

fn has_level(state: &State) -> bool {
    state.feature_level(features::VERSION) >= thalweg_proto::LEVEL_OF_STARTS
}
