//! Adapts the default addresses to those that the user configured.

use std::net::IpAddr;

use thalweg_broker::Advertised;
use thalweg_broker::config::Network;
use thalweg_broker::config::security::Protocol;

use crate::node::config::{Advertise, NodeConfig, Role, node_tls};

/// Whether the node has both roles and knows of no other node.
pub(super) fn is_alone(config: &NodeConfig) -> bool {
    let has_others =
        config.coordinator.peers.len() > 1 || !config.broker.coordinators.is_empty() || config.join.join.is_some();
    config.has_role(Role::Broker) && config.has_role(Role::Coordinator) && !has_others
}

/// Whether the inter-broker listener is secured and the node has no certificate, so that no other broker can join it.
pub(super) fn is_closed_to_brokers(config: &NodeConfig) -> bool {
    // The caller reports invalid settings.
    let Ok(properties) = config.parsed_properties() else { return false };
    let listeners = config.ordered_listeners(&properties).unwrap_or_default();
    let (provided, own) = node_tls::dirs(config, &properties);
    listeners.first().is_some_and(|first| Protocol::of(&properties, &first.name) != Protocol::Plaintext)
        && node_tls::mode(&properties, node_tls::has_ca(&provided, &own)).is_none()
}

/// Whether the only voter is named by a loopback address.
pub(super) fn has_local_quorum(config: &NodeConfig) -> bool {
    matches!(&config.coordinator.peers[..], [only] if only.contains("@localhost:") || only.contains("@127.0.0.1:"))
}

/// Advertises `localhost` to clients from `hosts`, on each listener without an advertised address.
pub(super) fn advertise_localhost(config: &mut NodeConfig, hosts: &[IpAddr]) {
    // The caller reports invalid listeners.
    for listener in config.listeners().unwrap_or_default() {
        let (address, is_given) =
            (listener.address, listener.advertised.is_some() || !listener.advertised_to.is_empty());
        if is_given || !address.ip().is_unspecified() || address.port() == 0 {
            continue;
        }
        config.broker.advertised.extend(hosts.iter().filter_map(|host| Network::of(*host, 32)).map(|network| {
            Advertise {
                name: Some(listener.name.clone()),
                network: Some(network),
                address: Advertised { host: "localhost".to_owned(), port: address.port() },
            }
        }));
    }
}
