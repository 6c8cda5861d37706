//! Translates the settings of a broker that used ZooKeeper.

use anyhow::{Result, bail};

use super::Settings;

/// The nodes with which a broker that had `zookeeper.connect` forms its cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cluster {
    Alone,
    /// Those that the settings or flags name.
    Named,
    /// Brokers 1 to 3, at the host names that this broker's own name suggests.
    Inferred,
}

/// Replaces `zookeeper.connect` with roles, and returns `None` without it. `has_coordinators`: flags name the cluster.
///
/// # Errors
/// The broker seems to be one of several, and nothing names the others.
pub(super) fn replace_connect(
    settings: &mut Settings,
    has_coordinators: bool,
    may_infer: bool,
) -> Result<Option<Cluster>> {
    if settings.0.remove("zookeeper.connect").is_none_or(|address| address.is_empty()) {
        return Ok(None);
    }
    if settings.value("controller.quorum.voters").is_some() {
        let roles = if settings.own_voter_port().is_some() { "broker,controller" } else { "broker" };
        settings.0.entry("process.roles".to_owned()).or_insert_with(|| roles.to_owned());
        return Ok(Some(Cluster::Named));
    }
    if has_coordinators || settings.value("controller.quorum.bootstrap.servers").is_some() {
        return Ok(Some(Cluster::Named));
    }

    if let Some(voters) = inferred_voters(settings).filter(|_| may_infer) {
        settings.0.insert("controller.quorum.voters".to_owned(), voters);
        settings.0.entry("process.roles".to_owned()).or_insert_with(|| "broker,controller".to_owned());
        return Ok(Some(Cluster::Inferred));
    }

    // Among numbered brokers at most one has the id 1, so at least one container of a cluster stops with this message.
    let id =
        ["broker.id", "node.id"].into_iter().find(|key| settings.value(key).is_some_and(|id| id != "1" && id != "-1"));
    if let Some(key) = id.or(replica_count_above(1, settings)) {
        bail!(
            "Thalweg does not use ZooKeeper, so this broker would form its own cluster, but {key}={} suggests that there \
             are others. If it is the only broker, remove zookeeper.connect (KAFKA_ZOOKEEPER_CONNECT). {}",
            settings.value(key).unwrap_or_default(),
            advice_for_several(settings)
        );
    }
    Ok(Some(Cluster::Alone))
}

/// What to tell a broker that looks like one of three, but has neither a quorum nor `zookeeper.connect`. Users remove that
/// together with ZooKeeper's service.
pub(super) fn missing_voters(settings: &Settings) -> Option<String> {
    let has_quorum = settings.0.keys().any(|key| QUORUM.contains(&key.as_str()));
    let voters = inferred_voters(settings).filter(|_| !has_quorum)?;
    Some(format!(
        "this broker's name and replication factor suggest three brokers, but no setting names the others. If it is the \
         only broker, lower its replication factors to 1. Otherwise add this line to all of them: \
         KAFKA_CONTROLLER_QUORUM_VOTERS: {voters}"
    ))
}

/// The voters of broker 1, 2 or 3, if it needs three replicas and advertises a host that is numbered like itself.
///
/// A wrong guess forms no cluster, because all voters must found it together. A higher id might belong to a second cluster.
fn inferred_voters(settings: &Settings) -> Option<String> {
    let id = ["broker.id", "node.id"].into_iter().find_map(|key| settings.value(key))?;
    if !["1", "2", "3"].contains(&id) || replica_count_above(2, settings).is_none() {
        return None;
    }

    // The name for outside clients may lead only to the published ports.
    let inter_broker = settings.value("inter.broker.listener.name").unwrap_or("PLAINTEXT");
    let mut listeners: Vec<_> = settings.list("advertised.listeners").filter_map(|one| one.split_once("://")).collect();
    listeners.sort_by_key(|(name, _)| !name.eq_ignore_ascii_case(inter_broker));
    let listed = listeners.into_iter().filter_map(|(_, address)| Some(address.rsplit_once(':')?.0));
    let (prefix, suffix) = listed.chain(settings.value("advertised.host.name")).find_map(|host| {
        let (prefix, suffix) = host.split_once(id)?;
        let is_numbered = prefix.starts_with(|first: char| first.is_ascii_alphabetic())
            && !prefix.contains(|one| ('1'..='9').contains(&one))
            && !suffix.contains(|one: char| one.is_ascii_digit());
        is_numbered.then_some((prefix, suffix))
    })?;
    let port = settings.controller_port().unwrap_or(UNUSUAL_PORT);
    Some([1, 2, 3].map(|id| format!("{id}@{prefix}{id}{suffix}:{port}")).join(","))
}

/// The first setting that asks for more than `count` replicas.
fn replica_count_above(count: i32, settings: &Settings) -> Option<&'static str> {
    REPLICA_COUNTS.into_iter().find(|key| settings.value(key).and_then(|text| text.parse::<i32>().ok()) > Some(count))
}

/// Replaces `host.name`, `port`, `advertised.host.name` and `advertised.port`. As in Kafka 2.8, listeners override them.
pub(super) fn replace_host_and_port(settings: &mut Settings) {
    let [host, port, advertised_host, advertised_port] =
        HOST_AND_PORT.map(|key| settings.0.remove(key).filter(|value| !value.is_empty()));
    let port = port.filter(|port| port != "9092");
    let listener = |host: Option<&String>, port: Option<&String>| {
        format!("PLAINTEXT://{}:{}", host.map_or("", String::as_str), port.map_or("9092", String::as_str))
    };

    let is_advertised =
        settings.value("advertised.listeners").is_none() && (advertised_host.is_some() || advertised_port.is_some());
    if is_advertised {
        let advertised =
            listener(advertised_host.as_ref().or(host.as_ref()), advertised_port.as_ref().or(port.as_ref()));
        settings.0.insert("advertised.listeners".to_owned(), advertised);
    }
    // Several advertised listeners imply the listeners, as in Confluent's image.
    let is_single = settings.list("advertised.listeners").all(|one| one.starts_with("PLAINTEXT://"));
    if settings.value("listeners").is_none() && is_single && (is_advertised || host.is_some() || port.is_some()) {
        settings.0.insert("listeners".to_owned(), listener(host.as_ref(), port.as_ref()));
    }
}

impl Cluster {
    pub(super) fn warning(self, settings: &Settings) -> String {
        match self {
            Cluster::Alone => format!(
                "Thalweg does not use ZooKeeper, and this broker is a cluster of its own. {}",
                advice_for_several(settings)
            ),
            Cluster::Inferred => format!(
                "Thalweg does not use ZooKeeper. This broker's name suggests KAFKA_CONTROLLER_QUORUM_VOTERS: {}, and a new \
                 cluster waits for all three. If the brokers have other names, add that line to each, with their names. If \
                 this is the only broker, remove zookeeper.connect (KAFKA_ZOOKEEPER_CONNECT)",
                settings.value("controller.quorum.voters").unwrap_or_default()
            ),
            Cluster::Named => "Thalweg does not use ZooKeeper; zookeeper.connect has no effect".to_owned(),
        }
    }
}

fn advice_for_several(settings: &Settings) -> String {
    let (port, parts) = match settings.controller_port() {
        Some(port) => (port, "ids, service names and controller ports"),
        None => (UNUSUAL_PORT, "ids and service names"),
    };
    format!(
        "For several brokers, give each its own KAFKA_BROKER_ID, and add this line to all of them, with their {parts}: \
         KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka1:{port},2@kafka2:{port},3@kafka3:{port}"
    )
}

/// Brokers often serve clients on the ports from 9092 up.
pub(super) const UNUSUAL_PORT: u16 = 9190;

const QUORUM: [&str; 2] = ["controller.quorum.voters", "controller.quorum.bootstrap.servers"];

const HOST_AND_PORT: [&str; 4] = ["host.name", "port", "advertised.host.name", "advertised.port"];

const REPLICA_COUNTS: [&str; 4] = [
    "offsets.topic.replication.factor",
    "default.replication.factor",
    "transaction.state.log.replication.factor",
    "min.insync.replicas",
];
