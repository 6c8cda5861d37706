//! Settings that Kafka accepts and that have no effect here. They are accepted with a warning, because one refused key fails a
//! tool's whole request.

use thalweg_model::limits::prefix;
use thalweg_model::topic_config;
use thalweg_proto::v1::config_change::Op;
use thalweg_proto::{LEVEL_OF_SAFE_DEFAULTS, v1};
use tracing::warn;

use crate::api::config_resource::{KIND_BROKER, KIND_GROUP, KIND_TOPIC};
use crate::config::{connections, kafka_keys, properties};
use crate::machine::api::group_config::KEY_BYTES_MAX;
use crate::machine::image::Image;

/// Removes the changes that the coordinators must not see. Returns the first removed key that had a value.
pub(super) fn remove(resource: &mut v1::ConfigResource, level: u32) -> Option<String> {
    let (kind, mut first) = (i8::try_from(resource.kind).ok()?, None);
    resource.changes.retain(|change| {
        let is_removed = match kind {
            // MirrorMaker deletes every key that is at its default in the source cluster, a vendor's keys among them.
            KIND_TOPIC => change.op() == Op::Delete && !is_topic_key(&change.key, level),
            // Only known keys and those that are not needed pass the checks.
            KIND_BROKER => connections::dynamic_property(&change.key).is_none(),
            KIND_GROUP => kafka_keys::is_needless_group_key(&change.key),
            _ => false,
        };
        if is_removed && change.value.is_some() && first.is_none() {
            first = Some(prefix(&change.key, KEY_BYTES_MAX).to_owned());
        }
        !is_removed
    });
    first
}

/// Whether a topic can have the key at this level.
fn is_topic_key(key: &str, level: u32) -> bool {
    match key {
        topic_config::retention_basis::KEY => level >= LEVEL_OF_SAFE_DEFAULTS,
        _ => topic_config::key(key).is_some() || topic_config::is_unlisted(key) || topic_config::is_schema_key(key),
    }
}

/// For the result of [`remove`].
pub(super) fn warn_of_removed(resource: &str, key: &str) {
    warn!(
        resource,
        key,
        reason = "Thalweg does not need this key of Kafka, and does not store it",
        "this setting has no effect"
    );
}

/// Logs a warning if a stored value has no effect.
pub(super) fn warn_of_stored(image: &Image, resource: &str, key: &str, value: &str) {
    properties::warn_if_ignored(resource, key, value);
    if let Some(reason) = why_untiered(image, key, value) {
        warn!(resource, key, reason, "this setting has no effect");
    }
}

/// Why a topic's value has no effect until the cluster has a bucket.
pub(super) fn why_untiered(image: &Image, key: &str, value: &str) -> Option<&'static str> {
    topic_config::why_untiered(key, value).filter(|_| !value.is_empty() && image.bucket_url().is_none())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_kept(kind: i8, key: &str, value: Option<&str>, level: u32) -> bool {
        let op = if value.is_some() { Op::Set } else { Op::Delete };
        let change = v1::ConfigChange { key: key.to_owned(), op: op.into(), value: value.map(str::to_owned) };
        let mut resource = v1::ConfigResource { kind: kind.into(), changes: vec![change], ..Default::default() };
        remove(&mut resource, level);
        !resource.changes.is_empty()
    }

    #[test]
    fn deleting_a_topic_key_is_skipped_below_the_level_that_knows_it() {
        assert_eq!(
            [16, 17].map(|level| is_kept(KIND_TOPIC, topic_config::retention_basis::KEY, None, level)),
            [false, true]
        );
        for key in [
            "local.retention.ms",
            "remote.upload.interval.ms",
            "message.format.version",
            "retention.groups",
            "deletion.protection",
            "confluent.value.schema.validation",
        ] {
            assert!(is_kept(KIND_TOPIC, key, None, 16), "{key}");
        }
        assert!(!is_kept(KIND_TOPIC, "confluent.tier.enable", None, 16));
        assert!(is_kept(KIND_TOPIC, "confluent.tier.enable", Some("true"), 16), "the coordinators refuse it");
    }

    #[test]
    fn keys_that_only_kafka_needs_are_not_stored() {
        for (kind, key, is_stored) in [
            (KIND_BROKER, "num.replica.fetchers", false),
            (KIND_BROKER, "log.retention.ms", true),
            (KIND_GROUP, "share.assignment.interval.ms", false),
            (KIND_GROUP, "share.session.timeout.ms", true),
        ] {
            assert_eq!(is_kept(kind, key, Some("1"), 16), is_stored, "{key}");
        }
    }
}
