//! The rules for the bucket's URL, for the topic keys of tiered storage, and for their cluster-wide defaults.

use std::collections::BTreeMap;

use thalweg_model::topic_config::{TierConfig, is_tier_key};
use thalweg_model::{ErrorCode, TopicId};
use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{KafkaError, Record};
use thalweg_proto::{BUCKET_URL_KEY, LEVEL_OF_TIERING};

use super::is_available;
use super::table::holds_records;
use crate::registry::state::State;
use crate::registry::{configs, error, topic_values};

type Values = BTreeMap<String, String>;
type Checked = Result<(), KafkaError>;

/// A topic's overrides over the cluster-wide defaults. The coordinators do not know the defaults in brokers' files.
#[derive(Clone, Copy)]
pub(super) struct TopicSettings<'a> {
    own: Option<&'a Values>,
    common: Option<&'a Values>,
}

impl<'a> TopicSettings<'a> {
    pub(super) fn of(state: &'a State, topic: &str) -> TopicSettings<'a> {
        TopicSettings { own: configs::of_topic(state, topic), common: state.config(Resource::Broker, "") }
    }

    fn with(state: &'a State, own: &'a Values) -> TopicSettings<'a> {
        TopicSettings { own: Some(own), common: state.config(Resource::Broker, "") }
    }

    pub(super) fn is_enabled(self) -> bool {
        is_true(self.value(ENABLE))
    }

    /// Whether tiering is off, and the topic asks for its objects to be deleted.
    pub(super) fn deletes_objects(self) -> bool {
        !self.is_enabled() && is_true(self.own(DELETE_ON_DISABLE))
    }

    pub(super) fn is_compacted(self) -> bool {
        self.value(POLICY).is_some_and(compacts)
    }

    /// `None` if the topic leaves its policy to the brokers.
    pub(super) fn own_compaction(self) -> Option<bool> {
        self.own(POLICY).map(compacts)
    }

    fn own(self, key: &str) -> Option<&'a str> {
        self.own?.get(key).map(|value| value.trim())
    }

    fn value(self, key: &str) -> Option<&'a str> {
        self.own(key).or_else(|| self.common?.get(&format!("{DEFAULT_PREFIX}{key}")).map(|value| value.trim()))
    }
}

pub(super) fn url(state: &State) -> Option<&str> {
    url_in(state.config(Resource::Broker, "")?)
}

/// Checks a change of a topic's overrides, each of which is valid by itself. `topic` is `None` for a new topic.
///
/// A rule applies only if the change concerns it, so that a default that changed since does not block other keys.
pub(crate) fn check_topic(state: &State, topic: Option<TopicId>, before: &Values, after: &Values) -> Checked {
    let (old, new) = (TopicSettings::with(state, before), TopicSettings::with(state, after));
    let is_changed = |key: &str| before.get(key) != after.get(key);
    // The keys take effect when the cluster gets a bucket. Until then brokers keep all records, and warn.
    if url(state).is_none() {
        return Ok(());
    }
    for (local_key, total_key) in [("local.retention.ms", "retention.ms"), ("local.retention.bytes", "retention.bytes")]
    {
        if new.is_enabled() && [ENABLE, local_key, total_key].into_iter().any(is_changed) {
            check_retention(new, local_key, total_key)?;
        }
    }
    let Some(topic) = topic else { return Ok(()) };
    if old.is_enabled() && !new.is_enabled() && !new.deletes_objects() {
        return Err(invalid(format!(
            "switching {ENABLE} off deletes the topic's records in the bucket: confirm it with {DELETE_ON_DISABLE}=true, or \
             keep them and stop uploading with remote.log.copy.disable=true"
        )));
    }
    let is_compacted = new.is_compacted();
    let mut heads = state.tiering.heads_of(topic);
    if is_changed(POLICY) && heads.any(|head| holds_records(head) && head.is_backup != is_compacted) {
        let verb = if is_compacted { "added to" } else { "removed from" };
        return Err(invalid(format!(
            "compact cannot be {verb} {POLICY} while the bucket holds records of the topic: copy them to a new topic, or first \
             delete those in the bucket with {ENABLE}=false and {DELETE_ON_DISABLE}=true"
        )));
    }
    Ok(())
}

/// Checks a change of the properties of one broker, or of all brokers if `name` is empty.
pub(crate) fn check_brokers(state: &State, name: &str, before: &Values, after: &Values) -> Checked {
    for (property, value) in after.iter().filter(|(key, value)| is_property(key) && before.get(*key) != Some(value)) {
        if !name.is_empty() {
            return Err(invalid(format!("{property} is set for the whole cluster, not for one broker")));
        }
        if let Some(key) = property.strip_prefix(DEFAULT_PREFIX) {
            let one = Values::from([(key.to_owned(), value.clone())]);
            TierConfig::from_overrides(&one).map_err(|cause| invalid(cause.to_string()))?;
        }
    }
    if !name.is_empty() {
        return Ok(());
    }
    if url_in(after).is_some() {
        return check_nothing_deleted(state, before, after);
    }
    if url_in(before).is_some() {
        check_unused(state)?;
    }
    let default = format!("{DEFAULT_PREFIX}{ENABLE}");
    let is_changed = url_in(before).is_some() || before.get(&default) != after.get(&default);
    if is_changed && is_true(after.get(&default).map(|value| value.trim())) {
        return Err(needs_bucket(&default));
    }
    Ok(())
}

/// For the leader, before Raft: coordinators of earlier levels store any property, so applying an entry must not refuse these.
pub(crate) fn check_level(state: &State, configs: &[Record]) -> Checked {
    for record in configs.iter().filter(|_| !is_available(state)) {
        if let Some(Kind::Config(config)) = &record.kind
            && config.resource() == Resource::Broker
            && config.value.is_some()
            && is_property(&config.key)
        {
            return Err(topic_values::not_finalized(&config.key, LEVEL_OF_TIERING));
        }
    }
    Ok(())
}

/// A local limit that a topic only inherits is no conflict: the total limit applies first.
fn check_retention(settings: TopicSettings<'_>, local_key: &str, total_key: &str) -> Checked {
    let number = |text: Option<&str>| text?.parse::<i64>().ok();
    match (number(settings.own(local_key)), number(settings.value(total_key))) {
        (Some(local), Some(total)) if total >= 0 && (local == -1 || local > total) => Err(invalid(format!(
            "{local_key} ({local}) must not exceed {total_key} ({total}), which covers both the disks and the bucket"
        ))),
        _ => Ok(()),
    }
}

/// A topic's confirmation may be left from an earlier switch, or copied from another cluster. So a default never acts on it.
fn check_nothing_deleted(state: &State, before: &Values, after: &Values) -> Checked {
    let is_on = |common| TopicSettings { own: None, common: Some(common) }.is_enabled();
    if !is_on(before) || is_on(after) {
        return Ok(());
    }
    let found = state.topics().find(|(name, _)| {
        let settings = TopicSettings::of(state, name);
        settings.own(ENABLE).is_none() && is_true(settings.own(DELETE_ON_DISABLE))
    });
    found.map_or(Ok(()), |(name, _)| {
        Err(invalid(format!(
            "this would delete the records of topic '{name}' in the bucket, because it has {DELETE_ON_DISABLE}=true; unset \
             that key to keep them, or set {ENABLE}=false on the topic first"
        )))
    })
}

/// Without the URL, no broker could read or delete the objects that remain.
fn check_unused(state: &State) -> Checked {
    let refuse = |cause: String| Err(invalid(format!("{BUCKET_URL_KEY} cannot be removed: {cause}")));
    if let Some((name, _)) = state.topics().find(|(_, topic)| state.tiering.has_heads(topic.id)) {
        return refuse(format!("topic '{name}' may have objects in the bucket until it is deleted"));
    }
    if let Some((name, _)) = state.topics().find(|(name, _)| TopicSettings::of(state, name).is_enabled()) {
        return refuse(format!("topic '{name}' is tiered; switch {ENABLE} off first"));
    }
    if let Some((_, topic)) = state.restorable.topics().find(|(_, topic)| topic.has_objects) {
        let name = &topic.name;
        return refuse(format!(
            "the deleted topic '{name}' can still be restored; run `thalweg topic delete --purge {name}`"
        ));
    }
    match state.tiering.deleted_topics().next() {
        Some(topic) => refuse(format!(
            "the objects of the deleted topic '{}' may remain; try again after twice remote.delete.delay.ms",
            topic.name
        )),
        None => Ok(()),
    }
}

fn url_in(properties: &Values) -> Option<&str> {
    properties.get(BUCKET_URL_KEY).map(String::as_str).filter(|url| !url.is_empty())
}

fn is_property(key: &str) -> bool {
    key == BUCKET_URL_KEY || key.strip_prefix(DEFAULT_PREFIX).is_some_and(is_tier_key)
}

fn is_true(value: Option<&str>) -> bool {
    value.is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

fn compacts(policy: &str) -> bool {
    policy.split(',').any(|word| word.trim() == "compact")
}

fn needs_bucket(key: &str) -> KafkaError {
    invalid(format!("{key}=true needs a bucket; name one with `thalweg cluster config set {BUCKET_URL_KEY} URL`"))
}

fn invalid(message: String) -> KafkaError {
    error(ErrorCode::InvalidConfig, message)
}

const ENABLE: &str = "remote.storage.enable";
const DELETE_ON_DISABLE: &str = "remote.log.delete.on.disable";
const POLICY: &str = "cleanup.policy";
/// With it, each topic key in this file becomes the property that holds its default.
const DEFAULT_PREFIX: &str = "log.";
