//! A group's configuration: its own values over this broker's.

use std::collections::BTreeMap;
use std::sync::Arc;

use thalweg_model::NodeId;
use thalweg_model::limits::prefix;
use thalweg_proto::v1::{Assignor, ConfigRecord, ConsumerSettings, StreamsSettings};

pub(crate) use crate::config::groups::reset_duration_ms;
use crate::config::{Properties, groups, properties};
use crate::machine::image::{ConfigScope, Image};

#[derive(Clone, Copy)]
pub(crate) struct GroupConfig<'a> {
    image: &'a Image,
    properties: &'a Properties,
    node: NodeId,
    own: Option<&'a BTreeMap<String, String>>,
}

impl<'a> GroupConfig<'a> {
    pub fn new(image: &'a Image, properties: &'a Properties, node: NodeId, group_id: &str) -> GroupConfig<'a> {
        GroupConfig { image, properties, node, own: image.group_configs.get(group_id).map(Arc::as_ref) }
    }

    /// The value of a group key or a node property.
    ///
    /// # Panics
    /// If it is neither: an error of the program.
    pub fn text(&self, key: &str) -> &'a str {
        if let Some(value) = self.own.and_then(|own| own.get(key)) {
            return value;
        }
        let property = groups::definition(key).or_else(|| properties::property(key)).expect("the key is in a table");
        let scopes = [ConfigScope::Broker(self.node), ConfigScope::BrokerDefault];
        let dynamic = scopes.iter().find_map(|scope| self.image.overrides(scope).get(property.name));
        dynamic.map(String::as_str).or_else(|| Some(self.properties.text(property.name)?.0)).unwrap_or(property.default)
    }

    /// Values are checked when they are set.
    pub fn number(&self, key: &str) -> i64 {
        self.text(key).parse().unwrap_or_default()
    }

    pub fn boolean(&self, key: &str) -> bool {
        self.text(key).eq_ignore_ascii_case("true")
    }

    /// The assignors that members may ask for. The first is the default.
    pub fn assignors(&self) -> impl Iterator<Item = Assignor> {
        self.text("group.consumer.assignors").split(',').filter_map(|name| Assignor::from_name(name.trim()))
    }

    pub fn consumer_settings(&self) -> ConsumerSettings {
        let number = |key| u32::try_from(self.number(key)).unwrap_or(u32::MAX);
        let policy = self.text("group.consumer.migration.policy");
        let allows = |direction| policy.eq_ignore_ascii_case("bidirectional") || policy.eq_ignore_ascii_case(direction);
        ConsumerSettings {
            session_timeout_ms: number("consumer.session.timeout.ms"),
            assignment_interval_ms: number("consumer.assignment.interval.ms"),
            member_count_max: number("group.consumer.max.size"),
            default_assignor: self.assignors().next().unwrap_or(Assignor::Uniform).into(),
            required_assignor: Assignor::from_name(self.text("consumer.assignor")).unwrap_or_default().into(),
            load_threshold_percent: number("consumer.load.threshold.percent"),
            load_interval_ms: number("consumer.load.interval.ms"),
            allows_upgrade: allows("upgrade"),
            allows_downgrade: allows("downgrade"),
        }
    }

    pub fn streams_settings(&self) -> StreamsSettings {
        let number = |key| u32::try_from(self.number(key)).unwrap_or(u32::MAX);
        let tags = self.text("streams.rack.aware.assignment.tags").split(',').map(str::trim);
        StreamsSettings {
            session_timeout_ms: number("streams.session.timeout.ms"),
            assignment_interval_ms: number("streams.assignment.interval.ms"),
            initial_delay_ms: number("streams.initial.rebalance.delay.ms"),
            member_count_max: number("group.streams.max.size"),
            standby_count: number("streams.num.standby.replicas"),
            rack_tags: tags.filter(|tag| !tag.is_empty()).map(str::to_owned).collect(),
        }
    }

    /// `kind` is `consumer` or `streams`.
    pub fn heartbeat_interval_ms(&self, kind: &str) -> i32 {
        let [interval_ms, timeout_ms] =
            ["heartbeat.interval.ms", "session.timeout.ms"].map(|key| self.number(&format!("{kind}.{key}")));
        // Node properties are set one by one, so they can contradict each other.
        i32::try_from(if interval_ms < timeout_ms { interval_ms } else { timeout_ms / 3 }).unwrap_or(i32::MAX)
    }

    /// Checks a new value of a group key. `None` is a deletion.
    pub fn check_value(&self, key: &str, value: Option<&str>) -> Result<(), String> {
        let Some(definition) = groups::definition(key) else {
            let key = prefix(key, KEY_BYTES_MAX);
            let nearest = groups::keys().max_by_key(|known| properties::likeness(key, known)).unwrap_or_default();
            return Err(format!("unknown group configuration '{key}'; did you mean '{nearest}'?"));
        };
        let Some(value) = value else { return Ok(()) };
        properties::check(definition, value).map_err(|error| error.to_string().replace(definition.name, key))?;
        let prefix = self.text("errors.deadletterqueue.topic.name.prefix");
        if key == "errors.deadletterqueue.topic.name" && !value.is_empty() && !value.starts_with(prefix) {
            return Err(format!("{key} must start with '{prefix}' (errors.deadletterqueue.topic.name.prefix)"));
        }
        let (kind, rest) = key.split_once('.').unwrap_or_default();
        let rest = rest.strip_prefix("num.").unwrap_or(rest);
        let [min, max] = ["min", "max"].map(|bound| {
            let name = properties::property(&format!("group.{kind}.{bound}.{rest}"))?.name;
            Some((name, self.number(name)))
        });
        let number: i64 = value.parse().unwrap_or_default();
        match (min, max) {
            (Some((min_key, min)), Some((max_key, max))) if !(min..=max).contains(&number) => {
                Err(format!("{key} must be from {min} to {max} ({min_key}, {max_key}), not {value}"))
            }
            (Some((name, min)), _) if number < min => {
                Err(format!("{key} must be at least {min} ({name}), not {value}"))
            }
            (_, Some((name, max))) if number > max => Err(format!("{key} must be at most {max} ({name}), not {value}")),
            _ => Ok(()),
        }
    }

    /// Checks that a group's own values fit together.
    pub fn check_combination(&self, own: &BTreeMap<String, String>) -> Result<(), String> {
        let config = GroupConfig { own: Some(own), ..*self };
        for kind in ["consumer", "share", "streams"] {
            let (interval, timeout) = (format!("{kind}.heartbeat.interval.ms"), format!("{kind}.session.timeout.ms"));
            let is_set = own.contains_key(&interval) || own.contains_key(&timeout);
            if is_set && config.number(&interval) >= config.number(&timeout) {
                return Err(format!("{timeout} must be greater than {interval}"));
            }
        }
        Ok(())
    }
}

impl Image {
    pub(in crate::machine) fn apply_group_config(&mut self, record: &ConfigRecord) {
        let mut own = self.group_configs.get(&record.name).map(|own| (**own).clone()).unwrap_or_default();
        let before = match &record.value {
            Some(value) => own.insert(record.key.clone(), value.clone()),
            None => own.remove(&record.key),
        };
        if own.is_empty() {
            self.group_configs.remove_mut(&record.name);
        } else {
            self.group_configs.insert_mut(record.name.clone(), Arc::new(own));
        }
        let count = self.group_key_counts.get(&record.key).copied().unwrap_or(0);
        match count + usize::from(record.value.is_some()) - usize::from(before.is_some()) {
            0 => drop(self.group_key_counts.remove_mut(&record.key)),
            count => self.group_key_counts.insert_mut(record.key.clone(), count),
        }
    }
}

/// Longer than any key. The search for a similar key looks no further.
pub(crate) const KEY_BYTES_MAX: usize = 80;
