//! Which configuration values a topic accepts at the cluster's level.

use std::collections::BTreeMap;

use thalweg_model::{ErrorCode, TopicConfig, TopicConfigError, TopicId, topic_config};
use thalweg_proto::v1::KafkaError;

use super::state::State;
use super::{error, features, tiering};

/// Checks all overrides of a topic as they are `after` a change. For a new topic, `topic` is `None` and `before` is empty.
pub(super) fn check(
    state: &State,
    topic: Option<TopicId>,
    before: &BTreeMap<String, String>,
    after: &BTreeMap<String, String>,
) -> Result<TopicConfig, KafkaError> {
    let config = read(state, after).map_err(|cause| error(ErrorCode::InvalidConfig, cause.to_string()))?;
    super::retention_groups::check(state, after, &config)?;
    let takes_dead_letters = after.get(DEAD_LETTERS).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
    if takes_dead_letters && state.feature_level(features::VERSION) < thalweg_proto::LEVEL_OF_ASSIGNMENT {
        return Err(not_finalized(DEAD_LETTERS, thalweg_proto::LEVEL_OF_ASSIGNMENT));
    }
    let is_late = |key: &&String| {
        topic_config::is_schema_key(key)
            || [topic_config::protection::KEY, topic_config::retention_basis::KEY].contains(&key.as_str())
    };
    after.keys().filter(is_late).try_for_each(|key| check_key(state, key))?;
    if tiering::is_available(state) {
        tiering::settings::check_topic(state, topic, before, after)?;
    } else {
        topic_config::check_untiered(after).map_err(|cause| error(ErrorCode::InvalidConfig, cause.to_string()))?;
        after.keys().try_for_each(|key| check_key(state, key))?;
    }
    if state.feature_level(features::VERSION) < thalweg_proto::LEVEL_OF_COMPACTION {
        if !config.cleanup_policy.delete && !config.cleanup_policy.compact {
            return Err(not_finalized("an empty cleanup.policy", thalweg_proto::LEVEL_OF_COMPACTION));
        }
        return Ok(config);
    }
    // A conflict that an earlier level stored does not block changes of other keys.
    let is_changed = [MIN_LAG, MAX_LAG].iter().any(|key| before.get(*key) != after.get(*key));
    let (min, max) = (config.min_compaction_lag_ms, config.max_compaction_lag_ms);
    if is_changed && min > max {
        return Err(error(ErrorCode::InvalidConfig, format!("{MIN_LAG} ({min}) must not exceed {MAX_LAG} ({max})")));
    }
    Ok(config)
}

/// Whether topics accept everything that Kafka accepts.
pub(super) fn are_kafkas(state: &State) -> bool {
    state.feature_level(features::VERSION) >= thalweg_proto::LEVEL_OF_KAFKA_VALUES
}

pub(super) fn read(state: &State, overrides: &BTreeMap<String, String>) -> Result<TopicConfig, TopicConfigError> {
    if are_kafkas(state) {
        TopicConfig::from_overrides(overrides)
    } else {
        TopicConfig::from_overrides_strictly(overrides)
    }
}

/// Refuses a key that older coordinators do not know, while they may still apply the same entry.
pub(super) fn check_key(state: &State, key: &str) -> Result<(), KafkaError> {
    let level = match key {
        topic_config::retention_groups::KEY => thalweg_proto::LEVEL_OF_RETENTION_GROUPS,
        topic_config::protection::KEY => thalweg_proto::LEVEL_OF_PROTECTION,
        topic_config::retention_basis::KEY => thalweg_proto::LEVEL_OF_SAFE_DEFAULTS,
        "remote.upload.interval.ms" => thalweg_proto::LEVEL_OF_TIERING,
        _ if topic_config::is_schema_key(key) => thalweg_proto::LEVEL_OF_SCHEMA_VALIDATION,
        _ if topic_config::is_fixed(key) || topic_config::is_tier_key(key) => thalweg_proto::LEVEL_OF_COMPACTION,
        _ => 0,
    };
    if state.feature_level(features::VERSION) < level {
        return Err(not_finalized(key, level));
    }
    Ok(())
}

pub(super) fn not_finalized(subject: &str, level: u32) -> KafkaError {
    let message = format!(
        "{subject} needs level {level} of thalweg.version: upgrade every node, then run `thalweg cluster upgrade finalize`"
    );
    error(ErrorCode::InvalidConfig, message)
}
const DEAD_LETTERS: &str = "errors.deadletterqueue.group.enable";
const MIN_LAG: &str = "min.compaction.lag.ms";
const MAX_LAG: &str = "max.compaction.lag.ms";
