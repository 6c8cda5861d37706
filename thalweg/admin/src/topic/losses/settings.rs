//! What a change of a topic's settings, or of their defaults, deletes.

use std::collections::BTreeMap;

use thalweg_client::admin::{Admin, ConfigChange, ConfigResource, ConfigSource};
use thalweg_client::{Client, TopicInfo};
use thalweg_common::format::bytes;
use thalweg_common::time;
use thalweg_model::topic_config::protection::{POLICY, RETENTION_KEYS, applies, is_true, keeps_less};
use thalweg_model::topic_config::{self, edited_list, retention_basis, retention_groups};
use thalweg_wire::messages::describe_configs::DescribeConfigsSynonym;

use super::{Kept, LossView, count_before, kept_by_arrival, records};
use crate::broker::config::described_broker;
use crate::configs::key_and_value;
use crate::failure::Failure;
use crate::position::Position;
use crate::topic::protection::TOPICS_AT_ONCE;

/// The caller has validated the changes.
pub async fn of_alteration(client: &Client, topic: &str, changes: &[ConfigChange]) -> Result<Vec<LossView>, Failure> {
    let (admin, resource) = (client.admin(), ConfigResource::Topic(topic.to_owned()));
    let settings = Settings::fetch(&admin, &resource, SOURCE_TOPIC, changes).await?;
    let (info, subject, mut losses) = (admin.topic(topic).await?, format!("topic {topic}"), Vec::new());
    let policy = settings.get(POLICY).map_or("delete", |policy| &policy.after);
    for (key, _) in RETENTION_KEYS.into_iter().filter(|(key, _)| applies(key, policy)) {
        if let Some(setting) = settings.get(key).filter(|setting| setting.keeps_less(key)) {
            match key {
                retention_basis::KEY => losses.extend(settings.loss_by_timestamps(client, &subject, &info).await),
                _ => losses.push(setting.loss(client, key, &subject, &[&info]).await),
            }
        }
    }
    if let Some(setting) = settings.deletes_from_bucket() {
        losses.push(setting.view(&subject, &[&info], "the records that are only in the bucket"));
    }
    Ok(losses)
}

/// Whether [`of_defaults`] can find a loss. Switching the default of tiering off only pauses uploads.
pub fn concerns_defaults(changes: &[ConfigChange]) -> bool {
    changes.iter().any(|change| RETENTION_KEYS.iter().any(|(_, property)| *property == Some(key_and_value(change).0)))
}

/// For the properties of one broker, or of all. The caller has validated the changes.
pub async fn of_defaults(
    client: &Client,
    broker: Option<i32>,
    changes: &[ConfigChange],
) -> Result<Vec<LossView>, Failure> {
    if !concerns_defaults(changes) {
        return Ok(Vec::new());
    }
    let (admin, resource) = (client.admin(), ConfigResource::Broker(described_broker(client, broker)?));
    let source = if broker.is_some() { SOURCE_BROKER } else { SOURCE_CLUSTER };
    let settings = Settings::fetch(&admin, &resource, source, changes).await?;
    let new_policy = settings.get("log.cleanup.policy").filter(|policy| policy.before != policy.after);
    let (all, mut losses) = (admin.topics().await?, Vec::new());
    for (key, property) in RETENTION_KEYS {
        let Some(setting) = property.and_then(|name| settings.get(name)).filter(|one| one.keeps_less(key)) else {
            continue;
        };
        let topics = inheriting(&admin, &all, key, new_policy.map(|policy| policy.after.as_str())).await?;
        let subject = format!("every topic without its own value{}", examples(&topics));
        losses.push(setting.loss(client, key, &subject, &topics).await);
    }
    Ok(losses)
}

/// The topics on which the default of `key` has an effect, as far as the user may see their configuration.
async fn inheriting<'a>(
    admin: &Admin,
    all: &'a BTreeMap<String, TopicInfo>,
    key: &str,
    new_policy: Option<&str>,
) -> Result<Vec<&'a TopicInfo>, Failure> {
    let mut found = Vec::new();
    for some in Vec::from_iter(all.values().filter(|topic| !topic.is_internal)).chunks(TOPICS_AT_ONCE) {
        let mut values = admin.describe_topics_config(some.iter().map(|topic| topic.name.as_str()), key).await?;
        values.retain(|_, entry| entry.source != ConfigSource::Topic);
        for (name, policy) in admin.describe_topics_config(values.keys().map(String::as_str), POLICY).await? {
            let policy = new_policy.filter(|_| policy.source != ConfigSource::Topic).or(policy.value.as_deref());
            found.extend(all.get(&name).filter(|_| policy.is_none_or(|policy| applies(key, policy))));
        }
    }
    Ok(found)
}

fn examples(topics: &[&TopicInfo]) -> String {
    let names = Vec::from_iter(topics.iter().take(NAMED_TOPICS_MAX).map(|topic| topic.name.as_str())).join(", ");
    match topics.len().saturating_sub(NAMED_TOPICS_MAX) {
        _ if topics.is_empty() => String::new(),
        0 => format!(" ({names})"),
        more => format!(" ({names} and {more} more)"),
    }
}

/// The settings of a topic or a broker, by name.
struct Settings(BTreeMap<String, Setting>);

/// A key's effective values.
struct Setting {
    name: String,
    before: String,
    after: String,
}

impl Settings {
    /// `source` is where the changes are stored.
    async fn fetch(
        admin: &Admin,
        resource: &ConfigResource,
        source: i8,
        changes: &[ConfigChange],
    ) -> Result<Settings, Failure> {
        let mut settings = BTreeMap::new();
        for (entry, synonyms) in admin.describe_configs_with_synonyms(resource).await? {
            let change = changes.iter().find(|change| key_and_value(change).0 == entry.name);
            let before = first_from(source, &synonyms).or(entry.value).unwrap_or_default();
            let after = match change {
                None => before.clone(),
                Some(ConfigChange::Set(_, value)) => value.trim().to_owned(),
                Some(ConfigChange::Append(_, items)) => edited_list(&before, items, true),
                Some(ConfigChange::Subtract(_, items)) => edited_list(&before, items, false),
                Some(ConfigChange::Delete(key)) => first_from(source + 1, &synonyms).unwrap_or_else(|| default_of(key)),
            };
            settings.insert(entry.name.clone(), Setting { name: entry.name, before, after });
        }
        Ok(Settings(settings))
    }

    fn get(&self, name: &str) -> Option<&Setting> {
        self.0.get(name)
    }

    /// For `retention.basis=timestamp`. `None` if no limit of the topic goes by a record's age.
    async fn loss_by_timestamps(&self, client: &Client, subject: &str, topic: &TopicInfo) -> Option<LossView> {
        let (basis, policy) = (self.get(retention_basis::KEY)?, &self.get(POLICY)?.after);
        let limit = |key: &str| self.get(key).filter(|_| applies(key, policy))?.after.parse::<i64>().ok();
        if let Some(limit) = limit("retention.ms").filter(|limit| *limit >= 0) {
            let record_count = count_before(client, &[topic], Position::Ago(limit), &Kept::new()).await;
            let lost =
                format!("records with timestamps older than {}: {} now", time::span(limit), records(record_count));
            return Some(LossView { record_count, ..basis.view(subject, &[topic], &lost) });
        }
        let lag = time::span(limit("min.compaction.lag.ms").filter(|lag| *lag > 0)?);
        Some(basis.view(subject, &[topic], &format!("replaced records with timestamps older than {lag}")))
    }

    /// The setting whose change deletes a topic's objects.
    fn deletes_from_bucket(&self) -> Option<&Setting> {
        let (tiering, consent) = (self.get("remote.storage.enable")?, self.get("remote.log.delete.on.disable")?);
        let cause = if is_true(&tiering.before) { tiering } else { consent };
        (!is_true(&tiering.after) && is_true(&consent.after) && is_true(&cause.before) != is_true(&cause.after))
            .then_some(cause)
    }
}

impl Setting {
    /// `key` is the topic key that this setting is, or is the default of.
    fn keeps_less(&self, key: &str) -> bool {
        keeps_less(key, &self.before, &self.after)
    }

    async fn loss(&self, client: &Client, key: &str, subject: &str, topics: &[&TopicInfo]) -> LossView {
        let (limit, added) = (self.after.parse::<i64>().unwrap_or(0), edited_list(&self.after, &self.before, false));
        let mut record_count = None;
        let lost = match key {
            "retention.ms" => {
                let kept = kept_by_arrival(client, topics, limit).await;
                record_count = count_before(client, topics, Position::Ago(limit), &kept).await;
                format!("records older than {}: {} now", time::span(limit), records(record_count))
            }
            "retention.bytes" => format!("all but the last {} of each partition", bytes(limit.unsigned_abs())),
            "delete.retention.ms" => format!("tombstones after {}, read or not", time::span(limit)),
            "min.compaction.lag.ms" => format!("replaced records that are older than {}", time::span(limit)),
            retention_groups::KEY => {
                format!("the expired records that it keeps for {}", edited_list(&self.before, &self.after, false))
            }
            _ if !added.contains("delete") => {
                "records without a key, and all but the last record of each key".to_owned()
            }
            _ if !added.contains("compact") => "records beyond retention, even the last of a key".to_owned(),
            _ => "records without a key, all but the last record of each key, and records beyond retention".to_owned(),
        };
        LossView { record_count, ..self.view(subject, topics, &lost) }
    }

    fn view(&self, subject: &str, topics: &[&TopicInfo], lost: &str) -> LossView {
        LossView {
            topics: topics.iter().map(|topic| topic.name.clone()).collect(),
            key: Some(self.name.clone()),
            before: Some(self.before.clone()),
            after: Some(self.after.clone()),
            record_count: None,
            description: format!("With this {}, {subject} will lose {lost}.", self.name),
        }
    }
}

/// The value that holds if those that rank above `source` are left out. Kafka lists some durations in other units.
fn first_from(source: i8, synonyms: &[DescribeConfigsSynonym]) -> Option<String> {
    let synonym = synonyms.iter().find(|synonym| synonym.source >= source && synonym.value.is_some())?;
    let value = synonym.value.as_deref()?;
    let unit_ms = match synonym.name.rsplit('.').next() {
        Some("hours") => 3_600_000,
        Some("minutes") => 60_000,
        _ => return Some(value.to_owned()),
    };
    Some(value.parse::<i64>().ok()?.saturating_mul(unit_ms).max(-1).to_string())
}

fn default_of(name: &str) -> String {
    let key = RETENTION_KEYS.iter().find(|(_, property)| *property == Some(name)).map_or(name, |(key, _)| *key);
    topic_config::key(key).map_or("", |key| key.default).to_owned()
}

/// Kafka numbers the sources of a value in order of precedence.
const SOURCE_TOPIC: i8 = 1;
const SOURCE_BROKER: i8 = 2;
const SOURCE_CLUSTER: i8 = 3;
const NAMED_TOPICS_MAX: usize = 5;
