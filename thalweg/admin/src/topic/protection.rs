//! Explains `deletion.protection`. The cluster enforces it.

use thalweg_client::admin::{Admin, ConfigEntry, ConfigResource, ConfigSource};
use thalweg_common::text::{last_argument, shell_word};
use thalweg_model::ErrorCode;
use thalweg_model::topic_config::protection::{self, KEY, POLICY, RETENTION_KEYS};

use crate::failure::Failure;

/// Fails as the cluster would refuse `action` on one of `topics`. Passes those whose configuration the user may not read.
pub async fn check(admin: &Admin, topics: &[&str], action: &str) -> Result<(), Failure> {
    for some in topics.chunks(TOPICS_AT_ONCE) {
        for (topic, entry) in admin.describe_topics_config(some.iter().copied(), KEY).await.unwrap_or_default() {
            if entry.value.as_deref().is_some_and(protection::is_true) {
                let refusal = Failure::failed(protection::refusal(&topic, action));
                return Err(refusal.with_error_code(ErrorCode::PolicyViolation));
            }
        }
    }
    Ok(())
}

/// As [`check`].
pub async fn check_deletion(admin: &Admin, topics: &[&str]) -> Result<(), Failure> {
    check(admin, topics, "its deletion").await
}

/// If `settings` turn the protection on, names the values that an edit of a node's file can still shorten.
pub async fn inherited_note(admin: &Admin, topic: &str, settings: &[(&str, &str)]) -> Option<String> {
    let given = |key: &str| settings.iter().find(|(name, _)| *name == key).map(|(_, value)| *value);
    given(KEY).filter(|value| protection::is_true(value))?;
    let entries = admin.describe_configs(&ConfigResource::Topic(topic.to_owned())).await.ok()?;
    let find = |key: &str| entries.iter().find(|entry| entry.name == key);
    let policy = given(POLICY).or_else(|| find(POLICY)?.value.as_deref())?;

    let keys = RETENTION_KEYS.into_iter().filter_map(|(key, property)| property.and(Some(key)));
    let inherited = keys.filter(|key| protection::applies(key, policy) && given(key).is_none()).filter_map(find);
    let pair = |entry: &ConfigEntry| Some(format!("{}={}", entry.name, entry.value.as_deref()?));
    let pairs = Vec::from_iter(inherited.filter(|entry| entry.source != ConfigSource::Topic).filter_map(pair));
    let flags = Vec::from_iter(pairs.iter().map(|pair| format!("--set {}", shell_word(pair))));
    (!pairs.is_empty()).then(|| {
        format!(
            "{KEY} does not cover the nodes' files, and topic {topic} inherits {}; to keep these values, run \
             `thalweg topic alter {} {}`",
            pairs.join(", "),
            flags.join(" "),
            last_argument(topic)
        )
    })
}

pub(super) const TOPICS_AT_ONCE: usize = 1_000;
