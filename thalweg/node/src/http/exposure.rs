//! Finds a node's open ports and its certificate files.

use std::sync::Arc;

use anyhow::Result;
use thalweg_broker::config::exposure::Exposure;
use thalweg_broker::config::security::Protocol;
use thalweg_broker::config::{Properties, keys};
use thalweg_node_tls::Mode;
use thalweg_security::tls::FileStatus;
use thalweg_world::Clock;
use tracing::warn;

use super::schemas::Port;
use super::security::HttpSettings;
use crate::node::config::{NodeConfig, Role};
use crate::node::identity;

/// What a lone node with logins closes although it has no certificate.
#[derive(Clone, Copy)]
pub(crate) struct Closed {
    /// The gRPC port and replication.
    pub nodes: bool,
    pub metrics: bool,
}

/// Also logs a warning for each open port.
///
/// # Errors
/// The listeners are invalid.
pub(crate) fn survey(
    config: &NodeConfig,
    properties: &Properties,
    http: Option<&HttpSettings>,
    registry: Option<&Port>,
    closed: Closed,
) -> Result<Exposure> {
    let mut exposure = Exposure::default();
    if let Some(tls) = config.tls.as_ref().map(Arc::clone) {
        let (own, ca) = (identity::certificate_path(config), identity::Files::of(config)?.provided.join("ca.pem"));
        exposure.add_certificate(own.clone(), Some(properties.read(keys::NODE_CERTIFICATE_LIFETIME_MS)));
        exposure.observe(move || {
            let in_use = [(own.clone(), tls.expires_at()), (ca.clone(), tls.keys().trust.expires_at())];
            let in_use = in_use.map(|(file, expires_at)| FileStatus::InUse { file, expires_at });
            in_use.into_iter().chain(tls.rejected().map(|file| FileStatus::Rejected { file })).collect()
        });
    }
    let listeners = if config.has_role(Role::Broker) { config.ordered_listeners(properties)? } else { Vec::new() };
    for listener in &listeners {
        exposure.add_listener(properties, listener);
    }
    let open_listener =
        exposure.report(Clock::real().wall()).open_ports.first().and_then(|port| port.address.parse().ok());
    if let Some(address) = open_listener {
        for dropped in &config.from_kafka.dropped_security {
            exposure.add_port(address, &format!("the port is open, and {}", dropped.problem), &dropped.remedy);
        }
    }
    if !closed.nodes && config.tls.as_ref().is_none_or(|tls| tls.mode() != Mode::Required) {
        let remedy = match config.tls {
            Some(_) => "set node.authentication=required once every node has a certificate",
            None => "keep it on a private network, or give the nodes certificates; see `thalweg security init --help`",
        };
        if config.has_role(Role::Coordinator) {
            let problem = "the gRPC port is open WITHOUT AUTHENTICATION: anyone can control the cluster";
            exposure.add_port(config.coordinator.listen, problem, remedy);
        }
        if let Some(first) =
            listeners.first().filter(|first| Protocol::of(properties, &first.name) == Protocol::Plaintext)
        {
            let problem = "replication is open WITHOUT AUTHENTICATION: anyone can pose as a follower";
            exposure.add_port(first.address, problem, remedy);
        }
    }
    if let Some(http) = http {
        exposure.add_certificate(http.files.identity.certificate.clone(), None);
    }
    if !closed.metrics && http.is_none_or(|http| !http.is_required) {
        let problem =
            "the HTTP port is open WITHOUT AUTHENTICATION: anyone can read metrics, with topic and group names";
        exposure.add_port(config.http.listen, problem, "keep it on a private network, or set http.security=required");
    }
    if let Some(registry) = registry.filter(|registry| !registry.needs_login) {
        let problem = "the schema registry is open WITHOUT AUTHENTICATION: anyone can read, change and delete schemas";
        exposure.add_port(
            registry.address,
            problem,
            "keep it on a private network, or see `thalweg security init --help`",
        );
    }
    for port in exposure.report(Clock::real().wall()).open_ports {
        warn!(address = %port.address, "{}; {}", port.problem, port.remedy);
    }
    Ok(exposure)
}
