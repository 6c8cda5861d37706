//! Refuses the commands that would discard records of a topic with `deletion.protection` sooner. Leaders refuse DeleteRecords.

use std::collections::BTreeMap;

use thalweg_model::topic_config::protection::{self, KEY, POLICY, POLICY_NAMES, RETENTION_KEYS};
use thalweg_model::{ErrorCode, topic_config};
use thalweg_proto::LEVEL_OF_PROTECTION;
use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{ConfigRecord, ConfigResource, KafkaError, Record};

use super::state::State;
use super::{configs, error, features};

type Values = BTreeMap<String, String>;
type Checked = Result<(), KafkaError>;

/// Whether the key binds a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protection {
    Binds,
    /// A link applies what its source accepted, and a recovery drops only the metadata of a replaced topic.
    Waived,
}

impl Protection {
    pub(super) fn check_deletion(self, state: &State, topic: &str) -> Checked {
        if !self.binds(state) {
            return Ok(());
        }
        super::file_defaults::check_deletion(state)?;
        if is_protected(state, topic) { Err(refusal(topic, "its deletion")) } else { Ok(()) }
    }

    /// A recovery may bring the key to a cluster whose older coordinators ignore it.
    fn binds(self, state: &State) -> bool {
        self == Protection::Binds && state.feature_level(features::VERSION) >= LEVEL_OF_PROTECTION
    }
}

/// Checks the resources of one command in order, each on top of those that were admitted.
///
/// Else: 1. a topic unsets its retention, which equals the default; 2. the same command lowers the default, which the topic
/// does not yet use; 3. both pass, and the topic loses records.
pub(super) struct Review<'a> {
    state: &'a State,
    binds: bool,
    /// By topic key. Below level 17 those of the requesting broker, because other brokers' files are unknown.
    file_defaults: &'a Values,
    admitted: BTreeMap<(Resource, String), Values>,
}

impl<'a> Review<'a> {
    pub(super) fn new(state: &'a State, protection: Protection, file_defaults: &'a Values) -> Review<'a> {
        let file_defaults = super::file_defaults::in_effect(state).unwrap_or(file_defaults);
        Review { state, binds: protection.binds(state), file_defaults, admitted: BTreeMap::new() }
    }

    /// `records` are what `request` changes.
    pub(super) fn admit(&mut self, request: &ConfigResource, records: &[Record]) -> Checked {
        let changes = Vec::from_iter(records.iter().filter_map(|record| match &record.kind {
            Some(Kind::Config(config)) => Some(config),
            _ => None,
        }));
        let Some(resource) = changes.iter().find(|one| self.binds && is_relevant(one)).map(|one| one.resource()) else {
            return Ok(());
        };
        let mut after = self.values(resource, &request.name).clone();
        for ConfigRecord { key, value, .. } in &changes {
            match value {
                Some(value) => after.insert(key.clone(), value.clone()),
                None => after.remove(key),
            };
        }

        if resource != Resource::Topic {
            self.check_defaults(&request.name, &after)?;
        } else if is_protected(self.state, &request.name) {
            // A replacement that merely leaves the key out does not ask for this.
            let is_alone = changes.len() == 1 && request.changes.iter().any(|change| change.key == KEY);
            if !protection::is_on(&after) && !is_alone {
                return Err(refusal(&request.name, "to be lifted together with other changes, or by omission"));
            }
            self.check_topic(&request.name, &after)?;
        }
        self.admitted.insert((resource, request.name.clone()), after);
        Ok(())
    }

    /// Whether the defaults from the nodes' files may change to `after`.
    pub(super) fn admits_files(&self, after: &Values) -> bool {
        let brokers = self.broker_values();
        let mut protected = self.state.topics().filter(|(topic, _)| is_protected(self.state, topic));
        protected.all(|(topic, _)| {
            let mut layers = brokers.iter().map(|broker| self.layers(topic, broker));
            layers.all(|before| before.check_change(topic, Layers { file: after, ..before }).is_ok())
        })
    }

    fn check_topic(&self, topic: &str, after: &Values) -> Checked {
        for broker in self.broker_values() {
            let before = self.layers(topic, broker);
            before.check_change(topic, Layers { topic: after, ..before })?;
        }
        let before = self.values(Resource::Topic, topic);
        let is_true = |values: &Values, key: &str| values.get(key).is_some_and(|value| protection::is_true(value));
        let leaves_bucket = before.get(TIERING) != after.get(TIERING) && !is_true(after, TIERING);
        if is_true(after, DELETE_ON_DISABLE) && (leaves_bucket || !is_true(before, DELETE_ON_DISABLE)) {
            return Err(refusal(topic, "the deletion of its records in the bucket"));
        }
        Ok(())
    }

    /// Checks the properties of one broker, or of all brokers if `name` is empty.
    fn check_defaults(&self, name: &str, after: &Values) -> Checked {
        let brokers = if name.is_empty() { self.broker_values() } else { vec![self.values(Resource::Broker, name)] };
        let is_bound =
            |topic: &&str| is_protected(self.state, topic) || protection::is_on(self.values(Resource::Topic, topic));
        for topic in self.state.topics().map(|(topic, _)| topic).filter(is_bound) {
            for broker in &brokers {
                let before = self.layers(topic, broker);
                let changed = match name {
                    "" => Layers { cluster: after, ..before },
                    _ => Layers { broker: after, ..before },
                };
                before.check_change(topic, changed)?;
            }
        }
        Ok(())
    }

    /// The properties of each broker that has its own, and of one that has none.
    fn broker_values(&self) -> Vec<&Values> {
        let all = self.state.brokers().map(|(id, _)| self.values(Resource::Broker, &id.to_string()));
        std::iter::once(&NO_VALUES).chain(all.filter(|values| !values.is_empty())).collect()
    }

    fn layers<'b>(&'b self, topic: &str, broker: &'b Values) -> Layers<'b> {
        let (topic, cluster) = (self.values(Resource::Topic, topic), self.values(Resource::Broker, ""));
        Layers { topic, broker, cluster, file: self.file_defaults }
    }

    fn values(&self, resource: Resource, name: &str) -> &Values {
        let admitted = self.admitted.get(&(resource, name.to_owned()));
        admitted.or_else(|| self.state.config(resource, name)).unwrap_or(&NO_VALUES)
    }
}

/// Where a topic's values on one broker come from, in order of precedence.
#[derive(Clone, Copy)]
struct Layers<'a> {
    topic: &'a Values,
    broker: &'a Values,
    cluster: &'a Values,
    file: &'a Values,
}

impl<'a> Layers<'a> {
    fn check_change(self, topic: &str, changed: Layers<'_>) -> Checked {
        let policy = self.value(POLICY_NAMES);
        for names @ (key, _) in RETENTION_KEYS.into_iter().filter(|(key, _)| protection::applies(key, policy)) {
            let (before, after) = (self.value(names), changed.value(names));
            // A log that is no longer compacted grows, so `retention.bytes` deletes its oldest keys sooner.
            let drops_policy = key == POLICY && protection::keeps_less(key, after, before);
            if protection::keeps_less(key, before, after) || drops_policy {
                return Err(refusal(topic, &format!("a change of its {key} from '{before:.200}' to '{after:.200}'")));
            }
        }
        Ok(())
    }

    fn value(self, (key, property): (&str, Option<&str>)) -> &'a str {
        let inherited = || property.and_then(|name| self.broker.get(name).or(self.cluster.get(name)));
        match self.topic.get(key).or_else(inherited).or(self.file.get(key)) {
            Some(value) => value,
            None => topic_config::key(key).map_or("", |key| key.default),
        }
    }
}

/// How long the topic keeps its records, by the cluster's defaults. `None` if they do not expire by age alone.
pub(super) fn retention_ms(state: &State, name: &str) -> Option<i64> {
    let review = Review::new(state, Protection::Binds, &NO_VALUES);
    let layers = review.layers(name, &NO_VALUES);
    let names = RETENTION_KEYS.into_iter().find(|(key, _)| *key == "retention.ms")?;
    let is_held = !layers.value((topic_config::retention_groups::KEY, None)).trim().is_empty();
    let applies = protection::applies(names.0, layers.value(POLICY_NAMES)) && !is_held;
    layers.value(names).trim().parse().ok().filter(|ms| applies && *ms >= 0)
}

fn is_protected(state: &State, topic: &str) -> bool {
    configs::of_topic(state, topic).is_some_and(protection::is_on)
}

fn is_relevant(change: &ConfigRecord) -> bool {
    let name = change.key.as_str();
    if change.resource() == Resource::Topic {
        [KEY, TIERING, DELETE_ON_DISABLE].contains(&name) || RETENTION_KEYS.iter().any(|(key, _)| *key == name)
    } else {
        change.resource() == Resource::Broker && RETENTION_KEYS.iter().any(|(_, property)| *property == Some(name))
    }
}

fn refusal(topic: &str, action: &str) -> KafkaError {
    error(ErrorCode::PolicyViolation, protection::refusal(topic, action))
}

pub(super) static NO_VALUES: Values = BTreeMap::new();
const TIERING: &str = "remote.storage.enable";
const DELETE_ON_DISABLE: &str = "remote.log.delete.on.disable";
