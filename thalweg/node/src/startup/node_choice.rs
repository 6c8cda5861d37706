//! Keeps the ports between nodes from leading around the clients' logins, where the operator has chosen neither node identity nor
//! `node.authentication=off`. A lone node is then *private*, and several nodes do not form a new cluster.
//!
//! The node's identity must be loaded, because it replaces the value `auto`.

use anyhow::{Result, ensure};
use thalweg_broker::config::security::lacks_node_choice;
use thalweg_coordinator::{Coordinator, CoordinatorPeer};
use thalweg_proto::NODE_CHOICE;
use thalweg_world::disk::RealDisk;
use thalweg_world::fs;
use tracing::warn;

use crate::node::config::{NodeConfig, Role, log_dirs};
use crate::node::data_dir::coordinator::CoordinatorDir;
use crate::node::recovery::rebuild;

/// Refuses an empty node whose peers have no cluster yet. An existing cluster decides by its feature level.
pub(super) async fn check_new_cluster(config: &NodeConfig) -> Result<()> {
    if !is_missing(config)? || config.joined.is_some() || is_alone(config)? || has_data(config) {
        return Ok(());
    }
    let mut others = rebuild::other_coordinators(config)?;
    others.extend(config.broker.coordinators.iter().map(|address| CoordinatorPeer { id: 0, address: address.clone() }));
    let surveyed = rebuild::survey(&others, None).await;
    ensure!(
        surveyed.iter().flatten().any(|peer| !peer.node.cluster_id.is_empty()),
        "this node has logins and no node identity, so the ports between the nodes of a new cluster would give full access \
         without a login. {NODE_CHOICE}"
    );
    Ok(())
}

/// The coordinator also looks for other nodes in the metadata.
pub(super) fn wants_private_port(config: &NodeConfig) -> Result<bool> {
    Ok(is_missing(config)? && is_alone(config)?)
}

/// Says what the missing choice means for this run.
pub(super) fn log(config: &NodeConfig, coordinator: Option<&Coordinator>) -> Result<()> {
    match coordinator.filter(|coordinator| coordinator.is_private()).map(Coordinator::local_addr) {
        Some(address) if !config.coordinator.listen.ip().is_loopback() => warn!(
            "this node has logins and no node identity, so its gRPC port listens on {address} instead of {}, and other \
             nodes cannot join it (docs/reference/security.md#logins-without-node-identity)",
            config.coordinator.listen
        ),
        None if is_missing(config)? => warn!(
            "this node has logins and no node identity, which `thalweg cluster upgrade finalize` refuses. {NODE_CHOICE}"
        ),
        Some(_) | None => {}
    }
    Ok(())
}

fn is_missing(config: &NodeConfig) -> Result<bool> {
    Ok(config.has_role(Role::Broker) && lacks_node_choice(&config.parsed_properties()?, &config.listeners()?))
}

fn is_alone(config: &NodeConfig) -> Result<bool> {
    Ok(config.has_role(Role::Coordinator)
        && config.joined.is_none()
        && config.broker.coordinators.is_empty()
        && rebuild::other_coordinators(config)?.is_empty())
}

/// An unreadable directory counts, and is reported when it is opened.
fn has_data(config: &NodeConfig) -> bool {
    fs::exists(&CoordinatorDir::new(&config.data_dir).store_path()).unwrap_or(true)
        || !matches!(thalweg_broker::stored_identity(&RealDisk, &log_dirs(config)), Ok(None))
}
