//! The resources that have a configuration, and the keys that a client may change while the broker runs.

use thalweg_model::limits::prefix;
use thalweg_model::{ErrorCode, NodeId, Refusal};

use crate::config::connections;
use crate::config::kafka_keys::{Support, support, why_not_a_property};
use crate::config::properties::{self, PropertyError, Scope};
use crate::machine::api::group_config::KEY_BYTES_MAX;
use crate::machine::image::{ConfigScope, Image};

/// Kafka's number of topics as configurable resources.
pub(super) const KIND_TOPIC: i8 = 2;
/// Kafka's number of brokers.
pub(super) const KIND_BROKER: i8 = 4;
/// Kafka's number of a broker's loggers.
pub(crate) const KIND_LOGGER: i8 = 8;
/// Kafka's number of groups.
pub(crate) const KIND_GROUP: i8 = 32;

/// The scope of a broker resource's dynamic values: this broker, or all brokers if the name is empty.
///
/// # Errors
/// 42 for another broker: clients send such requests to the broker itself.
pub(super) fn broker_scope(name: &str, own: NodeId) -> Result<ConfigScope, Refusal> {
    if name.is_empty() {
        return Ok(ConfigScope::BrokerDefault);
    }
    if name.parse() == Ok(own.0) {
        return Ok(ConfigScope::Broker(own));
    }
    Err(Refusal::new(ErrorCode::InvalidRequest, format!("this is broker {own}; '{name}' is to be asked itself")))
}

/// Checks a value for a broker's key; `None` is a deletion. A key of Kafka that is not needed here passes.
///
/// # Errors
/// 40 for an unknown key (with the nearest) or a bad value, 42 for a key that is fixed while the broker runs.
pub(super) fn check_broker_value(scope: &ConfigScope, key: &str, value: Option<&str>) -> Result<(), Refusal> {
    connections::check_key(key).map_err(|message| Refusal::new(ErrorCode::InvalidConfig, message))?;
    let Some(property) = connections::dynamic_property(key) else {
        // A suggestion of the key alone would turn 48 hours of retention into 48 ms.
        if let Some((name, unit_ms)) = properties::key_in_millis(key) {
            let message =
                format!("{key} is read only at start; set {name}, in milliseconds ({unit_ms} times the number)");
            return Err(Refusal::new(ErrorCode::InvalidConfig, message));
        }
        let value = value.unwrap_or_default();
        match support(key, value) {
            // The caller may mean to remove users, and the value may have a password.
            Support::NotNeeded if key.ends_with("sasl.jaas.config") && value.contains('=') => {
                return Err(static_key(key));
            }
            Support::NotNeeded => return Ok(()),
            Support::Supported => return Err(static_key(key)),
            Support::Layout(_) | Support::Refused(_) => {
                return Err(Refusal::new(ErrorCode::InvalidConfig, why_not_a_property(key, value).unwrap_or_default()));
            }
            Support::Unknown => {}
        }
        let nearest = properties::nearest_property(prefix(key, KEY_BYTES_MAX));
        let error = PropertyError::UnknownKey { key: key.to_owned(), nearest };
        return Err(Refusal::new(ErrorCode::InvalidConfig, error.to_string()));
    };
    let is_of_cluster = property.scope == Scope::Cluster || properties::is_bucket_setting(key);
    if is_of_cluster && *scope != ConfigScope::BrokerDefault {
        let message = format!("{key} is the cluster's, not that of one broker; set it for all brokers");
        return Err(Refusal::new(ErrorCode::InvalidConfig, message));
    }
    if !matches!(property.scope, Scope::TopicDefault(_) | Scope::Running | Scope::Cluster) {
        return Err(static_key(key));
    }
    match value {
        Some(value) => properties::check(property, value)
            .map_err(|error| Refusal::new(ErrorCode::InvalidConfig, error.to_string())),
        None => Ok(()),
    }
}

fn static_key(key: &str) -> Refusal {
    let message = format!("{key} cannot be changed while the broker runs; set it in its configuration file");
    Refusal::new(ErrorCode::InvalidRequest, message)
}

/// The current value of a broker's list, which APPEND and SUBTRACT start from.
///
/// # Errors
/// 40 if the key is no list.
pub(super) fn broker_list<'a>(
    image: &'a Image,
    scope: &ConfigScope,
    properties: &'a crate::config::Properties,
    key: &str,
) -> Result<&'a str, Refusal> {
    let is_list =
        properties::property(key).is_some_and(|known| known.kind == thalweg_model::topic_config::ConfigType::List);
    if !is_list {
        return Err(Refusal::new(
            ErrorCode::InvalidConfig,
            format!("{key} is no list; only lists take APPEND and SUBTRACT"),
        ));
    }
    let set = image.overrides(scope).get(key).or_else(|| image.overrides(&ConfigScope::BrokerDefault).get(key));
    let default = || properties::property(key).map_or("", |known| known.default);
    Ok(set.map(String::as_str).or(image.file_value(properties, key)).unwrap_or_else(default))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brokers_take_defaults_of_topics_and_what_may_change_while_they_run() {
        assert_eq!(check_broker_value(&ConfigScope::BrokerDefault, "log.retention.ms", Some("5")), Ok(()));
        assert_eq!(check_broker_value(&ConfigScope::BrokerDefault, "log.retention.ms", None), Ok(()));
        assert_eq!(
            check_broker_value(&ConfigScope::BrokerDefault, "follower.replication.throttled.rate", Some("5")),
            Ok(())
        );
        let code = |key, value| check_broker_value(&ConfigScope::BrokerDefault, key, Some(value)).unwrap_err().code;
        assert_eq!(check_broker_value(&ConfigScope::BrokerDefault, "coordinators", Some("5")), Ok(()));
        for key in ["coordinators", "remote.storage.url", "log.local.retention.ms"] {
            let of_one = check_broker_value(&ConfigScope::Broker(NodeId(1)), key, Some("5")).unwrap_err();
            assert!(of_one.message.contains("the cluster's"), "{}", of_one.message);
        }
        assert_eq!(code("log.retention.ms", "never"), ErrorCode::InvalidConfig);
        assert_eq!(code("max.connections", "5"), ErrorCode::InvalidRequest);
        assert_eq!(code("no.such.key", "5"), ErrorCode::InvalidConfig);
        assert!(
            check_broker_value(&ConfigScope::BrokerDefault, "log.retention.m", None)
                .unwrap_err()
                .message
                .contains("log.retention.ms")
        );
    }

    #[test]
    fn a_key_of_kafka_is_not_taken_for_a_typing_error() {
        let check = |key| check_broker_value(&ConfigScope::Broker(NodeId(1)), key, Some("2"));
        assert_eq!(check("num.replica.fetchers"), Ok(()));
        for (key, advice) in [
            ("cordoned.log.dirs", "broker cordon"),
            ("listener.name.outer.ssl.keystore.location", "configuration file"),
            ("log.dir", "--data-dir"),
            ("num.partition", "did you mean 'num.partitions'"),
        ] {
            let message = check(key).unwrap_err().message;
            assert!(message.contains(advice), "{message}");
        }
    }

    #[test]
    fn a_broker_answers_for_itself_and_for_all() {
        assert_eq!(broker_scope("3", NodeId(3)), Ok(ConfigScope::Broker(NodeId(3))));
        assert_eq!(broker_scope("", NodeId(3)), Ok(ConfigScope::BrokerDefault));
        for name in ["4", "x", "03x"] {
            assert_eq!(broker_scope(name, NodeId(3)).unwrap_err().code, ErrorCode::InvalidRequest, "{name}");
        }
    }
}
