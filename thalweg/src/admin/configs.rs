//! Settings of topics, groups and brokers.

use serde_json::{Value, json};
use thalweg_client::admin::{ConfigChange, ConfigEntry};
use thalweg_model::topic_config;

use crate::common::text::without_secret;
use crate::common::values;

/// Splits `key=value` and converts a duration or a size to the key's unit.
pub fn setting(text: &str) -> Result<(String, String), String> {
    let (key, value) = values::split_setting(text)?;
    // Kafka's --add-config needs brackets around a list.
    let value = value.strip_prefix('[').and_then(|list| list.strip_suffix(']')).unwrap_or(value);
    // Kafka's --add-config takes `a=1,b=2`. Here a comma belongs to the value.
    let remedy = if value.contains('=') { "; repeat the flag for each setting" } else { "" };
    let converted = values::config_value(key, value).map_err(|cause| without_secret(cause, value) + remedy)?;
    Ok((key.to_owned(), converted))
}

pub fn config_value(entry: &ConfigEntry) -> Value {
    json!({
        "name": entry.name,
        "value": entry.value,
        "source": entry.source.name(),
        "read_only": entry.is_read_only,
    })
}

/// A warning if the cluster accepts this value without effect.
pub fn ignored_warning(key: &str, value: &str) -> Option<String> {
    topic_config::why_ignored(key, value).map(|reason| format!("warning: {key}={value} has no effect: {reason}"))
}

/// [`ignored_warning`] for each value that the changes add.
pub fn ignored_warnings(changes: &[ConfigChange]) -> impl Iterator<Item = String> {
    changes.iter().filter_map(|change| match change {
        ConfigChange::Set(key, value) | ConfigChange::Append(key, value) => ignored_warning(key, value),
        ConfigChange::Delete(_) | ConfigChange::Subtract(..) => None,
    })
}
