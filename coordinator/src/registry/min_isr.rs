//! The `min.insync.replicas` of each topic, on which the coordinators and all leaders must agree.
//!
//! The leader uses this number to decide whether it may commit, and the coordinator uses it to decide which replicas
//! enter the ELR. Suppose that the leader used 2 and the coordinator 3: 1. broker 3 leaves an ISR of three, and enters
//! the ELR; 2. the leader goes on committing with two replicas; 3. both fail; 4. broker 3 is elected without those
//! records.
//!
//! So the number comes only from the cluster's metadata, and a change of it updates the ELRs in the same Raft entry
//! (KIP-966).

use thalweg_model::{ErrorCode, MinIsr, TopicId};
use thalweg_proto::LEVEL_OF_SAFE_DEFAULTS;
use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::{KafkaError, NewTopic, Record};

use super::configs::Changed;
use super::context::Context;
use super::election::Rules;
use super::state::{State, Topic, record_of_partition};
use super::{error, features, handover};

/// The configuration key. It can be set for a topic or for all brokers, but never for a single broker.
pub const MIN_ISR: &str = MinIsr::KEY;

/// The minimum of topics that do not set their own.
pub fn default(state: &State, context: &Context) -> MinIsr {
    let set = state.config(Resource::Broker, "").and_then(|config| config.get(MIN_ISR));
    parsed(set, fallback(state, context))
}

pub fn of_topic(state: &State, context: &Context, topic: TopicId) -> MinIsr {
    let config = state.topic_name(topic).and_then(|name| state.config(Resource::Topic, name));
    parsed(config.and_then(|config| config.get(MIN_ISR)), default(state, context))
}

/// As [`of_topic`], for a topic that is being created.
pub(super) fn of_new_topic(state: &State, context: &Context, topic: &NewTopic) -> MinIsr {
    let own = topic.configs.iter().find(|entry| entry.key == MIN_ISR);
    parsed(own.and_then(|entry| entry.value.as_ref()), default(state, context))
}

/// Refuses a minimum above the number of replicas, as levels below 12 do. From then on it is only capped.
///
/// # Errors
/// `INVALID_CONFIG`, which is the caller's fault.
pub fn check(min_isr: MinIsr, factor: usize) -> Result<(), KafkaError> {
    let min_isr = min_isr.value(factor);
    if usize::try_from(min_isr).is_ok_and(|min_isr| min_isr <= factor) {
        return Ok(());
    }
    let message = format!(
        "min.insync.replicas is {min_isr}, and the topic has {factor} replicas: no write with acks=all could ever succeed; \
         set it to {factor} or less"
    );
    Err(error(ErrorCode::InvalidConfig, message))
}

/// The partition changes that follow from `configs`. If a lower minimum lets a leader commit again, its ELR is cleared,
/// because those replicas are about to miss committed records.
pub(crate) fn config_consequences(state: &State, context: &Context, configs: &[Record]) -> Vec<Record> {
    let changed = Changed::by(state, configs);
    if !changed.concerns(MIN_ISR) {
        return Vec::new();
    }
    partition_changes(state, context, &changed, fallback(state, context), state.topics_affected_by(configs))
}

/// As [`config_consequences`], for the entry that raises the level to 17.
pub(super) fn level_consequences(state: &State, context: &Context, configs: &[Record]) -> Vec<Record> {
    partition_changes(state, context, &Changed::by(state, configs), MinIsr::Unset, state.topics().collect())
}

/// `fallback` holds afterwards where nothing is set.
fn partition_changes(
    state: &State,
    context: &Context,
    changed: &Changed<'_>,
    fallback: MinIsr,
    topics: Vec<(&str, &Topic)>,
) -> Vec<Record> {
    let default = parsed(changed.value(Resource::Broker, "", MIN_ISR), fallback);
    let is_eligible = |id| state.is_eligible(id);
    let mut records = Vec::new();
    for (name, topic) in topics {
        let wanted = parsed(changed.value(Resource::Topic, name, MIN_ISR), default);
        if wanted == of_topic(state, context, topic.id) {
            continue;
        }
        for (index, partition) in state.partitions_of(topic.id) {
            let rules = Rules { min_isr: wanted.of(partition.factor()), is_eligible: &is_eligible };
            let Ok(next) = partition.change_with(&partition.isr, &[], rules, handover::succession(state)) else {
                continue;
            };
            // A lower minimum can be all that a move was waiting for.
            if let Some(successor) = handover::leader_after_move(&next, rules) {
                records.extend(handover::request(state, topic.id, index, &next, successor));
            } else if next != *partition {
                records.push(record_of_partition(topic.id, index, &next));
            }
        }
    }
    records
}

/// The minimum while the metadata has none.
fn fallback(state: &State, context: &Context) -> MinIsr {
    if may_be_unset(state) { MinIsr::Unset } else { MinIsr::Set(context.default_min_isr) }
}

/// Below level 17, the metadata always has a default.
pub(super) fn may_be_unset(state: &State) -> bool {
    state.feature_level(features::VERSION) >= LEVEL_OF_SAFE_DEFAULTS
}

fn parsed(text: Option<&String>, default: MinIsr) -> MinIsr {
    text.and_then(|text| text.parse().ok()).map_or(default, MinIsr::Set)
}
