//! Translates the Kafka properties for a node's roles, ids, listeners and quorum.

use std::net::{IpAddr, Ipv6Addr, SocketAddr, ToSocketAddrs};

use anyhow::{Context, Result, anyhow, bail, ensure};
use thalweg_broker::config::Properties;
use thalweg_broker::config::security::Protocol;
use thalweg_common::values;

use super::Settings;
use crate::node::config::{Listen, NodeConfig, Role};

/// `NAME://HOST:PORT`. The name is in upper case and the host may be empty.
#[derive(Clone)]
pub(super) struct Endpoint {
    pub name: String,
    pub host: String,
    pub port: u16,
}

pub(super) fn apply(settings: &Settings, config: &mut NodeConfig) -> Result<()> {
    if settings.value("process.roles").is_some() {
        let role = |name| match name {
            "broker" => Ok(Role::Broker),
            "controller" => Ok(Role::Coordinator),
            _ => bail!("process.roles has '{name}'; use broker, controller or both"),
        };
        config.roles = settings.list("process.roles").map(role).collect::<Result<_>>()?;
    }
    let id = |key: &str| {
        let text = settings.value(key).filter(|text| *text != "-1");
        text.map(|text| {
            text.parse::<i32>().ok().with_context(|| format!("{key} must be a number without quotes, not {text}"))
        })
        .transpose()
    };
    let (node_id, broker_id) = (id("node.id")?, id("broker.id")?);
    ensure!(node_id.zip(broker_id).is_none_or(|(a, b)| a == b), "node.id and broker.id differ; remove broker.id");
    config.broker.id = node_id.or(broker_id).or(config.broker.id);
    config.broker.rack = settings.value("broker.rack").map(str::to_owned).or(config.broker.rack.take());
    apply_listeners(settings, config)?;
    apply_quorum(settings, config)
}

fn apply_listeners(settings: &Settings, config: &mut NodeConfig) -> Result<()> {
    let mut listeners = endpoints(settings, "listeners")?;
    let advertised = endpoints(settings, "advertised.listeners")?;
    if listeners.is_empty() {
        // As in Confluent's image.
        listeners = advertised.iter().map(|one| Endpoint { host: String::new(), ..one.clone() }).collect();
    }
    if let Some(extra) = advertised.iter().find(|one| listeners.iter().all(|listener| listener.name != one.name)) {
        bail!("advertised.listeners has {}, which is not in listeners", extra.name);
    }
    let protocols = Properties::parse(settings.value(PROTOCOL_MAP).map(|map| (PROTOCOL_MAP, map)))?;
    let controllers: Vec<String> = settings.list("controller.listener.names").map(str::to_ascii_uppercase).collect();
    ensure!(controllers.len() <= 1, "controller.listener.names has several names; a coordinator has one listener");
    let inter_broker =
        settings.value("inter.broker.listener.name").or(settings.value("security.inter.broker.protocol"));
    if let Some(name) = controllers.iter().find(|name| Protocol::of(&protocols, name) != Protocol::Plaintext) {
        bail!(
            "the controller listener {name} must be PLAINTEXT; docs/operate/certificates.md shows how to secure traffic between nodes"
        );
    }
    check_controller_listener(settings, config, &listeners, controllers.first())?;
    let (mut listen, mut advertise) = (Vec::new(), Vec::new());
    for listener in &listeners {
        let name = &listener.name;
        let public = advertised.iter().find(|one| one.name == *name).unwrap_or(listener);
        let address = public.public_address();
        ensure!(address.is_some() || public.port == listener.port, "advertised.listeners needs a host for {name}");
        if controllers.contains(name) {
            config.coordinator.listen = listener.bind_address(&listeners)?;
            config.coordinator.advertised = address;
            continue;
        }
        listen.push(Listen { name: Some(name.clone()), address: listener.bind_address(&listeners)? });
        if let Some(address) = address {
            advertise.push(format!("{name}://{address}").parse().map_err(|cause: String| anyhow!(cause))?);
        }
    }
    if !listen.is_empty() {
        (config.broker.listen, config.broker.advertised) = (listen, advertise);
    }
    let default = listeners.iter().any(|listener| listener.name == "PLAINTEXT").then_some("PLAINTEXT");
    if let Some(name) = inter_broker.or(default).filter(|_| config.has_role(Role::Broker)) {
        config.broker.inter_broker_listener = Some(name.to_ascii_uppercase());
    }
    Ok(())
}

/// Every listener but the controller's serves Kafka clients, so a wrong or missing name would open a private port to them.
fn check_controller_listener(
    settings: &Settings,
    config: &NodeConfig,
    listeners: &[Endpoint],
    controller: Option<&String>,
) -> Result<()> {
    let is_coordinator = config.has_role(Role::Coordinator);
    let (for_controller, others): (Vec<_>, Vec<_>) = listeners.iter().partition(|one| Some(&one.name) == controller);
    // The only listener of a broker is meant for its clients, and advertised listeners need not include the controller's.
    let may_omit = others.len() == 1 && config.has_role(Role::Broker) || settings.list("listeners").next().is_none();
    if let Some(name) = controller.filter(|_| is_coordinator && for_controller.is_empty() && !may_omit) {
        let names: Vec<&str> = others.iter().map(|one| one.name.as_str()).collect();
        bail!(
            "controller.listener.names has {name}, which is not in listeners ({}); correct the name, or add {name}://HOST:PORT",
            names.join(", ")
        );
    }
    let voter_port = settings.own_voter_port().filter(|_| is_coordinator);
    let is_private = |one: &&&Endpoint| {
        one.name == "CONTROLLER"
            || (Some(one.port) == voter_port && for_controller.iter().all(|own| own.port != one.port))
    };
    if let Some(Endpoint { name, port, .. }) = others.iter().find(is_private) {
        bail!(
            "the listener {name} on port {port} has the controller's name or port, but would serve Kafka clients; set \
             controller.listener.names={name}, or give the listener another name or port"
        );
    }
    Ok(())
}

fn apply_quorum(settings: &Settings, config: &mut NodeConfig) -> Result<()> {
    let voters = settings.list("controller.quorum.voters").map(|text| {
        let voter = text.split_once('@').and_then(|(id, address)| Some((id.parse::<u32>().ok()?, address)));
        voter.with_context(|| format!("controller.quorum.voters has '{text}'; write ID@HOST:PORT"))
    });
    let voters: Vec<(u32, &str)> = voters.collect::<Result<_>>()?;
    let servers: Vec<&str> = settings.list("controller.quorum.bootstrap.servers").collect();
    if !config.has_role(Role::Coordinator) {
        let addresses = voters.iter().map(|(_, address)| *address).chain(servers);
        config.broker.coordinators.extend(addresses.map(str::to_owned));
        return Ok(());
    }
    let coordinator = &mut config.coordinator;
    let id = config.broker.id.map(i32::unsigned_abs);
    if voters.is_empty() {
        let port = coordinator.listen.port();
        let mut own = vec![format!("localhost:{port}"), format!("127.0.0.1:{port}")];
        // A wrong guess would found a second cluster, so only the first node goes by the names of its other listeners.
        if coordinator.advertised.is_none() && id.is_none_or(|id| id <= 1) {
            own.extend(service_names(settings)?.iter().map(|host| format!("{host}:{port}")));
        }
        ensure!(
            servers.iter().all(|server| own.iter().chain(&coordinator.advertised).any(|address| address == server)),
            "controller.quorum.bootstrap.servers names other nodes without their ids; list every controller in \
             controller.quorum.voters as ID@HOST:PORT"
        );
        coordinator.id = coordinator.id.or(id.map(|id| id.max(1).into()));
        return Ok(());
    }
    let id = id.filter(|id| voters.iter().any(|(voter, _)| voter == id));
    let id = id.context("the node.id of a controller must be in controller.quorum.voters")?;
    // Coordinator ids start at 1. All nodes have the same voters, so they agree on the shift.
    let shift = u64::from(voters.iter().any(|(id, _)| *id == 0));
    coordinator.id = Some(u64::from(id) + shift);
    coordinator.peers = voters.iter().map(|(id, address)| format!("{}@{address}", u64::from(*id) + shift)).collect();
    // As in Kafka, static voters reach each other at the listed addresses.
    coordinator.advertised = None;
    Ok(())
}

/// The advertised hosts that name this container. A host with a domain or another port may be shared with other nodes.
fn service_names(settings: &Settings) -> Result<Vec<String>> {
    let listeners = endpoints(settings, "listeners")?;
    let mut advertised = endpoints(settings, "advertised.listeners")?;
    advertised.retain(|one| {
        !one.host.contains(['.', ':']) && listeners.iter().any(|own| own.name == one.name && own.port == one.port)
    });
    Ok(advertised.into_iter().map(|one| one.host).collect())
}

pub(super) fn endpoints(settings: &Settings, key: &str) -> Result<Vec<Endpoint>> {
    let parse = |text| Endpoint::parse(text).with_context(|| format!("{key} has '{text}'; write NAME://HOST:PORT"));
    settings.list(key).map(parse).collect()
}

impl Endpoint {
    fn parse(text: &str) -> Option<Endpoint> {
        let (name, address) = text.split_once("://")?;
        let (host, port) = address.rsplit_once(':')?;
        let name = crate::node::config::listeners::listener_name(name).ok()?.to_ascii_uppercase();
        Some(Endpoint { name, host: host.to_owned(), port: port.parse().ok()? })
    }

    /// As in Kafka, a wildcard takes both families. It stays IPv4 if another of `all` has its port for IPv6 (KIP-797).
    fn bind_address(&self, all: &[Endpoint]) -> Result<SocketAddr> {
        let text = format!("{}:{}", self.host, self.port);
        let resolve = || text.to_socket_addrs().ok()?.min_by_key(SocketAddr::is_ipv6);
        let mut address = values::socket_address(&text).ok().or_else(resolve);
        let shares_port = self.port > 0 && all.iter().any(|other| other.port == self.port && other.host.contains(':'));
        if let Some(wildcard) = address.as_mut().filter(|address| address.ip().is_unspecified() && !shares_port) {
            wildcard.set_ip(Ipv6Addr::UNSPECIFIED.into());
        }
        address.with_context(|| format!("listeners: cannot resolve {}; omit the host to use all interfaces", self.host))
    }

    /// `None` for a wildcard.
    fn public_address(&self) -> Option<String> {
        let is_wildcard = self.host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified());
        (!self.host.is_empty() && !is_wildcard && self.port > 0).then(|| format!("{}:{}", self.host, self.port))
    }
}

pub(super) const PROTOCOL_MAP: &str = "listener.security.protocol.map";
