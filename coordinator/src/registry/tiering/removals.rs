//! The deleted topics whose objects a broker has yet to delete (REPLICATION S8).
//!
//! Unlike the ids of deleted topics, these records never make room for newer ones: their objects would stay for ever.

use std::collections::BTreeSet;

use thalweg_model::TopicId;
use thalweg_model::collect::CollectTree;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{BucketTopicRecord, EmptiedTopics, Record};

use super::settings::{self, TopicSettings};
use super::{is_available, record};
use crate::registry::outcome::Outcome;
use crate::registry::state::{State, id_bytes, topic_id};

/// A tiered topic without heads counts too: an upload may be under way.
pub(crate) fn may_have_objects(state: &State, name: &str, id: TopicId) -> bool {
    settings::url(state).is_some() && (state.tiering.has_heads(id) || TopicSettings::of(state, name).is_enabled())
}

/// The record after which a broker deletes the topic's objects. `index` is that of its entry.
pub(crate) fn request(state: &State, index: u64, name: &str, id: TopicId) -> Option<Record> {
    // The objects of a read-only cluster belong to another one.
    let is_own = is_available(state) && settings::url(state).is_some() && !state.tiering.bucket.is_read_only;
    let (topic_id, name) = (id_bytes(id), name.to_owned());
    is_own.then(|| record(Kind::BucketTopic(BucketTopicRecord { topic_id, name, index, removed: false })))
}

/// Unknown ids are skipped, so a repeat succeeds.
pub(crate) fn forget(state: &State, emptied: &EmptiedTopics) -> (Outcome, Vec<Record>) {
    let ids: BTreeSet<TopicId> = emptied.topic_ids.iter().filter_map(|id| topic_id(id).ok()).collect_tree();
    (Outcome::Done, ids.into_iter().filter_map(|id| cancel(state, id)).collect())
}

/// The record after which no broker deletes the topic's objects; `None` if none would.
pub(crate) fn cancel(state: &State, id: TopicId) -> Option<Record> {
    state.tiering.deleted_topic(id)?;
    let removal = BucketTopicRecord { topic_id: id_bytes(id), removed: true, ..BucketTopicRecord::default() };
    Some(record(Kind::BucketTopic(removal)))
}
