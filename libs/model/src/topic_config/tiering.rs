//! The topic keys of tiered storage.

use std::collections::BTreeMap;

use super::{TopicConfigError, Values, parse_bool};

/// Sizes in bytes, durations in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TierConfig {
    pub is_enabled: bool,
    pub is_copy_disabled: bool,
    pub deletes_on_disable: bool,
    /// `-1`: no limit. `-2`: as `retention.bytes`.
    pub local_retention_bytes: i64,
    /// `-1`: no limit. `-2`: as `retention.ms`.
    pub local_retention_ms: i64,
    /// `-1`: as the local retention.
    pub copy_lag_bytes: i64,
    /// `-1`: as the local retention.
    pub copy_lag_ms: i64,
    pub upload_interval_ms: i64,
}

impl Default for TierConfig {
    fn default() -> TierConfig {
        TierConfig::from_overrides(&BTreeMap::new()).expect("the defaults of KEYS are valid")
    }
}

impl TierConfig {
    /// Ignores other keys.
    ///
    /// # Errors
    /// A value that its key does not take.
    pub fn from_overrides(overrides: &BTreeMap<String, String>) -> Result<TierConfig, TopicConfigError> {
        let values = Values { overrides };
        Ok(TierConfig {
            is_enabled: values.read("remote.storage.enable", parse_bool)?,
            is_copy_disabled: values.read("remote.log.copy.disable", parse_bool)?,
            deletes_on_disable: values.read("remote.log.delete.on.disable", parse_bool)?,
            local_retention_bytes: values.at_least("local.retention.bytes", -2)?,
            local_retention_ms: values.at_least("local.retention.ms", -2)?,
            copy_lag_bytes: values.at_least("remote.copy.lag.bytes", -1)?,
            copy_lag_ms: values.at_least("remote.copy.lag.ms", -1)?,
            upload_interval_ms: values.at_least("remote.upload.interval.ms", 100)?,
        })
    }
}

/// Whether `key` is one of [`TierConfig`].
pub fn is_tier_key(key: &str) -> bool {
    (key.starts_with("remote.") || key.starts_with("local.retention.")) && super::key(key).is_some()
}
