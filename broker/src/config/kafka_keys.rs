//! Classifies Kafka's broker properties and group keys (as of 4.4) that are not in Thalweg's own tables.

use super::{groups, jaas, properties};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Support {
    Supported,
    /// Describes the node's identity or addresses. Holds the equivalent flag.
    Layout(&'static str),
    NotNeeded,
    /// Ignoring it would weaken security or durability. Holds the reason and the fix.
    Refused(&'static str),
    Unknown,
}

pub fn support(key: &str, value: &str) -> Support {
    if let Some((_, flag)) = LAYOUT.iter().find(|(name, _)| *name == key) {
        return Support::Layout(flag);
    }
    // Without users it is the login with which one of Kafka's brokers calls another. Without options, its syntax is not checked.
    if key.ends_with("sasl.jaas.config")
        && (!value.contains('=') || jaas::users_in(value).is_ok_and(|users| users.is_empty()))
    {
        return Support::NotNeeded;
    }
    if properties::is_known(key) {
        return Support::Supported;
    }
    let of_listener = without_listener(key);
    let key = of_listener.unwrap_or(key);
    let value = value.replace(' ', "");
    match RESTRICTED.iter().find(|(keys, ..)| matches_any(keys, key)) {
        Some((_, safe, _)) if value.is_empty() || matches_any(safe, &value.to_ascii_lowercase()) => Support::NotNeeded,
        Some((.., reason)) => Support::Refused(reason),
        None if matches_any(NOT_NEEDED, key) => Support::NotNeeded,
        None if of_listener.is_some() => Support::Refused("it cannot be set for one listener"),
        None => Support::Unknown,
    }
}

/// Explains a Kafka setting that Thalweg does not have. `None` for its own properties and for unknown keys.
pub fn why_not_a_property(key: &str, value: &str) -> Option<String> {
    match support(key, value) {
        Support::NotNeeded => {
            Some(format!("{key} is a Kafka setting that is not needed here and would have no effect; leave it out"))
        }
        Support::Layout(flag) => Some(format!("{key} cannot be set as a property; use {flag} of `thalweg start`")),
        Support::Refused(reason) => Some(format!("{key} is not supported: {reason}")),
        Support::Supported | Support::Unknown => None,
    }
}

/// The behaviour that stays on here although this value of an unneeded key turns it off in Kafka.
///
/// Released versions start with these values, so they are not refused.
pub fn what_stays_on(key: &str, value: &str) -> Option<&'static str> {
    let key = without_listener(key).unwrap_or(key);
    ALWAYS_ON
        .iter()
        .find(|(name, off, _)| *name == key && value.trim().eq_ignore_ascii_case(off))
        .map(|(.., what)| *what)
}

/// Whether a group has this key in Kafka, and not here.
pub fn is_needless_group_key(key: &str) -> bool {
    matches_any(GROUP_KEYS, key) && groups::definition(key).is_none()
}

/// Whether a node starts although it cannot use this key or its value. Earlier releases skipped these keys.
pub fn is_optional(key: &str) -> bool {
    let key = without_listener(key).unwrap_or(key);
    key != "remote.log.storage.system.enable" && matches_any(OPTIONAL, key)
}

fn without_listener(key: &str) -> Option<&str> {
    Some(key.strip_prefix("listener.name.")?.split_once('.')?.1)
}

/// `patterns` are separated by white space, and each may have one `*`.
pub fn matches_any(patterns: &str, text: &str) -> bool {
    patterns.split_whitespace().any(|pattern| match pattern.split_once('*') {
        Some((start, end)) => text.starts_with(start) && text.ends_with(end),
        None => text == pattern,
    })
}

const LAYOUT: &[(&str, &str)] = &[
    ("advertised.listeners", "--advertised"),
    ("broker.id", "--broker-id"),
    ("broker.rack", "--rack"),
    ("controller.listener.names", "--coordinator-listen"),
    ("controller.quorum.bootstrap.servers", "--coordinators"),
    ("controller.quorum.voters", "--coordinator-peers"),
    ("inter.broker.listener.name", "--inter-broker-listener"),
    ("listeners", "--listen"),
    ("log.dir", "--data-dir"),
    ("log.dirs", "--data-dir"),
    ("metadata.log.dir", "--data-dir"),
    ("node.id", "--broker-id"),
    ("process.roles", "--roles"),
    ("security.inter.broker.protocol", "--inter-broker-listener"),
];

/// Keys, their harmless values in lower case, and the reason to refuse any other value.
#[rustfmt::skip]
const RESTRICTED: &[(&str, &str, &str)] = &[
    ("zookeeper.connect", "", "Thalweg does not use ZooKeeper, so each broker would form its own cluster; remove it, and for several nodes set controller.quorum.voters"),
    ("host.name advertised.host.name advertised.port", "", "use listeners and advertised.listeners"),
    ("port", "9092", "use listeners"),
    ("remote.log.storage.system.enable confluent.tier.enable rsm.config.* rlmm.config.*", "false", "tiered storage needs no plugin; replace it with remote.storage.url (docs/operate/tiering.md)"),
    ("remote.storage.enable", "false", "it is a topic key; its default for all topics is log.remote.storage.enable"),
    ("transaction.two.phase.commit.enable", "false", "two-phase commit is not supported"),
    ("cordoned.log.dirs", "", "only whole brokers can be cordoned; see `thalweg broker cordon --help`"),
    ("config.providers", "", "placeholders are not expanded; write the values themselves"),
    ("client.users client.passwords", "", "it applies only as a variable of a node with a SASL listener; add such a listener, or remove it"),
    ("*.policy.class.name *.callback.class *.callback.handler.class *sasl.login.class principal.builder.class ssl.engine.factory.class ssl.provider security.providers sasl.oauthbearer.jwt.*", "org.apache.kafka.common.security.*", "Java plugins cannot be loaded"),
    ("ssl.*.credentials ssl.*.filename", "", "it applies only as a variable of a node with a TLS listener; add such a listener, or remove it"),
    ("ssl.*.password", "", "the passwords are ssl.keystore.password, ssl.key.password and ssl.truststore.password"),
    ("ssl.keystore.key ssl.keystore.certificate.chain ssl.truststore.certificates", "", "put the PEM text into files, and set ssl.keystore.location and ssl.truststore.location"),
    ("ssl.enabled.protocols", "tlsv1.2* *tlsv1.2", "TLS 1.2 and 1.3 are always enabled"),
    ("ssl.cipher.suites", "", "the cipher suites cannot be changed"),
];

/// Keys, the value that means off, and what happens all the same.
#[rustfmt::skip]
const ALWAYS_ON: &[(&str, &str, &str)] = &[
    ("broker.id.generation.enable", "false", "a broker without node.id is given an id"),
    ("follower.fetch.last.tiered.offset.enable", "false", "a new replica of a tiered partition copies only what the bucket lacks"),
    ("log.message.downconversion.enable", "false", "records are converted for old consumers, unless their topic sets message.downconversion.enable=false"),
    ("ssl.endpoint.identification.algorithm", "", "nodes verify each other's certificates"),
    ("transaction.partition.verification.enable", "false", "each transactional write is verified, so that no transaction hangs"),
];

const OPTIONAL: &str = "
    auto.leader.rebalance.enable controlled.shutdown.enable group.coordinator.rebalance.protocols group.share.enable
    leader.imbalance.check.interval.seconds log.local.retention.* log.remote.* remote.* replica.selector.class
    rlmm.config.* rsm.config.*";

/// Internal topics, thread pools, buffers, JMX, and the tuning of components that Thalweg does not have.
const NOT_NEEDED: &str = "
    add.partitions.to.txn.* auto.include.jmx.reporter background.threads
    broker.id.generation.enable config.providers.* confluent.* controlled.shutdown.*
    controller.performance.* controller.quorum.*.ms controller.quorum.*.bytes controller.quorum.auto.join.enable
    controller.socket.timeout.ms delegation.token.* early.start.listeners
    follower.fetch.last.tiered.offset.enable group.*.offload.enable group.consumer.regex.* group.coordinator.*
    group.share.*assignment.interval.ms group.share.*.class.name group.share.assignors
    group.share.initialize.retry.interval.ms group.streams.*
    initial.broker.registration.timeout.ms inter.broker.protocol.version internal.metadata.* kafka.metrics.*
    leader.imbalance.* log.cleaner.io.buffer.* log.dir.failure.timeout.ms log.flush.scheduler.interval.ms
    log.initial.task.delay.ms log.message.downconversion.enable log.message.format.version
    log.roll.jitter.hours max.request.partition.size.limit metadata.log.* metadata.max.* metric.reporters
    metrics.* num.network.threads num.replica.* offsets.commit.* offsets.load.buffer.size offsets.topic.*
    producer.id.expiration.check.interval.ms *.purgatory.purge.interval.requests *quota.window.num
    *.quota.window.size.seconds remote.fetch.* remote.list.offsets.* remote.log.*
    replica.fetch.min.bytes
    replica.socket.receive.buffer.bytes request.timeout.ms reserved.broker.max.id sasl.kerberos.* sasl.login.*
    sasl.mechanism.*.protocol sasl.oauthbearer.assertion.* sasl.oauthbearer.client.*
    sasl.oauthbearer.jwks.endpoint.retry.* sasl.oauthbearer.scope* sasl.oauthbearer.token.endpoint.url
    server.max.startup.time.ms share.coordinator.* socket.connection.setup.* socket.listen.backlog.size
    socket.*.buffer.bytes ssl.allow.* ssl.*.algorithm ssl.protocol ssl.secure.random.implementation telemetry.max.bytes
    transaction.*.cleanup.interval.ms transaction.partition.verification.enable transaction.state.log.*
    unclean.leader.election.interval.ms unstable.* zookeeper.*";

/// Kafka's keys of groups that tune its assignors, and those of streams groups. A key that Thalweg defines takes precedence.
const GROUP_KEYS: &str = "
    consumer.assignor.offload.enable share.assignment.interval.ms share.assignor.offload.enable
    streams.acceptable.recovery.lag streams.assignment.interval.ms streams.assignor.name streams.assignor.offload.enable
    streams.heartbeat.interval.ms streams.initial.rebalance.delay.ms streams.num.standby.replicas
    streams.num.warmup.replicas streams.rack.aware.assignment.tags streams.session.timeout.ms
    streams.task.offset.interval.ms";
