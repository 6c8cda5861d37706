//! Translates a source topic's effective configuration to the overrides of its copy.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::collect::CollectTree;
use thalweg_model::topic_config::{SchemaValidation, is_schema_key};
use thalweg_model::{TopicConfig, topic_config};

/// One key as DescribeConfigs gives it.
#[derive(Clone, Debug)]
pub(crate) struct SourceValue {
    pub key: String,
    pub value: String,
    /// It is set on the topic or group, and is no default.
    pub is_own: bool,
}

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Translation {
    pub overrides: BTreeMap<String, String>,
    /// One sentence for each value that should follow and cannot.
    pub losses: Vec<String>,
    /// Likewise, by key, for those that belong to each cluster, or that have no effect here.
    pub notes: BTreeMap<String, String>,
}

/// `defaults` are the topic defaults that this cluster sets. A default of the source becomes an override only if it differs here.
pub(crate) fn translate(values: &[SourceValue], defaults: &BTreeMap<String, String>, level: u32) -> Translation {
    let default_of =
        |key: &str| defaults.get(key).map(String::as_str).or(topic_config::key(key).map(|key| key.default));
    let has_new_timestamp_keys = values.iter().any(|value| value.key == TIMESTAMP_LIMITS[0]);
    let (mut translation, mut may_delete) = (Translation::default(), true);
    for SourceValue { key, value, is_own } in values {
        let mut note =
            |reason: &str| translation.notes.insert(key.clone(), format!("{key:.200}={value:.200} {reason}"));
        let keys: &[&str] = match key.as_str() {
            "min.insync.replicas" => {
                let here = default_of(key).unwrap_or_default();
                if value.parse::<i32>().ok() > here.parse().ok() {
                    note(&format!("is not copied, and this cluster has {here}; set it here if you need it"));
                }
                &[]
            }
            "remote.storage.enable" if value == "true" && default_of(key) != Some("true") => {
                note("is not copied: all records go to local disks unless you enable tiering here");
                &[]
            }
            "message.format.version" if ["0.8", "0.9", "0.10"].iter().any(|old| value.starts_with(old)) => {
                note("stores records in a format from before Kafka 0.11, which a link does not copy");
                &[]
            }
            // Kafka 3.6 split this key in two.
            "message.timestamp.difference.max.ms" if !has_new_timestamp_keys => &TIMESTAMP_LIMITS,
            "message.format.version" | "message.timestamp.difference.max.ms" | "message.downconversion.enable" => &[],
            // Kafka's default is never to flush.
            "flush.ms" | "flush.messages" if !is_own => &[],
            name if is_schema_key(name) => &[],
            name if stays_local(name) || topic_config::key(name).is_none() => {
                if *is_own && default_of(name) != Some(value) {
                    if stays_local(name) {
                        note("is not copied: each cluster has its own");
                    } else {
                        translation
                            .losses
                            .push(format!("{key:.200}={value:.200} is unknown here; unset it at the source"));
                    }
                }
                &[]
            }
            name => &[name],
        };
        for key in keys.iter().filter(|key| *is_own || default_of(key) != Some(value)) {
            let alone = BTreeMap::from([((*key).to_owned(), value.clone())]);
            match TopicConfig::from_overrides(&alone) {
                Ok(_) => {
                    let reason = topic_config::why_ignored(key, value);
                    let text = reason.map(|reason| format!("{key}={value} has no effect: {reason}"));
                    translation.notes.extend(text.map(|text| ((*key).to_owned(), text)));
                    translation.overrides.extend(alone);
                }
                Err(error) if RETENTION_KEYS.contains(key) => {
                    translation.losses.push(format!("{error}; the copy has no such limit"));
                    translation.overrides.insert((*key).to_owned(), UNLIMITED.to_owned());
                }
                Err(error) if matches!(*key, "cleanup.policy" | topic_config::retention_groups::KEY) => {
                    translation.losses.push(format!("{error}; the copy deletes nothing by age or size"));
                    may_delete = false;
                }
                Err(error) => translation.losses.push(format!("{error}; the copy has this cluster's default")),
            }
        }
    }
    if !may_delete {
        translation.overrides.extend(RETENTION_KEYS.map(|key| (key.to_owned(), UNLIMITED.to_owned())));
    }
    add_schema_validation(values, &mut translation);
    if level < thalweg_proto::LEVEL_OF_SAFE_DEFAULTS {
        translation.overrides.remove(topic_config::retention_basis::KEY);
    }
    translation
}

/// All of its keys or none: without the source's subject strategy, the copy would refuse records that the source takes.
fn add_schema_validation(values: &[SourceValue], translation: &mut Translation) {
    let own = values.iter().filter(|one| one.is_own && is_schema_key(&one.key));
    let own = BTreeMap::from_iter(own.map(|one| (one.key.clone(), one.value.clone())));
    match SchemaValidation::from_overrides(&own) {
        Err(error) => translation.losses.push(format!("{error}; the copy validates no schemas")),
        Ok(_) => translation.overrides.extend(own),
    }
}

/// A topic's overrides here, and the topic defaults that this cluster sets.
#[derive(Clone, Copy)]
pub(super) struct LocalConfig<'a> {
    pub overrides: &'a BTreeMap<String, String>,
    pub defaults: &'a BTreeMap<String, String>,
}

impl<'a> LocalConfig<'a> {
    /// For a copy that cannot follow its source's configuration: the values last `taken`, without those that delete records. A key
    /// that was changed here stays, because a change of it would replace the local value for good.
    pub(super) fn keep_everything(self, taken: &'a BTreeMap<String, String>) -> BTreeMap<String, String> {
        let follows = |key: &&str| self.effective(self.overrides, key) == self.effective(taken, key);
        let mut values = taken.clone();
        values.extend(RETENTION_KEYS.into_iter().filter(follows).map(|key| (key.to_owned(), UNLIMITED.to_owned())));
        if self.effective(self.overrides, "cleanup.policy").contains("compact") && COMPACTION_LAGS.iter().all(follows) {
            values.extend(COMPACTION_LAGS.map(|key| (key.to_owned(), i64::MAX.to_string())));
        }
        values
    }

    /// A sentence for each key that would have another value under the overrides of the `source`.
    pub(super) fn differences(self, source: &'a BTreeMap<String, String>) -> Vec<String> {
        let keys: BTreeSet<&String> = source.keys().chain(self.overrides.keys()).collect_tree();
        let difference = |key: &String| {
            let (source, here) = (self.effective(source, key), self.effective(self.overrides, key));
            (source != here).then(|| format!("{key} is {source:.200} at the source; the local value {here:.200} stays"))
        };
        keys.into_iter().filter(|key| !stays_local(key)).filter_map(difference).collect()
    }

    fn effective(self, overrides: &'a BTreeMap<String, String>, key: &str) -> &'a str {
        let set = overrides.get(key).or(self.defaults.get(key)).map(String::as_str);
        set.or(topic_config::key(key).map(|key| key.default)).unwrap_or("unset")
    }
}

/// Whether each cluster has its own value of this topic key.
pub fn stays_local(key: &str) -> bool {
    matches!(key, "durability" | "min.insync.replicas" | "unclean.leader.election.enable")
        || key.ends_with(".replication.throttled.replicas")
        || topic_config::is_tier_key(key)
}

const TIMESTAMP_LIMITS: [&str; 2] = ["message.timestamp.after.max.ms", "message.timestamp.before.max.ms"];
const RETENTION_KEYS: [&str; 2] = ["retention.bytes", "retention.ms"];
const COMPACTION_LAGS: [&str; 2] = ["max.compaction.lag.ms", "min.compaction.lag.ms"];
const UNLIMITED: &str = "-1";
