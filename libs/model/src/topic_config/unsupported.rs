//! Topic keys that have no effect, and the values that clusters below level 12 refuse.
//!
//! Tools such as MirrorMaker send all keys of a topic in one request, so one refused key fails them all. A topic therefore accepts
//! every value that Kafka accepts, and a value without effect gives a warning.

use std::collections::BTreeMap;

use super::{TopicConfigError, UNLISTED_KEYS, is_tier_key, key};

/// Whether the key is unknown below level 9, and restricted to a few values below level 12.
pub fn is_fixed(key: &str) -> bool {
    FIXED.iter().any(|(name, _, _)| *name == key)
}

/// Whether Kafka 3 had this topic key and Kafka 4.0 removed it.
pub fn is_removed(key: &str) -> bool {
    matches!(key, "message.downconversion.enable" | "message.format.version" | "message.timestamp.difference.max.ms")
}

/// Whether the key is one of [`UNLISTED_KEYS`].
pub fn is_unlisted(key: &str) -> bool {
    UNLISTED_KEYS.iter().any(|unlisted| unlisted.name == key)
}

/// Why a topic's value has no effect in a cluster without a bucket; `None` if it makes no difference there.
pub fn why_untiered(name: &str, value: &str) -> Option<&'static str> {
    let is_default = key(name).is_some_and(|key| value.trim().eq_ignore_ascii_case(key.default));
    (is_tier_key(name) && !is_default).then_some(
        "the cluster has no bucket (remote.storage.url), so all records stay on the brokers' disks until retention deletes them",
    )
}

/// Why an accepted value has no effect; `None` if it has one. `key` is a topic key or a broker property.
pub fn why_ignored(key: &str, value: &str) -> Option<&'static str> {
    let is_true = value.trim().eq_ignore_ascii_case("true");
    match key {
        "preallocate" | "log.preallocate" if is_true => Some("segment files grow as records are appended"),
        "unclean.leader.election.enable" if is_true => {
            Some("only an operator starts an unclean election, with `thalweg partition elect --unclean`")
        }
        "leader.replication.throttled.replicas" | "follower.replication.throttled.replicas"
            if !value.trim().is_empty() =>
        {
            Some("the throttle rates apply to every replica that is being moved, and to no other")
        }
        "message.downconversion.enable" => None,
        _ => UNLISTED_KEYS.iter().find(|unlisted| unlisted.name == key).map(|unlisted| unlisted.doc),
    }
}

pub(super) fn check_fixed(overrides: &BTreeMap<String, String>) -> Result<(), TopicConfigError> {
    check(FIXED, overrides)
}

/// Refuses the values that clusters below the level of tiered storage refuse.
///
/// # Errors
/// The first such value.
pub fn check_untiered(overrides: &BTreeMap<String, String>) -> Result<(), TopicConfigError> {
    check(UNTIERED, overrides)
}

fn check(
    table: &[(&'static str, &[&str], &str)],
    overrides: &BTreeMap<String, String>,
) -> Result<(), TopicConfigError> {
    for (key, accepted, reason) in table {
        if let Some(value) = overrides.get(*key)
            && !accepted.iter().any(|accepted| value.trim().eq_ignore_ascii_case(accepted))
        {
            let expected = format!("{}, because {reason}", accepted.join(" or "));
            return Err(TopicConfigError::InvalidValue { key, value: value.clone(), expected });
        }
    }
    Ok(())
}

const DEFAULT_LEVEL: &str = "brokers compress at the codec's default level; set the level on the producer instead";
const NO_TIERS: &str = "tiered storage needs level 12: upgrade every node, then run `thalweg cluster upgrade finalize`";

/// Key, accepted values, and the reason for refusing the others. Stored commands are decided with these texts.
const FIXED: &[(&str, &[&str], &str)] = &[
    ("compression.gzip.level", &["-1", "6"], DEFAULT_LEVEL),
    // At this level Kafka uses LZ4's fast compressor, as Thalweg does.
    ("compression.lz4.level", &["9"], DEFAULT_LEVEL),
    ("compression.zstd.level", &["3"], DEFAULT_LEVEL),
    ("errors.deadletterqueue.group.enable", &["false", "true"], "it is a boolean"),
    (
        "max.decompressed.message.bytes",
        &["2147483639"],
        "Thalweg has no limit per record; a whole batch may decompress to 128 MiB",
    ),
];

const UNTIERED: &[(&str, &[&str], &str)] = &[
    ("local.retention.bytes", &["-2"], NO_TIERS),
    ("local.retention.ms", &["-2"], NO_TIERS),
    ("remote.copy.lag.bytes", &["-1"], NO_TIERS),
    ("remote.copy.lag.ms", &["0"], NO_TIERS),
    ("remote.storage.enable", &["false"], NO_TIERS),
];
