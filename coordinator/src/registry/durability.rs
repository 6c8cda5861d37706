//! The `durability` of each topic, on which the coordinators and all brokers must agree.
//!
//! After a power loss, a replica of a `flushed` topic stays in the ELR, because it had synced every committed record. A
//! replica of a `replicated` topic may not have, and leaves it. Suppose that a broker took a topic for `replicated` and
//! the coordinators for `flushed`: 1. the broker counts a record without syncing it; 2. it loses power; 3. it is
//! elected without the record. So the default comes only from the cluster's metadata, and a broker ignores the one in
//! its own file (REPLICATION B3).
//!
//! A topic that changes to `flushed` still has records that were counted before they were synced. So the coordinators
//! treat it as `replicated` on each broker until that broker has applied the change, synced those records and reported
//! it.

use thalweg_model::{Durability, NodeId, TopicId, mutant};
use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{BrokerRecord, MarkSynced, Record};

use super::configs::Changed;
use super::context::Context;
use super::outcome::Outcome;
use super::state::{State, Topic};
use super::{configs, features};

/// The key of the default. It can be set for all brokers, but never for a single one.
pub const DURABILITY: &str = "log.durability";

/// A topic's own setting, or else the cluster's default.
pub fn of_topic(state: &State, topic: TopicId) -> Durability {
    let own = state.topic_name(topic).and_then(|name| configs::of_topic(state, name)?.get(OF_TOPIC));
    if state.feature_level(features::VERSION) < thalweg_proto::LEVEL_OF_ONE_DURABILITY {
        let is_replicated = own.is_some_and(|text| *text == Durability::Replicated.to_string());
        return if is_replicated { Durability::Replicated } else { Durability::Flushed };
    }
    parsed(own, state.config(Resource::Broker, "").and_then(|config| config.get(DURABILITY)))
}

/// Whether the broker's current incarnation may have counted records of the topic that it has not synced.
pub fn counts_unsynced(state: &State, topic: TopicId, broker: NodeId) -> bool {
    let flushed_index =
        state.topic_name(topic).and_then(|name| state.topic(name)).map_or(0, |topic| topic.flushed_index);
    let synced_index = state.broker(broker).map_or(0, |stored| stored.synced_index);
    let is_change_pending = flushed_index > synced_index && !mutant!("synced-since-change");
    is_change_pending || of_topic(state, topic) == Durability::Replicated
}

/// Notes the topics that become `flushed` once these configurations are set.
pub(crate) fn config_consequences(state: &State, context: &Context, configs: &[Record]) -> Vec<Record> {
    let changed = Changed::by(state, configs);
    let is_remembered = state.feature_level(features::VERSION) >= thalweg_proto::LEVEL_OF_SYNCED_CHANGES;
    if !is_remembered || !(changed.concerns(OF_TOPIC) || changed.concerns(DURABILITY)) {
        return Vec::new();
    }

    let common = changed.value(Resource::Broker, "", DURABILITY);
    let becomes_flushed = |name: &str, topic: &Topic| {
        of_topic(state, topic.id) == Durability::Replicated
            && parsed(changed.value(Resource::Topic, name, OF_TOPIC), common) == Durability::Flushed
    };
    let topics = state.topics_affected_by(configs).into_iter().filter(|(name, topic)| becomes_flushed(name, topic));
    let noted = topics.map(|(name, topic)| Topic { flushed_index: context.index, ..topic.clone() }.to_record(name));
    noted.map(|record| Record { kind: Some(Kind::Topic(record)) }).collect()
}

/// Whether a broker's report that it has synced up to the metadata `index` covers a topic's change to `flushed`. Other
/// reports need no Raft entry.
pub fn is_awaited(state: &State, broker: &BrokerRecord, index: u64) -> bool {
    state.next_flushed_index(broker.synced_index).is_some_and(|flushed_index| flushed_index <= index)
}

/// Records a broker's report of a sync. A report under another broker epoch has no effect.
pub(crate) fn mark_broker_synced(state: &State, command: &MarkSynced) -> (Outcome, Vec<Record>) {
    let is_news = |stored: &&BrokerRecord| stored.epoch == command.broker_epoch && stored.synced_index < command.index;
    let marked = state
        .broker(NodeId(command.broker_id))
        .filter(is_news)
        .map(|stored| BrokerRecord { synced_index: command.index, ..stored.clone() });
    (Outcome::Done, marked.map(|broker| Record { kind: Some(Kind::Broker(broker)) }).into_iter().collect())
}

fn parsed(own: Option<&String>, common: Option<&String>) -> Durability {
    own.or(common).and_then(|text| text.parse().ok()).unwrap_or_default()
}

/// The key on topics.
const OF_TOPIC: &str = "durability";
