//! Completes the settings of a controller where its image would.

use std::collections::BTreeMap;

use thalweg_broker::config::security::Protocol;

use super::Settings;
use super::layout::{Endpoint, PROTOCOL_MAP, endpoints};

/// Adds the controller listener's name and the node's id if they follow from the voters.
///
/// `variables`: those of the container, if they configure the node.
pub(super) fn complete(settings: &mut Settings, variables: Option<&BTreeMap<String, String>>) {
    let voters = voters(settings);
    // The caller reports invalid listeners.
    let listeners = endpoints(settings, "listeners").unwrap_or_default();
    let is_at_voter = |one: &Endpoint| one.name == "CONTROLLER" && voters.iter().any(|voter| voter.port == one.port);
    if listeners.iter().any(is_at_voter) {
        settings.set_default("controller.listener.names", "CONTROLLER");
    }

    // Brokers need no id, and those of ZooKeeper get their roles from it.
    let may_vote = settings.has_role("controller") && settings.value("zookeeper.connect").is_none();
    if voters.is_empty() || !may_vote {
        return;
    }
    if let Some(variables) = variables.filter(|_| settings.own_voter_port().is_none()) {
        apply_debezium(settings, variables);
    }

    let [only] = &voters[..] else { return };
    if only.host.is_empty() {
        settings.0.insert(VOTERS.to_owned(), format!("{}@localhost:{}", only.name, only.port));
    }
    if !has_id(settings) && settings.has_role("controller") && is_this_node(only, settings, &listeners) {
        settings.0.remove("broker.id");
        settings.0.insert("node.id".to_owned(), only.name.clone());
    }
}

/// Moves the secured controller listener of a lone node to loopback, because the coordinator has neither SASL nor key stores.
/// Returns a warning if it did.
pub(super) fn make_private(settings: &mut Settings) -> Option<String> {
    let [only] = &voters(settings)[..] else { return None };
    let (_, port) = settings.own_voter_port().zip(settings.controller_port())?;
    let listener = settings.listeners().into_iter().find(|one| one.is_controller)?;
    let has_both_roles = settings.has_role("broker") && settings.has_role("controller");
    if listener.protocol == Protocol::Plaintext || !has_both_roles || settings.value("listeners").is_none() {
        return None;
    }

    let name = listener.name.to_ascii_uppercase();
    let is_other = |item: &&str| item.split(':').next().is_none_or(|own| !own.trim().eq_ignore_ascii_case(&name));
    for (key, own) in [
        ("listeners", Some(format!("{name}://127.0.0.1:{port}"))),
        ("advertised.listeners", None),
        (PROTOCOL_MAP, Some(format!("{name}:PLAINTEXT"))),
    ] {
        let items: Vec<&str> = settings.list(key).filter(is_other).chain(own.as_deref()).collect();
        let value = items.join(",");
        settings.0.insert(key.to_owned(), value);
    }
    settings.0.insert(VOTERS.to_owned(), format!("{}@127.0.0.1:{port}", only.name));
    Some(format!(
        "the controller listener {name} has no TLS or SASL here, so it listens only on 127.0.0.1, where no other container \
         can reach it; docs/operate/certificates.md shows how to secure traffic between nodes"
    ))
}

/// Debezium's image has its own variables for the id and the roles.
fn apply_debezium(settings: &mut Settings, variables: &BTreeMap<String, String>) {
    if let Some(role) = variables.get("NODE_ROLE").map(|role| role.trim()) {
        settings.set_default("process.roles", if role == "combined" { "broker,controller" } else { role });
    }
    if let Some(id) = variables.get("NODE_ID").or(variables.get("BROKER_ID")).filter(|_| !has_id(settings)) {
        settings.0.insert("node.id".to_owned(), id.trim().to_owned());
    }
}

/// A broker that names neither its id nor its roles must not take the place of the voter, and found a second cluster.
fn is_this_node(voter: &Endpoint, settings: &Settings, listeners: &[Endpoint]) -> bool {
    let is_local = |host: &str| ["", "localhost", "127.0.0.1", "[::1]", "0.0.0.0", "[::]"].contains(&host);
    let advertised = endpoints(settings, "advertised.listeners").unwrap_or_default();
    let is_own_name = listeners.iter().chain(&advertised).any(|one| one.host == voter.host);
    let listens_there = settings.controller_port() == Some(voter.port)
        && listeners.iter().any(|one| one.port == voter.port && is_local(&one.host));
    settings.value("process.roles").is_some() || is_local(&voter.host) || is_own_name || listens_there
}

fn has_id(settings: &Settings) -> bool {
    ["node.id", "broker.id"].iter().any(|key| settings.value(key).is_some_and(|id| id != "-1"))
}

/// Each has its id as its name. Empty if one is malformed, which the caller reports.
fn voters(settings: &Settings) -> Vec<Endpoint> {
    let parse = |text: &str| {
        let (id, address) = text.split_once('@')?;
        let (host, port) = address.rsplit_once(':')?;
        Some(Endpoint { name: id.parse::<u32>().ok()?.to_string(), host: host.to_owned(), port: port.parse().ok()? })
    };
    settings.list(VOTERS).map(parse).collect::<Option<_>>().unwrap_or_default()
}

const VOTERS: &str = "controller.quorum.voters";
