//! The topic key that refuses the deletion of records, and which values of other keys keep fewer of them.

use std::collections::BTreeMap;

use super::{RetentionBasis, edited_list, retention_basis, retention_groups};

pub const KEY: &str = "deletion.protection";

/// The topic keys that decide how long records stay, each with the broker property that holds its default.
///
/// Keys such as `segment.ms` and `max.compaction.lag.ms` only schedule the removal of what these have released.
pub const RETENTION_KEYS: [(&str, Option<&str>); 7] = [
    POLICY_NAMES,
    ("delete.retention.ms", Some("log.cleaner.delete.retention.ms")),
    ("min.compaction.lag.ms", Some("log.cleaner.min.compaction.lag.ms")),
    (retention_basis::KEY, None),
    ("retention.bytes", Some("log.retention.bytes")),
    (retention_groups::KEY, None),
    ("retention.ms", Some("log.retention.ms")),
];
pub const POLICY: &str = "cleanup.policy";
pub const POLICY_NAMES: (&str, Option<&str>) = (POLICY, Some("log.cleanup.policy"));

pub fn is_on(overrides: &BTreeMap<String, String>) -> bool {
    overrides.get(KEY).is_some_and(|value| is_true(value))
}

pub fn is_true(value: &str) -> bool {
    value.trim().eq_ignore_ascii_case("true")
}

/// Whether the value `after` releases records that `before` keeps. False for a key outside [`RETENTION_KEYS`].
pub fn keeps_less(key: &str, before: &str, after: &str) -> bool {
    let limit = |text: &str| text.trim().parse().ok().map(|limit: i64| if limit < 0 { i64::MAX } else { limit });
    let has_more = |list: &str, other: &str| !edited_list(list, other, false).is_empty();
    match key {
        POLICY => has_more(after, before),
        retention_basis::KEY => {
            [before, after].map(RetentionBasis::parse) == [Ok(RetentionBasis::Arrival), Ok(RetentionBasis::Timestamp)]
        }
        retention_groups::KEY => has_more(before, after),
        _ => RETENTION_KEYS.iter().any(|(name, _)| *name == key) && limit(after) < limit(before),
    }
}

/// Whether one of [`RETENTION_KEYS`] has an effect under this cleanup policy.
pub fn applies(key: &str, policy: &str) -> bool {
    match key {
        POLICY | retention_basis::KEY => true,
        "delete.retention.ms" | "min.compaction.lag.ms" => policy.contains("compact"),
        _ => policy.contains("delete"),
    }
}

/// The message that refuses `action`, such as "its deletion".
pub fn refusal(topic: &str, action: &str) -> String {
    let arguments =
        if topic.starts_with('-') { format!("--unset {KEY} -- {topic}") } else { format!("{topic} --unset {KEY}") };
    format!(
        "topic '{topic}' has {KEY}=true, which refuses {action}; to allow it, first run `thalweg topic alter {arguments}`"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lower_limit_a_dropped_group_or_an_added_policy_keeps_less() {
        for (key, more, less) in [
            ("retention.ms", "-1", "1000"),
            ("retention.ms", "10", " 9"),
            ("retention.bytes", "-5", "0"),
            ("min.compaction.lag.ms", "1", "0"),
            ("retention.basis", "arrival", " timestamp"),
            ("retention.groups", "a, b", "b"),
            ("cleanup.policy", "compact", "delete, compact"),
            ("cleanup.policy", "", "delete"),
        ] {
            let found = [(more, less), (less, more), (less, less)].map(|(from, to)| keeps_less(key, from, to));
            assert_eq!(found, [true, false, false], "{key}={less}");
        }
        assert!(!keeps_less("segment.ms", "10", "1"));
    }
}
