//! Brokers.

pub mod config;
pub mod describe;
pub mod drain;
pub mod obstacles;
pub mod removal;
pub mod safe_to_restart;
pub mod state;

use thalweg_client::Client;
use thalweg_client::admin::placement::PlacementReport;
use thalweg_model::NodeId;

use crate::failure::Failure;

/// Fails unless the broker is online.
pub fn live_broker(client: &Client, node: NodeId) -> Result<NodeId, Failure> {
    let metadata = client.metadata();
    if metadata.brokers.contains_key(&node) {
        return Ok(node);
    }
    let ids: Vec<String> = metadata.brokers.keys().map(ToString::to_string).collect();
    Err(Failure::not_found(format!("there is no broker {node} online; the live brokers are {}", ids.join(", "))))
}

pub fn check_registered(report: &PlacementReport, id: i32) -> Result<(), Failure> {
    if report.brokers.iter().any(|broker| broker.id == id) {
        return Ok(());
    }
    let ids: Vec<String> = report.brokers.iter().map(|broker| broker.id.to_string()).collect();
    Err(Failure::not_found(format!("there is no broker {id}; the cluster has {}", ids.join(", "))))
}
