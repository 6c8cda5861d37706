//! The stored configuration of topics, brokers and groups.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::collect::CollectTree;
use thalweg_model::limits::{CHANGES_MAX, STRING_BYTES_MAX};
use thalweg_model::topic_config::{ConfigType, edited_list, key};
use thalweg_model::{Durability, ErrorCode};
use thalweg_proto::undeletion::GRACE_KEY;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::config_change::Op;
use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::{
    AlterConfigs, AlteredConfig, ConfigChange, ConfigRecord, ConfigResource, KafkaError, Record, record,
};

use super::context::Context;
use super::durability::{self, DURABILITY};
use super::min_isr::{self, MIN_ISR};
use super::outcome::Outcome;
use super::protection::{Protection, Review};
use super::state::State;
use super::{error, features, limits, ok, slow, tiering, topic_values};

/// What is set on a topic; `None` if nothing is.
pub fn of_topic<'a>(state: &'a State, name: &str) -> Option<&'a BTreeMap<String, String>> {
    state.config(Resource::Topic, name)
}

/// Whether topics that were created without a replication factor gain replicas when brokers join.
pub fn grows_replicas(state: &State) -> bool {
    let set = state.config(Resource::Broker, "").and_then(|set| set.get(GROW_REPLICAS));
    set.is_none_or(|text| text != "false")
}

/// The [`FOUNDING_SETTINGS`] and [`FOUNDING_DEFAULTS`] of a cluster that begins at `level`.
pub(super) fn founding_settings(level: u32) -> impl Iterator<Item = record::Kind> {
    FOUNDING_SETTINGS.iter().chain(FOUNDING_DEFAULTS).filter(move |(since, ..)| level >= *since).map(
        |&(_, key, value)| {
            let (resource, name) = (Resource::Broker.into(), String::new());
            record::Kind::Config(ConfigRecord { resource, name, key: key.to_owned(), value: Some(value.to_owned()) })
        },
    )
}

/// Whether a new cluster stores this value for all brokers.
pub fn is_founding_setting(key: &str, value: &str) -> bool {
    FOUNDING_SETTINGS.iter().chain(FOUNDING_DEFAULTS).any(|(_, known, stored)| (*known, *stored) == (key, value))
}

/// The record that sets or removes a key of the broker resource `name`.
pub(super) fn broker_setting(name: &str, key: &str, value: Option<&str>) -> Record {
    let (resource, name, key) = (Resource::Broker.into(), name.to_owned(), key.to_owned());
    Record { kind: Some(record::Kind::Config(ConfigRecord { resource, name, key, value: value.map(str::to_owned) })) }
}

/// The configuration as it would be after some changes.
pub struct Changed<'a> {
    state: &'a State,
    /// By resource type, resource and key.
    values: BTreeMap<(i32, &'a str, &'a str), Option<&'a String>>,
}

impl<'a> Changed<'a> {
    pub(crate) fn by(state: &'a State, records: &'a [Record]) -> Changed<'a> {
        let configs = records.iter().filter_map(|record| match &record.kind {
            Some(record::Kind::Config(config)) => Some(config),
            _ => None,
        });
        let mut values = BTreeMap::new();
        for config in configs {
            values.insert((config.resource, config.name.as_str(), config.key.as_str()), config.value.as_ref());
        }
        Changed { state, values }
    }

    /// Whether the key changes anywhere.
    pub fn concerns(&self, key: &str) -> bool {
        self.values.keys().any(|(_, _, changed)| *changed == key)
    }

    pub fn value(&self, resource: Resource, name: &str, key: &str) -> Option<&'a String> {
        match self.values.get(&(resource as i32, name, key)) {
            Some(value) => *value,
            None => self.state.config(resource, name).and_then(|config| config.get(key)),
        }
    }
}

/// Changes configurations, each resource on its own: all changes of one are made, or none.
///
/// Values of topics are checked here; those of brokers and groups by the broker that took the request, which knows its keys.
pub(super) fn alter_configs(
    state: &State,
    context: &Context,
    resources: &[ConfigResource],
    review: Review<'_>,
) -> (Vec<AlteredConfig>, Vec<Record>) {
    let mut results = Vec::with_capacity(resources.len());
    let mut records = Vec::new();
    for (resource, result) in alter_each(state, resources, review) {
        results.push(altered(resource, result.map(|changes| records.extend(changes))));
    }
    let consequences = [
        min_isr::config_consequences(state, context, &records),
        durability::config_consequences(state, context, &records),
        tiering::ownership::consequences(state, &records),
    ];
    records.extend(consequences.into_iter().flatten());
    (results, records)
}

/// Tries the changes before they are proposed. Returns the outcome if every resource is refused.
///
/// # Errors
/// The request exceeds a limit, and is refused as a whole.
pub(super) fn precheck(state: &State, command: &AlterConfigs) -> Result<Option<Outcome>, KafkaError> {
    let (resources, review) = (&command.resources, Review::new(state, Protection::Binds, &command.file_defaults));
    let (mut refusals, mut record_count, mut usage) = (Vec::new(), 0, state.usage());
    for (resource, result) in alter_each(state, resources, review) {
        match result {
            Ok(records) => {
                check_lengths(state, &records)?;
                tiering::settings::check_level(state, &records)?;
                super::plans::check_automatic_level(state, &records)?;
                check_founding_levels(state, &records)?;
                check_grace(&records)?;
                record_count += records.len();
                usage = records.iter().flat_map(|record| &record.kind).fold(usage, |sum, kind| sum.with(state, kind));
            }
            Err(refused) => refusals.push(altered(resource, Err(refused))),
        }
        limits::check_count(record_count + refusals.len(), CHANGES_MAX, "changed or invalid settings")?;
    }
    state.usage().check(usage)?;
    Ok((!refusals.is_empty() && refusals.len() == resources.len()).then_some(Outcome::AlteredConfigs(refusals)))
}

/// Refuses the keys of [`FOUNDING_SETTINGS`] and [`LATE_KEYS`] while they would have no effect.
fn check_founding_levels(state: &State, records: &[Record]) -> Result<(), KafkaError> {
    let keys = FOUNDING_SETTINGS.iter().map(|&(since, key, _)| (since, key)).chain(LATE_KEYS.iter().copied());
    let mut early = keys.filter(|(since, _)| state.feature_level(features::VERSION) < *since);
    match early.find(|(_, key)| Changed::by(state, records).concerns(key)) {
        Some((since, key)) => Err(topic_values::not_finalized(key, since)),
        None => Ok(()),
    }
}

/// Only the leader checks this, because coordinators of release 0.7.0 store any property.
fn check_grace(records: &[Record]) -> Result<(), KafkaError> {
    let is_of_one_broker = |record: &Record| {
        matches!(&record.kind, Some(record::Kind::Config(config))
            if config.key == GRACE_KEY && config.value.is_some() && !config.name.is_empty())
    };
    if records.iter().any(is_of_one_broker) {
        return Err(error(ErrorCode::InvalidConfig, format!("{GRACE_KEY} is the cluster's, not that of one broker")));
    }
    Ok(())
}

fn alter_each<'a>(
    state: &State,
    resources: &'a [ConfigResource],
    mut review: Review<'_>,
) -> impl Iterator<Item = (&'a ConfigResource, Result<Vec<Record>, KafkaError>)> {
    let mut mentions: BTreeMap<(i32, &str), usize> = BTreeMap::new();
    for resource in resources {
        *mentions.entry((resource.kind, &resource.name)).or_default() += 1;
    }
    resources.iter().map(move |resource| {
        let result = if mentions.get(&(resource.kind, resource.name.as_str())) == Some(&1) {
            alter_one(state, resource).and_then(|records| review.admit(resource, &records).map(|()| records))
        } else {
            Err(error(ErrorCode::InvalidRequest, format!("'{}' is named more than once", resource.name)))
        };
        (resource, result)
    })
}

fn altered(resource: &ConfigResource, result: Result<(), KafkaError>) -> AlteredConfig {
    AlteredConfig { kind: resource.kind, name: resource.name.clone(), error: Some(result.err().unwrap_or_else(ok)) }
}

/// Refuses a list that APPEND makes too long for a response. A longer one that an earlier release stored may shrink.
fn check_lengths(state: &State, records: &[Record]) -> Result<(), KafkaError> {
    for record in records {
        let Some(record::Kind::Config(config @ ConfigRecord { name, key, value: Some(value), .. })) = &record.kind
        else {
            continue;
        };
        limits::check_strings([name])?;
        let stored = state.config(config.resource(), name).and_then(|set| set.get(key));
        if value.len() > STRING_BYTES_MAX.max(stored.map_or(0, String::len)) {
            let message =
                format!("{key} of '{name}' would have {} bytes, and the limit is {STRING_BYTES_MAX}", value.len());
            return Err(error(ErrorCode::InvalidConfig, message));
        }
    }
    Ok(())
}

fn alter_one(state: &State, request: &ConfigResource) -> Result<Vec<Record>, KafkaError> {
    let resource = resource(state, request)?;
    let empty = BTreeMap::new();
    let before = state.config(resource, &request.name).unwrap_or(&empty);
    let mut after = if request.replace_all { BTreeMap::new() } else { before.clone() };
    let mut seen = BTreeSet::new();
    for change in &request.changes {
        if !seen.insert(&change.key) {
            return Err(error(ErrorCode::InvalidRequest, format!("{} is changed more than once", change.key)));
        }
        if resource == Resource::Topic && change.op == Op::Delete as i32 {
            topic_values::check_key(state, &change.key)?;
        }
        apply(state, resource, change, &mut after)?;
    }
    if resource == Resource::Broker && state.feature_level(features::VERSION) >= thalweg_proto::LEVEL_OF_CLUSTER_KEYS {
        check_cluster_keys(&request.name, before, &after)?;
    }
    if resource == Resource::Broker {
        // A replacement that merely leaves the key out does not ask for the built-in default.
        let unsets = request.changes.iter().any(|change| change.key == MIN_ISR && change.op == Op::Delete as i32);
        if !(unsets && min_isr::may_be_unset(state)) {
            keep_common(MIN_ISR, is_count, "a number from 1", &request.name, before, &mut after)?;
        }
        if state.feature_level(features::VERSION) >= thalweg_proto::LEVEL_OF_ONE_DURABILITY {
            let is_known = |text: &str| text.parse::<Durability>().is_ok();
            keep_common(DURABILITY, is_known, "flushed or replicated", &request.name, before, &mut after)?;
        }
    }
    if resource == Resource::Broker && tiering::is_available(state) {
        tiering::settings::check_brokers(state, &request.name, before, &after)?;
    }
    if resource == Resource::Topic {
        let config = topic_values::check(state, state.topic(&request.name).map(|topic| topic.id), before, &after)?;
        if !topic_values::are_kafkas(state) && after.contains_key(MIN_ISR) && after.get(MIN_ISR) != before.get(MIN_ISR)
        {
            min_isr::check(config.min_insync_replicas, replication_factor(state, &request.name))?;
        }
    }
    let records = differences(resource, &request.name, before, &after);
    // The leader's precheck does not see other APPENDs that are in progress.
    if state.feature_level(features::VERSION) >= thalweg_proto::LEVEL_OF_BOUNDED_LISTS {
        check_lengths(state, &records)?;
    }
    Ok(records)
}

/// The keys that the leading coordinator itself uses can be set only for the whole cluster, and accept few values.
fn check_cluster_keys(
    name: &str,
    before: &BTreeMap<String, String>,
    after: &BTreeMap<String, String>,
) -> Result<(), KafkaError> {
    let known: [(&str, &[&str]); 2] = [(COORDINATORS, &["1", "3", "5"]), (GROW_REPLICAS, &["true", "false"])];
    for (key, values) in known {
        let Some(value) = after.get(key).filter(|value| before.get(key) != Some(value)) else { continue };
        if !name.is_empty() {
            return Err(error(ErrorCode::InvalidConfig, format!("{key} is the cluster's, not that of one broker")));
        }
        if !values.contains(&value.as_str()) {
            let message = format!("{key} is {}, not '{value}'", values.join(" or "));
            return Err(error(ErrorCode::InvalidConfig, message));
        }
    }
    Ok(())
}

/// The coordinators and all brokers must use the same value. So it can be set only for all brokers, and it stays
/// set.
fn keep_common(
    key: &str,
    is_valid: impl Fn(&str) -> bool,
    expected: &str,
    name: &str,
    before: &BTreeMap<String, String>,
    after: &mut BTreeMap<String, String>,
) -> Result<(), KafkaError> {
    if !name.is_empty() {
        // A value from an earlier level, at which it could be set, may stay. It is ignored.
        if after.contains_key(key) && after.get(key) != before.get(key) {
            let message = format!("{key} holds for all brokers or for a topic, not for one broker");
            return Err(error(ErrorCode::InvalidConfig, message));
        }
        return Ok(());
    }
    match after.get(key) {
        Some(text) if is_valid(text) => {}
        Some(_) => return Err(error(ErrorCode::InvalidConfig, format!("{key} is {expected}"))),
        None => {
            if let Some(value) = before.get(key) {
                after.insert(key.to_owned(), value.clone());
            }
        }
    }
    Ok(())
}

fn is_count(text: &str) -> bool {
    text.parse::<i32>().is_ok_and(|count| count >= 1)
}

/// The command that stores the settings on which all nodes must agree, if the metadata has no value for them yet. They
/// come from the leader's file this once, and from the metadata afterwards.
///
/// From level 17, `min.insync.replicas` may stay unset. It then comes from a file only before the first broker registers.
pub(crate) fn set_missing_common(state: &State, min_isr: Option<i32>, durability: Durability) -> Option<Kind> {
    let set = state.config(Resource::Broker, "");
    let is_missing = |key: &str| set.is_none_or(|set| !set.contains_key(key));
    let set = |key: &str, value: String| ConfigChange { key: key.to_owned(), op: Op::Set as i32, value: Some(value) };
    let mut changes = Vec::new();
    let min_isr = match min_isr::may_be_unset(state) {
        true => min_isr.filter(|_| state.brokers().next().is_none()),
        false => min_isr.or(Some(1)),
    };
    if let Some(min_isr) = min_isr.filter(|_| is_missing(MIN_ISR)) {
        changes.push(set(MIN_ISR, min_isr.to_string()));
    }
    // Earlier versions use the value in a broker's file, which the coordinators do not know.
    if is_missing(DURABILITY) && state.feature_level(features::VERSION) >= thalweg_proto::LEVEL_OF_ONE_DURABILITY {
        changes.push(set(DURABILITY, durability.to_string()));
    }
    let brokers = ConfigResource { kind: KIND_BROKER, changes, ..ConfigResource::default() };
    (!brokers.changes.is_empty())
        .then(|| Kind::AlterConfigs(AlterConfigs { resources: vec![brokers], ..Default::default() }))
}

/// Of the topic's partition that has the fewest replicas.
fn replication_factor(state: &State, topic: &str) -> usize {
    let partitions = state.topic(topic).into_iter().flat_map(|topic| state.partitions_of(topic.id));
    partitions.map(|(_, partition)| partition.factor()).min().unwrap_or(0)
}

fn resource(state: &State, request: &ConfigResource) -> Result<Resource, KafkaError> {
    match request.kind {
        KIND_TOPIC if state.topic(&request.name).is_some() => Ok(Resource::Topic),
        KIND_TOPIC => Err(error(ErrorCode::UnknownTopicOrPartition, format!("there is no topic '{}'", request.name))),
        KIND_BROKER if request.name.is_empty() || request.name.parse::<i32>().is_ok_and(|id| id >= 0) => {
            Ok(Resource::Broker)
        }
        KIND_BROKER => {
            let message =
                format!("a broker is named by its number, or not at all for every broker; not '{}'", request.name);
            Err(error(ErrorCode::InvalidRequest, message))
        }
        KIND_GROUP if state.feature_level(features::VERSION) >= thalweg_proto::LEVEL_OF_ASSIGNMENT => {
            Ok(Resource::Group)
        }
        kind => {
            let message =
                format!("configuration of resource type {kind} cannot be changed; topics (2) and brokers (4) can");
            Err(error(ErrorCode::InvalidRequest, message))
        }
    }
}

fn apply(
    state: &State,
    resource: Resource,
    change: &ConfigChange,
    after: &mut BTreeMap<String, String>,
) -> Result<(), KafkaError> {
    let name = &change.key;
    if name.is_empty() || name.len() > KEY_LENGTH_MAX {
        return Err(error(ErrorCode::InvalidConfig, format!("a key has 1 to {KEY_LENGTH_MAX} characters")));
    }
    let op = Op::try_from(change.op)
        .map_err(|_| error(ErrorCode::InvalidRequest, format!("{name}: unknown operation {}", change.op)))?;
    let value = || {
        let missing = || error(ErrorCode::InvalidRequest, format!("{name}: this operation needs a value"));
        change.value.as_deref().ok_or_else(missing)
    };
    match op {
        Op::Set => {
            after.insert(name.clone(), value()?.to_owned());
        }
        Op::Delete => {
            if resource == Resource::Topic && key(name).is_none() {
                // Refused as setting it would be, so that a typing error does not look like success.
                let one = BTreeMap::from([(name.clone(), String::new())]);
                topic_values::read(state, &one).map_err(|cause| error(ErrorCode::InvalidConfig, cause.to_string()))?;
            }
            after.remove(name);
        }
        Op::Append | Op::Subtract => {
            let default = list_default(resource, name)?;
            let before = after.get(name).map_or(default, String::as_str);
            let list = edited_list(before, value()?, op == Op::Append);
            after.insert(name.clone(), list);
        }
    }
    Ok(())
}

/// The default of a list, which APPEND and SUBTRACT start from.
fn list_default(resource: Resource, name: &str) -> Result<&'static str, KafkaError> {
    if resource == Resource::Broker {
        return Ok("");
    }
    match key(name) {
        Some(known) if known.kind == ConfigType::List => Ok(known.default),
        Some(_) => {
            Err(error(ErrorCode::InvalidConfig, format!("{name} is no list; only lists take APPEND and SUBTRACT")))
        }
        None => Err(error(ErrorCode::InvalidConfig, format!("unknown topic configuration '{name}'"))),
    }
}

fn differences(
    resource: Resource,
    name: &str,
    before: &BTreeMap<String, String>,
    after: &BTreeMap<String, String>,
) -> Vec<Record> {
    let keys: BTreeSet<&String> = before.keys().chain(after.keys()).collect_tree();
    let changed = keys.into_iter().filter(|key| before.get(*key) != after.get(*key));
    changed
        .map(|key| {
            let record = ConfigRecord {
                resource: resource as i32,
                name: name.to_owned(),
                key: key.clone(),
                value: after.get(key).cloned(),
            };
            Record { kind: Some(record::Kind::Config(record)) }
        })
        .collect()
}

/// The wanted number of coordinators. If unset: three, or more if an operator has added them.
pub const COORDINATORS: &str = "coordinators";
/// Whether topics that were created without a replication factor gain replicas when brokers join. On by default.
pub const GROW_REPLICAS: &str = "auto.grow.replicas.enable";
/// The settings that are on in new clusters, and stay off in those of earlier releases: a level, a key and its value. A
/// cluster that is founded at that level or above stores the value. The rows of a released level never change
/// (REPLICATION R4).
const FOUNDING_SETTINGS: &[(u32, &str, &str)] = &[
    (thalweg_proto::LEVEL_OF_SLOW_BROKERS, slow::EXCLUSION_KEY, "true"),
    (thalweg_proto::LEVEL_OF_DISCONNECT_GRACE, "group.consumer.default.disconnect.grace.ms", "12000"),
];
/// As [`FOUNDING_SETTINGS`], for keys that work at every level.
const FOUNDING_DEFAULTS: &[(u32, &str, &str)] =
    &[(thalweg_proto::LEVEL_OF_LATE_SYNCS, "log.flush.interval.ms", thalweg_proto::FOUNDING_FLUSH_INTERVAL_MS)];
/// Other keys of brokers that need a level.
const LATE_KEYS: &[(u32, &str)] = &[(thalweg_proto::LEVEL_OF_PAUSES, "group.classic.assignment")];
const KIND_TOPIC: i32 = 2;
/// Kafka's number of the resource type.
pub const KIND_BROKER: i32 = 4;
const KIND_GROUP: i32 = 32;
const KEY_LENGTH_MAX: usize = 249;
