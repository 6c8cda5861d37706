//! The one table of what can be set on a node, under Kafka's broker property names.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_model::topic_config::{self, ConfigType};
use thiserror::Error;

use super::security;

/// Who reads a property.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    Broker,
    /// Read by brokers, and changed while they run.
    Running,
    Coordinator,
    /// Kept by the coordinators for all nodes; never in a node's own file.
    Cluster,
    /// The default of this topic key for topics that do not set it themselves.
    TopicDefault(&'static str),
    /// Follows from how the node was started; shown by DescribeConfigs, never set by name.
    Shown,
}

/// One row of [`PROPERTIES`].
#[derive(Clone, Copy, Debug)]
pub struct Property {
    pub name: &'static str,
    pub kind: ConfigType,
    /// As text, in the form DescribeConfigs shows.
    pub default: &'static str,
    /// The least value of a number.
    pub least: i64,
    pub scope: Scope,
    /// One sentence for people.
    pub doc: &'static str,
}

/// What this node was told, over the defaults of [`PROPERTIES`]. Every value in it has been checked.
#[derive(Clone, Debug, Default)]
pub struct Properties {
    given: BTreeMap<&'static str, String>,
    /// Defaults that are lower than the table's, to fit the node's memory.
    pub(super) fitted: BTreeMap<&'static str, String>,
    /// For each duration that was given in minutes or hours, the length of that unit.
    units_ms: BTreeMap<&'static str, i64>,
    /// `listener.name.NAME.KEY`, by the name in lower case and the key.
    of_listeners: BTreeMap<(String, &'static str), String>,
}

/// Why a property is refused.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum PropertyError {
    #[error("unknown property '{key}'; did you mean '{nearest}'?")]
    UnknownKey { key: String, nearest: &'static str },
    #[error("invalid value '{value}' for {key}: expected {expected}")]
    InvalidValue { key: &'static str, value: String, expected: String },
    #[error("{key} follows from how the node is started and cannot be set here")]
    NotSettable { key: &'static str },
    #[error("{key} is the cluster's and not one node's: type thalweg cluster config set {key} VALUE")]
    OfCluster { key: &'static str },
}

impl Properties {
    /// Checks each pair; a later pair of the same key wins.
    ///
    /// # Errors
    /// An unknown key (with the nearest known one), a value that its key does not take; the caller's fault.
    pub fn parse<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> Result<Properties, PropertyError> {
        let mut properties = Properties::default();
        for (key, value) in pairs {
            properties.set(key, value)?;
        }
        Ok(properties)
    }

    /// # Errors
    /// As [`Properties::parse`].
    pub fn set(&mut self, key: &str, value: &str) -> Result<(), PropertyError> {
        if let Some((name, ms, unit_ms)) = retention_in_other_units(key, value)? {
            // Kafka's precedence: milliseconds over minutes over hours, whatever their order.
            if !self.given.contains_key(name) || self.units_ms.get(name).is_some_and(|before| unit_ms <= *before) {
                self.given.insert(name, ms);
                self.units_ms.insert(name, unit_ms);
            }
            return Ok(());
        }
        if let Some((listener, property)) = split_listener_prefix(key) {
            check(property, value.trim())?;
            self.of_listeners.insert((listener.to_ascii_lowercase(), property.name), value.trim().to_owned());
            return Ok(());
        }
        let property = property(key)
            .ok_or_else(|| PropertyError::UnknownKey { key: key.to_owned(), nearest: nearest_property(key) })?;
        if property.scope == Scope::Shown {
            return Err(PropertyError::NotSettable { key: property.name });
        }
        if property.scope == Scope::Cluster {
            return Err(PropertyError::OfCluster { key: property.name });
        }
        check(property, value.trim())?;
        self.units_ms.remove(property.name);
        self.given.insert(property.name, value.trim().to_owned());
        Ok(())
    }

    /// The properties with a listener's own values in place of the general ones.
    pub(super) fn of_listener(&self, listener: &str) -> Properties {
        let own = self.of_listeners.iter().filter(|((name, _), _)| name.eq_ignore_ascii_case(listener));
        let mut properties = self.clone();
        properties.given.extend(own.map(|((_, key), value)| (*key, value.clone())));
        properties
    }

    /// Each key that was set, after the listener that it is limited to.
    pub(super) fn given_keys(&self) -> impl Iterator<Item = (Option<&str>, &'static str)> {
        let of_listeners = self.of_listeners.keys().map(|(listener, key)| (Some(listener.as_str()), *key));
        self.given.keys().map(|key| (None, *key)).chain(of_listeners)
    }

    /// Records what DescribeConfigs shows for a property of [`Scope::Shown`].
    pub fn show(&mut self, name: &'static str, value: String) {
        self.given.insert(name, value);
    }

    /// The value as text, and whether it was given rather than a default. `None` for an unknown name.
    pub fn text(&self, name: &str) -> Option<(&str, bool)> {
        match self.given.get(name) {
            Some(value) => Some((value, true)),
            None => property(name).map(|property| (self.default_of(property), false)),
        }
    }

    /// The default on this node.
    pub(crate) fn default_of(&self, property: &Property) -> &str {
        self.fitted.get(property.name).map_or(property.default, String::as_str)
    }

    /// A number of the table.
    ///
    /// # Panics
    /// If `name` is not a number of [`PROPERTIES`]: an error of the program.
    pub fn number(&self, name: &str) -> i64 {
        let (text, _) = self.text(name).expect("the name is one of the table");
        text.parse().expect("values are checked when they are set")
    }

    /// # Panics
    /// If `name` is not a boolean of [`PROPERTIES`]: an error of the program.
    pub fn boolean(&self, name: &str) -> bool {
        let (text, _) = self.text(name).expect("the name is one of the table");
        text.eq_ignore_ascii_case("true")
    }

    /// A number that serves as a count or size here; negative ones become 0.
    pub fn size(&self, name: &str) -> usize {
        usize::try_from(self.number(name)).unwrap_or(0)
    }

    /// A span of time given in milliseconds; negative ones become 0.
    ///
    /// # Panics
    /// As [`Properties::number`].
    pub fn millis(&self, name: &str) -> Duration {
        Duration::from_millis(u64::try_from(self.number(name)).unwrap_or(0))
    }

    /// What was given of the defaults for topics, under the topics' own keys.
    pub fn topic_defaults(&self) -> BTreeMap<String, String> {
        let given = self.given.iter();
        given.filter_map(|(name, value)| Some((topic_key(name)?.to_owned(), value.clone()))).collect()
    }
}

/// Logs a warning if the value of a topic key or broker property is accepted without effect. `resource` says where it is set.
pub(crate) fn warn_if_ignored(resource: &str, key: &str, value: &str) {
    if let Some(reason) = topic_config::why_ignored(key, value) {
        tracing::warn!(resource, key, reason, "this setting has no effect");
    }
}

/// Looks a property up by its exact name.
pub fn property(name: &str) -> Option<&'static Property> {
    PROPERTIES.iter().find(|property| property.name == name)
}

/// The topic key that a broker property is the default of.
pub fn topic_key(name: &str) -> Option<&'static str> {
    match property(name)?.scope {
        Scope::TopicDefault(key) => Some(key),
        Scope::Broker | Scope::Running | Scope::Coordinator | Scope::Cluster | Scope::Shown => None,
    }
}

/// The broker property that holds the default of a topic key.
pub fn default_of_topic_key(key: &str) -> Option<&'static Property> {
    PROPERTIES.iter().find(|property| property.scope == Scope::TopicDefault(key_name(key).unwrap_or("")))
}

/// Checks a value by its property's rules.
///
/// # Errors
/// [`PropertyError::InvalidValue`], with what is expected; the caller's fault.
pub fn check(property: &'static Property, value: &str) -> Result<(), PropertyError> {
    let invalid =
        |expected: String| PropertyError::InvalidValue { key: property.name, value: value.to_owned(), expected };
    match property.kind {
        ConfigType::Boolean if !["true", "false"].contains(&value.to_ascii_lowercase().as_str()) => {
            return Err(invalid("true or false".to_owned()));
        }
        ConfigType::Int | ConfigType::Long => {
            let most = if property.kind == ConfigType::Int { i64::from(i32::MAX) } else { i64::MAX };
            let number: i64 = value.parse().map_err(|_| invalid("a whole number".to_owned()))?;
            if number < property.least || number > most {
                return Err(invalid(format!("a number from {} to {most}", property.least)));
            }
        }
        // An older broker would read an empty default as `delete`.
        ConfigType::List if property.name == "log.cleanup.policy" && value.trim().is_empty() => {
            return Err(invalid("a list of delete and compact; only a topic's own policy may be empty".to_owned()));
        }
        ConfigType::Boolean | ConfigType::String | ConfigType::Double | ConfigType::List => {}
    }
    if property.name.contains("ssl.") && value.contains("-----BEGIN") {
        let (value, expected) = ("[hidden]".to_owned(), "a file's path, not PEM text".to_owned());
        return Err(PropertyError::InvalidValue { key: property.name, value, expected });
    }
    // A refused URL may hold a password.
    super::oauth::check(property.name, value).map_err(|expected| PropertyError::InvalidValue {
        key: property.name,
        value: "[hidden]".to_owned(),
        expected,
    })?;
    security::check(property.name, value).map_err(invalid)?;
    super::http::check(property.name, value).map_err(invalid)?;
    super::authorizer::check(property.name, value).map_err(invalid)?;
    super::groups::check(property.name, value).map_err(invalid)?;
    if let Scope::TopicDefault(key) = property.scope {
        let overrides = BTreeMap::from([(key.to_owned(), value.to_owned())]);
        thalweg_model::TopicConfig::from_overrides(&overrides).map_err(|error| match error {
            thalweg_model::TopicConfigError::InvalidValue { expected, .. } => invalid(expected),
            thalweg_model::TopicConfigError::UnknownKey { .. } => invalid("a value of a known topic key".to_owned()),
        })?;
    }
    Ok(())
}

fn split_listener_prefix(key: &str) -> Option<(&str, &'static Property)> {
    let rest = key.strip_prefix("listener.name.")?;
    let mut allowed = PROPERTIES.iter().filter(|property| security::is_per_listener(property.name));
    let (listener, property) =
        allowed.find_map(|property| Some((rest.strip_suffix(property.name)?.strip_suffix('.')?, property)))?;
    // Kafka also accepts the mechanism after the listener's name.
    let without_mechanism =
        listener.strip_suffix(".oauthbearer").filter(|_| property.name.starts_with(super::oauth::PREFIX));
    Some((without_mechanism.unwrap_or(listener), property))
}

fn key_name(key: &str) -> Option<&'static str> {
    topic_config::key(key).map(|key| key.name)
}

/// Keys in other units: each with its key in milliseconds and the length of its unit.
const OTHER_UNITS: [(&str, &str, i64); 3] = [
    ("log.retention.minutes", "log.retention.ms", 60_000),
    ("log.retention.hours", "log.retention.ms", 3_600_000),
    ("log.roll.hours", "log.roll.ms", 3_600_000),
];

/// For a key in minutes or hours: the key in milliseconds, and the length of the unit.
pub(crate) fn key_in_millis(key: &str) -> Option<(&'static str, i64)> {
    OTHER_UNITS.into_iter().find(|(other, ..)| *other == key).map(|(_, name, unit_ms)| (name, unit_ms))
}

/// `log.retention.minutes` and `.hours`, as `log.retention.ms` with the length of their unit; `-1` stays "no limit".
fn retention_in_other_units(key: &str, value: &str) -> Result<Option<(&'static str, String, i64)>, PropertyError> {
    let Some((key, name, factor)) = OTHER_UNITS.into_iter().find(|(other, ..)| *other == key) else { return Ok(None) };
    let number: Option<i64> = value.trim().parse().ok();
    match number {
        Some(-1) if name == "log.retention.ms" => Ok(Some((name, "-1".to_owned(), factor))),
        Some(number) if number > 0 => Ok(Some((name, number.saturating_mul(factor).to_string(), factor))),
        Some(_) | None => Err(PropertyError::InvalidValue {
            key,
            value: value.to_owned(),
            expected: "a whole number above 0".to_owned(),
        }),
    }
}

/// The known property that a mistyped one most likely means: the one that shares the most letter pairs.
pub fn nearest_property(name: &str) -> &'static str {
    let settable = PROPERTIES.iter().filter(|property| property.scope != Scope::Shown);
    settable.map(|property| property.name).max_by_key(|known| likeness(name, known)).unwrap_or("num.partitions")
}

/// Twice the shared letter pairs per pair of both, in thousandths (the Sørensen–Dice measure).
pub(crate) fn likeness(a: &str, b: &str) -> usize {
    let pairs = |text: &str| -> Vec<(u8, u8)> { text.as_bytes().windows(2).map(|two| (two[0], two[1])).collect() };
    let (a, mut b) = (pairs(a), pairs(b));
    let total = a.len() + b.len();
    let mut shared = 0;
    for pair in &a {
        if let Some(at) = b.iter().position(|other| other == pair) {
            b.swap_remove(at);
            shared += 1;
        }
    }
    2_000 * shared / total.max(1)
}

const fn number(
    name: &'static str,
    kind: ConfigType,
    default: &'static str,
    least: i64,
    scope: Scope,
    doc: &'static str,
) -> Property {
    Property { name, kind, default, least, scope, doc }
}

const fn other(
    name: &'static str,
    kind: ConfigType,
    default: &'static str,
    scope: Scope,
    doc: &'static str,
) -> Property {
    Property { name, kind, default, least: i64::MIN, scope, doc }
}

use ConfigType::{Boolean, Double, Int, List, Long, String as Text};
use Scope::{Broker, Cluster, Coordinator, Running, Shown, TopicDefault};

/// Every property, in the order of names. Kafka's (4.4) but for `log.durability`, `log.dir.reserve.bytes`.
#[rustfmt::skip]
pub const PROPERTIES: &[Property] = &[
    other("advertised.listeners", List, "", Shown, "the addresses that clients are told"),
    other("allow.everyone.if.no.acl.found", Boolean, "false", Broker, "the authorizer allows every operation on a resource that has no ACL"),
    other("authorizer.class.name", Text, "", Broker, "the class name of Kafka's StandardAuthorizer turns the authorizer on, whatever authorizer.enable says"),
    other("authorizer.enable", Boolean, "false", Broker, "check every request against the ACLs; set it on all brokers"),
    other("auto.create.topics.enable", Boolean, "true", Broker, "create a topic when a client asks for its metadata"),
    other("auto.grow.replicas.enable", Boolean, "true", Cluster, "topics that left the number of their replicas to the cluster get as many as there are brokers, and more when brokers join, up to default.replication.factor"),
    number("broker.heartbeat.interval.ms", Int, "2000", 1, Broker, "how often the broker tells the coordinator that it lives"),
    other("broker.id", Int, "-1", Shown, "this broker"),
    other("broker.rack", Text, "", Shown, "where this broker stands"),
    number("broker.session.timeout.ms", Int, "9000", 1_000, Coordinator, "a broker that is silent for this long is fenced"),
    other("compression.type", Text, "producer", TopicDefault("compression.type"), "what batches are stored as; producer leaves them as sent"),
    number("connection.authentication.timeout.ms", Int, "10000", 1, Broker, "a connection that takes longer for its TLS handshake and login is closed"),
    number("connection.failed.authentication.delay.ms", Int, "100", 0, Broker, "how long the refusal of a login is delayed"),
    number("connections.max.idle.ms", Long, "600000", 1, Broker, "a connection without traffic is closed after this long"),
    number("connections.max.reauth.ms", Long, "0", 0, Broker, "a SASL client must log in again after this long (KIP-368); 0 for never"),
    number("coordinator.election.timeout.ms", Int, "1000", 600, Coordinator, "coordinators elect a new leader after this long without a heartbeat; must exceed two round trips plus one disk sync; at most 60000"),
    number("coordinator.heartbeat.interval.ms", Int, "100", 10, Coordinator, "how often the leading coordinator sends heartbeats; at most a third of coordinator.election.timeout.ms"),
    number("coordinator.replacement.delay.ms", Long, "600000", 1, Coordinator, "a coordinator that is silent for this long is replaced by a spare one, if there is any"),
    number("coordinator.store.memory.bytes", Long, "67108864", 1_048_576, Coordinator, "write buffers and cache of the coordinator's store; the default follows node.memory.bytes"),
    number("coordinators", Int, "3", 1, Cluster, "how many coordinators there should be: 1, 3 or 5; unless set, 3 and whatever more were put there by hand"),
    number("default.replication.factor", Int, "3", 1, Coordinator, "replicas of a topic whose creator does not say; unless set, as many as there are brokers if those are fewer"),
    other("errors.deadletterqueue.auto.create.topics.enable", Boolean, "false", Broker, "create a share group's dead-letter topic if it is missing"),
    other("errors.deadletterqueue.topic.name.prefix", Text, "dlq.", Running, "the required start of dead-letter topic names"),
    number("fetch.max.bytes", Int, "57671680", 1_024, Broker, "the most one fetch answers, whatever the client asks"),
    number("follower.replication.throttled.rate", Long, "9223372036854775807", 1, Running, "bytes per second for all replicas moved to this broker; by default the rate adapts to the latency of producers; in-sync replicas are never throttled"),
    number("group.consumer.assignment.interval.ms", Int, "1000", 0, Running, "the least time between two assignments of a consumer group"),
    other("group.consumer.assignors", List, "uniform,range,load", Running, "the assignors that members may ask for; the first is the default"),
    number("group.consumer.heartbeat.interval.ms", Int, "5000", 1, Running, "how often members of a consumer group send heartbeats"),
    number("group.consumer.load.interval.ms", Int, "30000", 1_000, Running, "how often the load assignor checks a group's balance"),
    number("group.consumer.load.threshold.percent", Int, "10", 1, Running, "the load assignor moves partitions when the busiest member has this much more traffic than necessary"),
    number("group.consumer.max.assignment.interval.ms", Int, "15000", 0, Running, "the highest consumer.assignment.interval.ms that a group may set"),
    number("group.consumer.max.heartbeat.interval.ms", Int, "15000", 1, Running, "the highest consumer.heartbeat.interval.ms that a group may set"),
    number("group.consumer.max.session.timeout.ms", Int, "60000", 1, Running, "the highest consumer.session.timeout.ms that a group may set"),
    number("group.consumer.max.size", Int, "2147483647", 1, Running, "the most members of a consumer group"),
    other("group.consumer.migration.policy", Text, "bidirectional", Running, "how a live group may change between classic and consumer: bidirectional, upgrade, downgrade or disabled"),
    number("group.consumer.min.assignment.interval.ms", Int, "0", 0, Running, "the lowest consumer.assignment.interval.ms that a group may set"),
    number("group.consumer.min.heartbeat.interval.ms", Int, "5000", 1, Running, "the lowest consumer.heartbeat.interval.ms that a group may set"),
    number("group.consumer.min.session.timeout.ms", Int, "45000", 1, Running, "the lowest consumer.session.timeout.ms that a group may set"),
    number("group.consumer.session.timeout.ms", Int, "45000", 1, Running, "a member of a consumer group is removed after this long without a heartbeat"),
    number("group.initial.rebalance.delay.ms", Int, "3000", 0, Coordinator, "how long an empty group waits for more members before its first rebalance"),
    number("group.max.session.timeout.ms", Int, "1800000", 1, Coordinator, "the longest session timeout a member may ask for"),
    number("group.max.size", Int, "2147483647", 1, Coordinator, "the most members of a group"),
    number("group.min.session.timeout.ms", Int, "6000", 1, Coordinator, "the shortest session timeout a member may ask for"),
    number("group.share.delivery.count.limit", Int, "5", 2, Running, "the most deliveries of a record to a share group"),
    number("group.share.heartbeat.interval.ms", Int, "5000", 1, Running, "how often members of a share group send heartbeats"),
    number("group.share.max.delivery.count.limit", Int, "10", 2, Running, "the highest share.delivery.count.limit that a group may set"),
    number("group.share.max.heartbeat.interval.ms", Int, "15000", 1, Running, "the highest share.heartbeat.interval.ms that a group may set"),
    number("group.share.max.partition.max.record.locks", Int, "4000", 100, Running, "the highest share.partition.max.record.locks that a group may set"),
    number("group.share.max.record.lock.duration.ms", Int, "60000", 1_000, Running, "the highest share.record.lock.duration.ms that a group may set"),
    number("group.share.max.session.timeout.ms", Int, "60000", 1, Running, "the highest share.session.timeout.ms that a group may set"),
    number("group.share.max.share.sessions", Int, "2000", 1, Broker, "the most share consumers that fetch from this broker"),
    number("group.share.max.size", Int, "200", 1, Running, "the most members of a share group"),
    number("group.share.min.delivery.count.limit", Int, "2", 2, Running, "the lowest share.delivery.count.limit that a group may set"),
    number("group.share.min.heartbeat.interval.ms", Int, "5000", 1, Running, "the lowest share.heartbeat.interval.ms that a group may set"),
    number("group.share.min.partition.max.record.locks", Int, "100", 100, Running, "the lowest share.partition.max.record.locks that a group may set"),
    number("group.share.min.record.lock.duration.ms", Int, "15000", 1_000, Running, "the lowest share.record.lock.duration.ms that a group may set"),
    number("group.share.min.session.timeout.ms", Int, "45000", 1, Running, "the lowest share.session.timeout.ms that a group may set"),
    number("group.share.partition.max.record.locks", Int, "2000", 100, Running, "the most records of a partition that a share group has in flight"),
    number("group.share.record.lock.duration.ms", Int, "30000", 1_000, Running, "an unacknowledged record is delivered again after this long"),
    number("group.share.session.timeout.ms", Int, "45000", 1, Running, "a member of a share group is removed after this long without a heartbeat"),
    other("http.metrics.principals", Text, "", Broker, "principals that may read metrics without an ACL, separated by semicolons"),
    other("http.security", Text, "auto", Broker, "off; optional offers TLS; required demands TLS and a login; auto is required with http.ssl.keystore.location and otherwise follows node.authentication"),
    other("http.ssl.key.location", Text, "", Broker, "PEM file with the HTTP port's private key; if empty, the key is in http.ssl.keystore.location"),
    other("http.ssl.keystore.location", Text, "", Broker, "PEM file with the HTTP port's certificate chain; if empty, the node's certificate; reloaded when it changes"),
    other("http.ssl.truststore.location", Text, "", Broker, "PEM file with the CAs of HTTP client certificates; if empty, the cluster's CA"),
    number("leader.replication.throttled.rate", Long, "9223372036854775807", 1, Running, "bytes per second that each broker may copy from this one for replicas moved there"),
    other("listener.security.protocol.map", Text, "", Broker, "NAME:PROTOCOL for each listener that is not named PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL; if empty, those are PLAINTEXT"),
    other("listeners", List, "", Shown, "the addresses that the broker listens on"),
    number("log.cleaner.backoff.ms", Long, "15000", 1, Running, "how often the cleaner looks for logs that are due"),
    number("log.cleaner.dedupe.buffer.size", Long, "134217728", 1_024, Running, "memory for the key maps of all cleaner threads; a log with more keys takes more passes; the default follows node.memory.bytes"),
    number("log.cleaner.delete.retention.ms", Long, "86400000", 0, TopicDefault("delete.retention.ms"), "how long compaction keeps a tombstone"),
    other("log.cleaner.enable", Boolean, "true", Broker, "false: this broker compacts nothing"),
    number("log.cleaner.io.max.bytes.per.second", Long, "9223372036854775807", 1, Running, "limits the reads and writes of all cleaner threads together"),
    number("log.cleaner.max.compaction.lag.ms", Long, "9223372036854775807", 1, TopicDefault("max.compaction.lag.ms"), "the longest that a record stays uncompacted"),
    other("log.cleaner.min.cleanable.ratio", Double, "0.5", TopicDefault("min.cleanable.dirty.ratio"), "how much of a log must be uncompacted before compaction runs"),
    number("log.cleaner.min.compaction.lag.ms", Long, "0", 0, TopicDefault("min.compaction.lag.ms"), "the shortest that a record stays uncompacted"),
    number("log.cleaner.threads", Int, "1", 1, Running, "how many logs are compacted at a time; at most 64 are used"),
    other("log.cleanup.policy", List, "delete", TopicDefault("cleanup.policy"), "delete old segments, compact by key, or both"),
    number("log.dir.reserve.bytes", Long, "67108864", 0, Broker, "below this much free space of a log directory produces are refused"),
    other("log.dirs", List, "", Shown, "where the logs are"),
    other("log.durability", Text, "flushed", TopicDefault("durability"), "flushed: acknowledged means on disk; replicated: in the page cache of the in-sync replicas; the file of the leading coordinator counts once, later changes are AlterConfigs on all brokers or on a topic"),
    number("log.flush.interval.messages", Long, "9223372036854775807", 1, TopicDefault("flush.messages"), "flush after this many records"),
    number("log.flush.interval.ms", Long, "5", 0, TopicDefault("flush.ms"), "flush at the latest this long after the first unflushed record"),
    number("log.flush.offset.checkpoint.interval.ms", Int, "60000", 1, Broker, "how often recovery points are written"),
    number("log.flush.start.offset.checkpoint.interval.ms", Int, "60000", 1, Broker, "how often log start offsets are written"),
    number("log.index.interval.bytes", Int, "4096", 0, TopicDefault("index.interval.bytes"), "bytes of log between two index entries"),
    number("log.index.size.max.bytes", Int, "10485760", 12, TopicDefault("segment.index.bytes"), "the largest index of a segment"),
    number("log.journal.bytes", Long, "1073741824", 1_048_576, Broker, "the largest size of a log directory's journal, which bounds the replay after a crash"),
    other("log.journal.enable", Boolean, "true", Broker, "make small appends to all logs of a directory durable with one sync; needs feature level 11"),
    number("log.message.timestamp.after.max.ms", Long, "3600000", 0, TopicDefault("message.timestamp.after.max.ms"), "how far a timestamp may lie in the future"),
    number("log.message.timestamp.before.max.ms", Long, "9223372036854775807", 0, TopicDefault("message.timestamp.before.max.ms"), "how far a timestamp may lie in the past"),
    other("log.message.timestamp.type", Text, "CreateTime", TopicDefault("message.timestamp.type"), "whose clock stamps records: the producer's or the broker's"),
    other("log.preallocate", Boolean, "false", TopicDefault("preallocate"), "true has no effect and gives a warning: segment files grow as records are appended"),
    number("log.retention.bytes", Long, "-1", -1, TopicDefault("retention.bytes"), "bytes kept per partition; -1 for no limit"),
    number("log.retention.check.interval.ms", Long, "300000", 1, Broker, "how often old segments are looked for"),
    number("log.retention.ms", Long, "604800000", -1, TopicDefault("retention.ms"), "how long records are kept; -1 for ever"),
    number("log.roll.jitter.ms", Long, "0", 0, TopicDefault("segment.jitter.ms"), "spreads closing by time over this long"),
    number("log.roll.ms", Long, "604800000", 1, TopicDefault("segment.ms"), "a segment is closed at this age"),
    number("log.scrub.bytes.per.second", Long, "8388608", 0, Broker, "how fast the background scrub reads the logs to verify their checksums; 0 turns it off"),
    number("log.scrub.interval.ms", Long, "604800000", 100, Broker, "time between the starts of two scrub passes; the first starts within ten minutes of the broker"),
    number("log.segment.bytes", Int, "1073741824", 1_048_576, TopicDefault("segment.bytes"), "a segment is closed at this size"),
    number("log.segment.delete.delay.ms", Long, "60000", 0, TopicDefault("file.delete.delay.ms"), "how long a deleted segment's file stays"),
    number("max.connections", Int, "2147483647", 0, Broker, "the most connections at a time"),
    number("max.connections.per.ip", Int, "2147483647", 0, Broker, "the most connections of one address at a time"),
    other("max.connections.per.ip.overrides", Text, "", Broker, "a list of IP:COUNT that replaces max.connections.per.ip for these addresses"),
    number("max.incremental.fetch.session.cache.slots", Int, "1000", 0, Broker, "the most fetch sessions kept (KIP-227)"),
    number("message.max.bytes", Int, "1048588", 0, TopicDefault("max.message.bytes"), "the largest batch accepted, as sent"),
    number("metadata.max.lag.ms", Int, "300000", 1_000, Broker, "a broker whose metadata is this far behind the coordinators' stops serving; at a tenth of it, health fails"),
    number("min.insync.replicas", Int, "1", 1, TopicDefault("min.insync.replicas"), "fewer in-sync replicas than this refuse acks=all; the file counts at the cluster's first start only, later changes are AlterConfigs on all brokers or on a topic"),
    other("node.authentication", Text, "auto", Broker, "whether nodes must prove their identity to each other: off, optional, required, or auto for required once the node has a CA"),
    number("node.certificate.lifetime.ms", Long, "7776000000", 3_000, Broker, "validity of the node certificates that this node issues; they are renewed after a third of it"),
    other("node.id", Int, "-1", Shown, "this node"),
    number("node.memory.bytes", Long, "0", 0, Broker, "the memory that the defaults of buffers must fit into; 0 for the limit of the node's cgroup"),
    number("node.shutdown.timeout.ms", Int, "80000", 1_000, Broker, "a node whose shutdown takes longer exits with status 1 and recovers at its next start"),
    other("node.tls.dir", Text, "", Broker, "directory with ca.pem, and with ca.key or node.pem and node.key; if empty, identity/ in the data directory"),
    other("node.tls.hosts", Text, "", Broker, "more DNS names and IP addresses for the node certificate, with commas between"),
    number("num.io.threads", Int, "0", 0, Broker, "threads that append to logs; 0 for one per core, at most 8"),
    number("num.partitions", Int, "1", 1, Coordinator, "partitions of a topic whose creator does not say"),
    number("num.recovery.threads.per.data.dir", Int, "2", 1, Broker, "threads that open the logs of a directory at start"),
    number("offset.metadata.max.bytes", Int, "4096", 0, Coordinator, "the longest metadata of a committed offset"),
    number("offsets.retention.check.interval.ms", Long, "600000", 1, Coordinator, "how often expired offsets are looked for"),
    number("offsets.retention.minutes", Int, "10080", 1, Coordinator, "how long an empty group keeps its offsets"),
    number("producer.id.expiration.ms", Int, "86400000", 1, Broker, "an idle producer's sequence state is kept this long"),
    number("queued.max.request.bytes", Long, "134217728", 1_048_576, Broker, "bytes of all requests under way; more are not read from their sockets; the default follows node.memory.bytes"),
    number("queued.max.requests", Int, "500", 1, Broker, "produce requests that wait for one worker thread"),
    number("quota.window.size.seconds", Int, "1", 1, Broker, "how many seconds of unused quota a client can save for a burst"),
    number("replica.alter.log.dirs.io.max.bytes.per.second", Long, "9223372036854775807", 1, Running, "understood for Kafka's tools; replicas do not move between the directories of a broker"),
    number("replica.fetch.backoff.ms", Int, "1000", 1, Broker, "the longest that a follower leaves a partition alone that its leader cannot serve"),
    number("replica.fetch.max.bytes", Int, "1048576", 1_024, Broker, "bytes that a follower asks for per partition at a time"),
    number("replica.fetch.response.max.bytes", Int, "10485760", 1_024, Broker, "bytes that a follower asks for per fetch; the default follows node.memory.bytes"),
    number("replica.fetch.wait.max.ms", Int, "500", 1, Broker, "how long a leader may wait for news before it answers a follower"),
    number("replica.high.watermark.checkpoint.interval.ms", Long, "5000", 1, Broker, "how often high watermarks are written"),
    number("replica.lag.time.max.ms", Long, "10000", 1, Broker, "a follower that lacks something for longer than this leaves the in-sync replicas"),
    number("replica.socket.timeout.ms", Int, "30000", 1, Broker, "a leader that takes this long to answer a follower counts as gone"),
    other("sasl.enabled.mechanisms", List, "SCRAM-SHA-256,SCRAM-SHA-512", Broker, "what SASL listeners offer, of SCRAM-SHA-256, SCRAM-SHA-512, PLAIN and OAUTHBEARER"),
    other("sasl.oauthbearer.allow.unverified.audience", Boolean, "false", Broker, "accept access tokens of any audience if sasl.oauthbearer.expected.audience is empty"),
    other("sasl.oauthbearer.allow.unverified.issuer", Boolean, "false", Broker, "accept access tokens of any issuer if sasl.oauthbearer.expected.issuer is empty"),
    number("sasl.oauthbearer.clock.skew.seconds", Int, "30", 0, Broker, "the tolerance for the exp and nbf claims of an access token"),
    other("sasl.oauthbearer.expected.audience", List, "", Broker, "an access token must name one of these audiences"),
    other("sasl.oauthbearer.expected.issuer", Text, "", Broker, "the iss claim that an access token must have"),
    other("sasl.oauthbearer.jwks.endpoint.ca.location", Text, "", Broker, "PEM file with the CA of an https: JWKS URL; if empty, the system's CAs"),
    number("sasl.oauthbearer.jwks.endpoint.refresh.ms", Long, "3600000", 2_000, Broker, "how often the JWKS is downloaded; a file is read every 2 s"),
    other("sasl.oauthbearer.jwks.endpoint.url", Text, "", Broker, "https:, http: or file: URL of the public keys that sign access tokens"),
    other("sasl.oauthbearer.sub.claim.name", Text, "sub", Broker, "the claim of an access token that names the user"),
    number("sasl.server.max.receive.size", Int, "16384", 1_024, Broker, "the largest request accepted before a login"),
    other("security.bootstrap.password.file", Text, "", Broker, "file with the password of the user admin, which is created if the cluster has never had a user"),
    number("socket.request.max.bytes", Int, "104857600", 1_024, Broker, "the largest request accepted; the default follows node.memory.bytes"),
    other("ssl.client.auth", Text, "none", Broker, "whether SSL listeners ask for a client certificate: none, requested or required"),
    other("ssl.key.location", Text, "", Broker, "PEM file with the unencrypted private key; if empty, the key is in ssl.keystore.location"),
    other("ssl.keystore.location", Text, "", Broker, "PEM file with the certificate chain of TLS listeners; reloaded when it changes"),
    other("ssl.keystore.type", Text, "PEM", Broker, "only PEM is supported"),
    other("ssl.principal.mapping.rules", Text, "DEFAULT", Broker, "maps the subject of a client certificate to a user name (KIP-371)"),
    other("ssl.truststore.location", Text, "", Broker, "PEM file with the CAs of client certificates; reloaded when it changes"),
    other("ssl.truststore.type", Text, "PEM", Broker, "only PEM is supported"),
    other("super.users", Text, "", Broker, "principals that need no ACLs, separated by semicolons"),
    number("transaction.max.timeout.ms", Int, "900000", 1, Broker, "the largest transaction.timeout.ms that a producer may request"),
    number("transactional.id.expiration.ms", Int, "604800000", 1, Broker, "how long an idle transactional id is kept; applies from the producer's next start"),
    other("unclean.leader.election.enable", Boolean, "false", TopicDefault("unclean.leader.election.enable"), "true has no effect and gives a warning: only an operator starts an unclean election"),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_sorted_and_its_defaults_pass_their_own_checks() {
        assert!(PROPERTIES.windows(2).all(|pair| pair[0].name < pair[1].name));
        for property in PROPERTIES.iter().filter(|property| !matches!(property.scope, Scope::Shown | Scope::Cluster)) {
            check(property, property.default).unwrap();
        }
    }

    #[test]
    fn every_topic_key_has_a_broker_default_of_the_same_value() {
        for key in topic_config::KEYS {
            if key.name.ends_with("replication.throttled.replicas") || topic_config::is_fixed(key.name) {
                assert!(default_of_topic_key(key.name).is_none());
                continue;
            }
            let property = default_of_topic_key(key.name).unwrap_or_else(|| panic!("{} has no default", key.name));
            assert_eq!(property.default, key.default, "{}", key.name);
        }
    }

    #[test]
    fn an_unknown_name_is_refused_with_the_nearest_one() {
        let error = Properties::parse([("num.partition", "3")]).unwrap_err();
        assert_eq!(error, PropertyError::UnknownKey { key: "num.partition".into(), nearest: "num.partitions" });
        let error = Properties::parse([("group.initial.rebalance.delay", "0")]).unwrap_err();
        assert!(error.to_string().contains("group.initial.rebalance.delay.ms"), "{error}");
    }

    #[test]
    fn values_out_of_range_and_shown_names_are_refused() {
        for (name, value) in [("num.partitions", "0"), ("max.connections", "4294967296"), ("log.durability", "maybe")] {
            let error = Properties::parse([(name, value)]).unwrap_err();
            assert!(matches!(error, PropertyError::InvalidValue { key, .. } if key == name), "{error}");
        }
        assert_eq!(
            Properties::parse([("broker.id", "3")]).unwrap_err(),
            PropertyError::NotSettable { key: "broker.id" }
        );
        let error = Properties::parse([("coordinators", "3")]).unwrap_err().to_string();
        assert!(error.contains("cluster config set coordinators"), "{error}");
    }

    #[test]
    fn milliseconds_win_over_hours_whatever_their_order() {
        for pairs in [
            [("log.retention.ms", "5"), ("log.retention.hours", "1")],
            [("log.retention.hours", "1"), ("log.retention.ms", "5")],
        ] {
            assert_eq!(Properties::parse(pairs).unwrap().number("log.retention.ms"), 5);
        }
        let hours = Properties::parse([("log.retention.hours", "2")]).unwrap();
        assert_eq!(hours.topic_defaults(), BTreeMap::from([("retention.ms".to_owned(), "7200000".to_owned())]));
    }

    #[test]
    fn minutes_win_over_hours_and_a_later_value_of_one_key_wins() {
        let (minutes, hours) = (("log.retention.minutes", "2"), ("log.retention.hours", "1"));
        let retention = |pairs: &[(&str, &str)]| Properties::parse(pairs.to_vec()).unwrap().number("log.retention.ms");
        assert_eq!(retention(&[hours, minutes]), 120_000);
        assert_eq!(retention(&[minutes, hours]), 120_000);
        assert_eq!(retention(&[hours, ("log.retention.hours", "-1")]), -1);
        assert_eq!(retention(&[hours, ("log.retention.ms", "5"), minutes]), 5);
    }
}
