//! Kafka's topic keys for features that Thalweg does not have.
//!
//! Tools such as MirrorMaker send all keys of a topic in one request, so one unknown key fails them all. Each key here is known and
//! accepts only the values that describe what Thalweg does, or accepts any value with a warning.

use std::collections::BTreeMap;

use super::TopicConfigError;

/// Whether the key accepts only the values that describe what Thalweg does. Such a key has no broker property.
pub fn is_fixed(key: &str) -> bool {
    FIXED.iter().any(|(name, _, _)| *name == key)
}

/// Whether Kafka 3 had this topic key and Kafka 4.0 removed it. It cannot be set, but deleting it succeeds.
pub fn is_removed(key: &str) -> bool {
    matches!(key, "message.downconversion.enable" | "message.format.version" | "message.timestamp.difference.max.ms")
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
        _ => None,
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

/// Key, accepted values, and the reason for refusing the others.
const FIXED: &[(&str, &[&str], &str)] = &[
    ("compression.gzip.level", &["-1", "6"], DEFAULT_LEVEL),
    // At this level Kafka uses LZ4's fast compressor, as Thalweg does.
    ("compression.lz4.level", &["9"], DEFAULT_LEVEL),
    ("compression.zstd.level", &["3"], DEFAULT_LEVEL),
    // Supported. Listed because it has no broker property and levels below 9 do not know it.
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
