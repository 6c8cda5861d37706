//! The topic keys that make a leader refuse records without a schema id.

use std::collections::BTreeMap;

use super::{ConfigKey, ConfigType, TopicConfigError, Values, parse_bool};

/// The parts of a record that need the id of a schema under the topic's subject.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SchemaValidation {
    pub keys: bool,
    pub values: bool,
}

impl SchemaValidation {
    /// Ignores other keys.
    ///
    /// # Errors
    /// A value that its key does not take, or two names of one setting with different values.
    pub fn from_overrides(overrides: &BTreeMap<String, String>) -> Result<SchemaValidation, TopicConfigError> {
        let values = Values { overrides };
        let (mut of_keys, mut of_values) = (None, None);
        for &ConfigKey { name, kind, .. } in SCHEMA_KEYS.iter().filter(|key| overrides.contains_key(key.name)) {
            if kind == ConfigType::String {
                values.read(name, parse_strategy)?;
                continue;
            }
            let is_on = values.read(name, parse_bool)?;
            let first = if name.contains("key.") { &mut of_keys } else { &mut of_values };
            let (other, is_other_on) = *first.get_or_insert((name, is_on));
            if is_on != is_other_on {
                let expected = format!("{is_other_on}, as for {other}, which means the same; unset one of them");
                return Err(TopicConfigError::InvalidValue { key: name, value: is_on.to_string(), expected });
            }
        }
        Ok(SchemaValidation { keys: matches!(of_keys, Some((_, true))), values: matches!(of_values, Some((_, true))) })
    }

    pub fn is_on(self) -> bool {
        self.keys || self.values
    }
}

pub fn is_schema_key(name: &str) -> bool {
    SCHEMA_KEYS.iter().any(|key| key.name == name)
}

fn parse_strategy(text: &str) -> Result<(), &'static str> {
    match text.strip_prefix("io.confluent.kafka.serializers.subject.").unwrap_or(text) {
        STRATEGY => Ok(()),
        _ => Err("TopicNameStrategy; the others need the record's name, and brokers parse no schemas"),
    }
}

const fn switch(name: &'static str, doc: &'static str) -> ConfigKey {
    ConfigKey { name, kind: ConfigType::Boolean, default: "false", doc }
}

const fn strategy(name: &'static str) -> ConfigKey {
    ConfigKey { name, kind: ConfigType::String, default: STRATEGY, doc: "only TopicNameStrategy" }
}

/// A topic shows only those that it sets: the default of one name could contradict the value of another.
pub const SCHEMA_KEYS: &[ConfigKey] = &[
    switch("key.schema.validation", "refuse keys without the id of a schema under the subject TOPIC-key"),
    switch("value.schema.validation", "refuse values without the id of a schema under the subject TOPIC-value"),
    switch("confluent.key.schema.validation", "the same as key.schema.validation"),
    switch("confluent.value.schema.validation", "the same as value.schema.validation"),
    switch("redpanda.key.schema.id.validation", "the same as key.schema.validation"),
    switch("redpanda.value.schema.id.validation", "the same as value.schema.validation"),
    strategy("confluent.key.subject.name.strategy"),
    strategy("confluent.value.subject.name.strategy"),
    strategy("redpanda.key.subject.name.strategy"),
    strategy("redpanda.value.subject.name.strategy"),
];
const STRATEGY: &str = "TopicNameStrategy";
