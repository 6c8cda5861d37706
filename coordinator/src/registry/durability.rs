//! The `durability` of each topic, on which the coordinators and all brokers must agree.
//!
//! A replica that may have lost what was not flushed stays eligible where topics are `flushed`, and not where they are
//! `replicated`. Did a broker take a topic for `replicated` that the coordinators take for `flushed`, one loss of power could
//! take acknowledged records with it. So the default is a matter of the registries alone; from a broker's own file it is not
//! heeded (REPLICATION B3).
//!
//! A topic that becomes `flushed` has records that brokers let count before they were synced. For each broker it stays as good as
//! `replicated` until that has heard of the change, has synced all that it had then, and has said so.

use thalweg_model::{Durability, NodeId, TopicId, mutant};
use thalweg_proto::metadata::Record;
use thalweg_proto::metadata::record::Kind;
use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::{BrokerRecord, MarkSynced};

pub use super::compat::durability::{consequences, mark_synced};
use super::configs::Changed;
use super::context::Context;
use super::outcome::Outcome;
use super::state::{State, Topic};
use super::{configs, features};

/// Its key on all brokers; never on one broker.
pub const DURABILITY: &str = "log.durability";

/// Of a topic's records: its own, or else that of all topics.
pub fn of_topic(state: &State, topic: TopicId) -> Durability {
    let own = state.topic_name(topic).and_then(|name| configs::of_topic(state, name)?.get(OF_TOPIC));
    if state.feature_level(features::VERSION) < features::LEVEL_OF_ONE_DURABILITY {
        let is_replicated = own.is_some_and(|text| *text == Durability::Replicated.to_string());
        return if is_replicated { Durability::Replicated } else { Durability::Flushed };
    }
    parsed(own, state.config(Resource::Broker, "").and_then(|config| config.get(DURABILITY)))
}

/// Whether the present life of a broker may have let records of a topic count that a loss of power takes.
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
    let is_remembered = state.feature_level(features::VERSION) >= features::LEVEL_OF_SYNCED_CHANGES;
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

/// Whether it matters that a broker has synced everything up to `index`. Else a heartbeat that says so costs no entry.
pub fn is_awaited(state: &State, broker: &BrokerRecord, index: u64) -> bool {
    state.next_flushed_index(broker.synced_index).is_some_and(|flushed_index| flushed_index <= index)
}

/// Takes a broker's word for what it has synced; without effect on other lives.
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

/// Its key on topics.
const OF_TOPIC: &str = "durability";
