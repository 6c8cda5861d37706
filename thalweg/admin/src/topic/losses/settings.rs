//! What a change of a topic's settings, or of their defaults, deletes or stops.

use std::collections::BTreeMap;

use thalweg_client::admin::{Admin, ConfigChange, ConfigEntry, ConfigResource, ConfigSource};
use thalweg_client::{Client, TopicInfo};
use thalweg_common::format::bytes;
use thalweg_common::time;
use thalweg_model::topic_config::protection::{POLICY, RETENTION_KEYS, applies, is_true, keeps_less};
use thalweg_model::topic_config::{self, edited_list, retention_basis, retention_groups};
use thalweg_proto::undeletion::GRACE_KEY;
use thalweg_wire::messages::describe_configs::DescribeConfigsSynonym;

use super::retention::{self, Age, Limits, Survey};
use super::{LossView, grace, some_of, writes};
use crate::broker::config::described_broker;
use crate::configs::key_and_value;
use crate::failure::Failure;
use crate::topic::{self, protection::TOPICS_AT_ONCE};

/// The losses of each topic, in their order. The topics are distinct, and the caller has validated their changes.
pub async fn of_alterations(
    client: &Client,
    altered: &[(String, Vec<ConfigChange>)],
) -> Result<Vec<Vec<LossView>>, Failure> {
    let names = Vec::from_iter(altered.iter().map(|(name, _)| name.clone()));
    let topics = topic::existing(client, &names).await?;
    let resources = Vec::from_iter(names.into_iter().map(ConfigResource::Topic));
    let described = Failure::all(client.admin().describe_resources(&resources, true).await?)?;
    let mut found = Vec::new();
    for (((_, changes), topic), entries) in altered.iter().zip(&topics).zip(described) {
        found.push(Settings::new(entries, SOURCE_TOPIC, changes).losses(topic));
    }
    Ok(counted(client, found).await)
}

/// Whether [`of_defaults`] can find a loss. Switching the default of tiering off only pauses uploads.
pub fn concerns_defaults(changes: &[ConfigChange]) -> bool {
    let is_changed = |property: &str| changes.iter().any(|change| key_and_value(change).0 == property);
    is_changed(GRACE_KEY)
        || RETENTION_KEYS.iter().chain(&writes::DEFAULTS).any(|(_, property)| property.is_some_and(is_changed))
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
    let settings = Settings::new(admin.describe_configs_with_synonyms(&resource).await?, source, changes);
    let new_policy = settings.get("log.cleanup.policy").filter(|policy| policy.before != policy.after);
    let new_policy = new_policy.map(|policy| policy.after.as_str());
    let (all, mut found) = (admin.topics().await?, Vec::new());
    for (key, property) in RETENTION_KEYS {
        let Some(setting) = property.and_then(|name| settings.get(name)).filter(|one| one.keeps_less(key)) else {
            continue;
        };
        let topics = inheriting(&admin, &all, key, new_policy).await?;
        let mut loss = setting.deletion(key, &heirs(&topics), &topics, None);
        if key == POLICY && !edited_list(&setting.after, &setting.before, false).contains("compact") {
            loss.limited = Some(with_limits(&admin, &topics).await?);
        }
        found.push(loss);
    }
    for (key, property) in writes::DEFAULTS {
        let is_changed = |name: &&str| changes.iter().any(|change| key_and_value(change).0 == *name);
        let Some(setting) = property.filter(is_changed).and_then(|name| settings.get(name)) else { continue };
        let topics = inheriting(&admin, &all, key, new_policy).await?;
        if !topics.is_empty() {
            found.extend(setting.refusal(key, &heirs(&topics), &topics));
        }
    }
    let mut lost = counted(client, vec![found]).await.remove(0);
    if let Some(setting) = settings.get(GRACE_KEY) {
        lost.extend(grace::of_change(&admin, &setting.before, &setting.after).await?);
    }
    Ok(lost)
}

/// The topics on which the default of `key` has an effect, as far as the user may see their configuration.
async fn inheriting<'a>(
    admin: &Admin,
    all: &'a BTreeMap<String, TopicInfo>,
    key: &str,
    new_policy: Option<&str>,
) -> Result<Vec<&'a TopicInfo>, Failure> {
    let (mut found, follows_policy) = (Vec::new(), RETENTION_KEYS.iter().any(|(name, _)| *name == key));
    for some in Vec::from_iter(all.values().filter(|topic| !topic.is_internal)).chunks(TOPICS_AT_ONCE) {
        let mut values = admin.describe_topics_config(some.iter().map(|topic| topic.name.as_str()), key).await?;
        values.retain(|_, entry| entry.source != ConfigSource::Topic);
        for (name, policy) in admin.describe_topics_config(values.keys().map(String::as_str), POLICY).await? {
            let policy = new_policy.filter(|_| policy.source != ConfigSource::Topic).or(policy.value.as_deref());
            found
                .extend(all.get(&name).filter(|_| !follows_policy || policy.is_none_or(|policy| applies(key, policy))));
        }
    }
    Ok(found)
}

/// Each topic with its present limits.
async fn with_limits<'a>(admin: &Admin, topics: &[&'a TopicInfo]) -> Result<Vec<(&'a TopicInfo, Limits)>, Failure> {
    let mut found = Vec::new();
    for some in topics.chunks(TOPICS_AT_ONCE) {
        let names = || some.iter().map(|topic| topic.name.as_str());
        let ms = admin.describe_topics_number(names(), "retention.ms").await?;
        let sizes = admin.describe_topics_number(names(), "retention.bytes").await?;
        let limits = |name: &str| Limits::new(ms.get(name).copied(), sizes.get(name).copied());
        found.extend(some.iter().map(|topic| (*topic, limits(&topic.name))));
    }
    Ok(found)
}

fn heirs(topics: &[&TopicInfo]) -> String {
    let names = Vec::from_iter(topics.iter().map(|topic| topic.name.clone()));
    let examples = if names.is_empty() { String::new() } else { format!(" ({})", some_of(&names)) };
    format!("every topic without its own value{examples}")
}

/// A loss whose records are not counted yet, and whose description lacks its end.
struct Found<'a> {
    view: LossView,
    /// The limits by which its records are counted; `None` if no limit tells their number.
    limited: Option<Vec<(&'a TopicInfo, Limits)>>,
}

async fn counted(client: &Client, found: Vec<Vec<Found<'_>>>) -> Vec<Vec<LossView>> {
    let all = Vec::from_iter(found.iter().flatten().flat_map(|one| one.limited.iter().flatten()).copied());
    let survey = Survey::take(client, &all).await;
    let complete = |Found { mut view, limited }: Found<'_>| {
        if let Some(limited) = limited {
            let deleted = survey.deleted(&limited);
            view.description += &retention::description(deleted.as_ref());
            view.record_count = deleted.map(|deleted| deleted.record_count);
        }
        view.description.push('.');
        view
    };
    found.into_iter().map(|some| some.into_iter().map(complete).collect()).collect()
}

/// The settings of a topic or a broker, by name.
struct Settings(BTreeMap<String, Setting>);

/// A key's effective values.
pub(super) struct Setting {
    pub name: String,
    pub before: String,
    pub after: String,
    /// The change replaces a built-in default.
    pub is_default: bool,
}

impl Settings {
    /// `source` is where the changes are stored.
    fn new(entries: Vec<(ConfigEntry, Vec<DescribeConfigsSynonym>)>, source: i8, changes: &[ConfigChange]) -> Settings {
        let mut settings = BTreeMap::new();
        // A topic lists some keys only once it sets them.
        for change in changes {
            if let ConfigChange::Set(name, value) = change {
                let (before, after) = (default_of(name), value.trim().to_owned());
                settings.insert(name.clone(), Setting { name: name.clone(), before, after, is_default: true });
            }
        }
        for (entry, synonyms) in entries {
            let change = changes.iter().find(|change| key_and_value(change).0 == entry.name);
            let before = first_from(source, &synonyms).or(entry.value).unwrap_or_default();
            let after = match change {
                None => before.clone(),
                Some(ConfigChange::Set(_, value)) => value.trim().to_owned(),
                Some(ConfigChange::Append(_, items)) => edited_list(&before, items, true),
                Some(ConfigChange::Subtract(_, items)) => edited_list(&before, items, false),
                Some(ConfigChange::Delete(key)) => first_from(source + 1, &synonyms).unwrap_or_else(|| default_of(key)),
            };
            let is_default = entry.source == ConfigSource::Default && matches!(change, Some(ConfigChange::Set(..)));
            settings.insert(entry.name.clone(), Setting { name: entry.name, before, after, is_default });
        }
        Settings(settings)
    }

    fn get(&self, name: &str) -> Option<&Setting> {
        self.0.get(name)
    }

    /// For the settings of `topic`.
    fn losses<'a>(&self, topic: &'a TopicInfo) -> Vec<Found<'a>> {
        let (subject, mut found) = (format!("topic {}", topic.name), Vec::new());
        let policy = self.get(POLICY).map_or("delete", |policy| &policy.after);
        let number = |key: &str| self.get(key)?.after.parse::<i64>().ok();
        let limits = Limits::new(number("retention.ms"), number("retention.bytes"));
        for (key, _) in RETENTION_KEYS.into_iter().filter(|(key, _)| applies(key, policy)) {
            if let Some(setting) = self.get(key).filter(|setting| setting.keeps_less(key)) {
                match key {
                    retention_basis::KEY => found.extend(self.deletion_by_timestamps(&subject, topic)),
                    _ => found.push(setting.deletion(key, &subject, &[topic], Some(limits))),
                }
            }
        }
        if let Some(setting) = self.deletes_from_bucket() {
            found.push(setting.lost(&subject, &[topic], "the records that are only in the bucket", None));
        }
        found.extend(self.0.iter().filter_map(|(key, setting)| setting.refusal(key, &subject, &[topic])));
        found
    }

    /// For `retention.basis=timestamp`. `None` if no limit of the topic goes by a record's age.
    fn deletion_by_timestamps<'a>(&self, subject: &str, topic: &'a TopicInfo) -> Option<Found<'a>> {
        let (basis, policy) = (self.get(retention_basis::KEY)?, &self.get(POLICY)?.after);
        let limit = |key: &str| self.get(key).filter(|_| applies(key, policy))?.after.parse::<i64>().ok();
        if let Some(least_ms) = limit("retention.ms").filter(|limit| *limit >= 0) {
            let lost = format!("records with timestamps older than {}", time::span(least_ms));
            let limits = Limits { age: Some(Age { least_ms, counts_from_arrival: false }), bytes: None };
            return Some(basis.lost(subject, &[topic], &lost, Some(limits)));
        }
        let lag = time::span(limit("min.compaction.lag.ms").filter(|lag| *lag > 0)?);
        Some(basis.lost(subject, &[topic], &format!("replaced records with timestamps older than {lag}"), None))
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

    /// `own` has the limits of a single topic after the change.
    fn deletion<'a>(&self, key: &str, subject: &str, topics: &[&'a TopicInfo], own: Option<Limits>) -> Found<'a> {
        let expired = own.map_or_else(|| "records beyond retention".to_owned(), expired);
        let (limit, added) = (self.after.parse::<i64>().unwrap_or(0), edited_list(&self.after, &self.before, false));
        let lost = match key {
            "retention.ms" => format!("records older than {}", time::span(limit)),
            "retention.bytes" => format!("all but the last {} of each partition", bytes(limit.unsigned_abs())),
            "delete.retention.ms" => format!("tombstones after {}, read or not", time::span(limit)),
            "min.compaction.lag.ms" => format!("replaced records that are older than {}", time::span(limit)),
            retention_groups::KEY => {
                format!("the expired records that it keeps for {}", edited_list(&self.before, &self.after, false))
            }
            _ if !added.contains("delete") => {
                "records without a key, and all but the last record of each key".to_owned()
            }
            _ if !added.contains("compact") => format!("{expired}, even the last of a key"),
            _ => format!("records without a key, all but the last record of each key, and {expired}"),
        };
        let limits = match key {
            "retention.ms" => Some(Limits::new(Some(limit), None)),
            "retention.bytes" => Some(Limits::new(None, Some(limit))),
            retention_groups::KEY => own.map(|own| Limits { bytes: None, ..own }),
            POLICY if !added.contains("compact") => own,
            _ => None,
        };
        self.lost(subject, topics, &lost, limits)
    }

    fn lost<'a>(&self, subject: &str, topics: &[&'a TopicInfo], lost: &str, limits: Option<Limits>) -> Found<'a> {
        let view = LossView { deletes_records: true, ..self.view(topics, &format!("{subject} will lose {lost}")) };
        Found { view, limited: limits.map(|limits| topics.iter().map(|topic| (*topic, limits)).collect()) }
    }

    fn refusal<'a>(&self, key: &str, subject: &str, topics: &[&'a TopicInfo]) -> Option<Found<'a>> {
        let refused = writes::refused(key, self, topics)?;
        Some(Found { view: self.view(topics, &format!("{subject} will refuse {refused}")), limited: None })
    }

    fn view(&self, topics: &[&TopicInfo], effect: &str) -> LossView {
        LossView {
            topics: topics.iter().map(|topic| topic.name.clone()).collect(),
            key: Some(self.name.clone()),
            before: Some(self.before.clone()),
            after: Some(self.after.clone()),
            description: format!("With this {}, {effect}", self.name),
            ..LossView::default()
        }
    }
}

fn expired(limits: Limits) -> String {
    let by_age = limits.age.map(|age| format!("older than {}", time::span(age.least_ms)));
    let by_size = limits.bytes.map(|size| format!("before the last {} of a partition", bytes(size)));
    match Vec::from_iter(by_age.into_iter().chain(by_size)).as_slice() {
        [] => "records beyond retention".to_owned(),
        rules => format!("records {}", rules.join(" or ")),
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
