//! Sends the probes that [`crate::machine::cluster::reach`] asks for.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_model::{BrokerEpoch, ErrorCode, NodeId};
use thalweg_wire::messages::FetchRequest;
use thalweg_wire::messages::fetch::ReplicaState;
use thalweg_world::lasting::{LEADER_CHANGE, Lasting};
use tracing::{info, warn};

use super::replica_fetcher::{CLIENT_ID, FETCH_VERSION};
use crate::cluster::peers::PeerPool;
use crate::config::keys;
use crate::partition::manager::ReplicaManager;

pub(crate) async fn run(manager: Arc<ReplicaManager>) {
    let (mut peers, mut failures) = (PeerPool::new(CLIENT_ID), BTreeMap::new());
    loop {
        tokio::time::sleep(ROUND_PAUSE).await;
        let targets = manager.reach().targets(manager.node_id(), &manager.image());
        if targets.is_empty() {
            // Closes the connections.
            peers = PeerPool::new(CLIENT_ID);
        }
        let results = join_all(targets.iter().map(|broker| probe(&manager, &peers, *broker))).await;
        record(&manager, &targets, results, &mut failures);
    }
}

/// A follower's fetch without partitions passes the same listener, authentication and authorization as replication, and needs no disk.
/// Leaders have no use for its rack, which carries the padding. They send that back.
pub(crate) async fn probe(manager: &ReplicaManager, peers: &PeerPool, broker: NodeId) -> Result<(), String> {
    let node = manager.node_id();
    let epoch = manager.image().brokers.get(&node).map_or(BrokerEpoch::NONE, |own| own.epoch);
    let request = FetchRequest {
        replica_state: ReplicaState { replica_id: node.0, replica_epoch: epoch.0 },
        max_wait_ms: 0,
        session_epoch: 0,
        rack_id: "X".repeat(PADDING_BYTES),
        ..Default::default()
    };
    let response = tokio::time::timeout(TIMEOUT, peers.call(manager, broker, FETCH_VERSION, &request)).await;
    let response = response.map_err(|_| format!("no response for {} s; {SILENCE_CAUSES}", TIMEOUT.as_secs()))??;
    match ErrorCode::from_code(response.error_code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(()),
        code => Err(code.to_string()),
    }
}

fn record(
    manager: &ReplicaManager,
    targets: &[NodeId],
    results: Vec<Result<(), String>>,
    failures: &mut BTreeMap<NodeId, Lasting>,
) {
    // The coordinators report a broker that they have fenced.
    failures.retain(|broker, _| targets.contains(broker));
    let mut reach = manager.reach();
    for (broker, result) in targets.iter().copied().zip(results) {
        reach.probed(broker, result.is_ok());
        let failure = failures.entry(broker).or_default();
        if let Err(error) = result {
            // A frozen broker is fenced within this time, so one that stays a target sends heartbeats.
            let grace = manager.config.properties.read(keys::BROKER_SESSION_TIMEOUT_MS).max(LEADER_CHANGE);
            if let Some(lasted_seconds) = failure.failed_for(grace) {
                warn!(%broker, error, lasted_seconds, "a broker is not fenced, but its inter-broker listener cannot be reached");
            }
        } else if let Some(lasted_seconds) = failure.ended() {
            info!(%broker, lasted_seconds, "a broker's inter-broker listener can be reached again");
        }
    }
}

const SILENCE_CAUSES: &str = "that broker is frozen or overloaded, or a firewall or a wrong MTU drops the packets";
const ROUND_PAUSE: Duration = Duration::from_secs(1);
/// A second for each round trip on a new connection.
const TIMEOUT: Duration = Duration::from_secs(3);
/// More than a jumbo frame, so that a path with a wrong MTU loses the probe as it loses records. It fits TCP's first window.
const PADDING_BYTES: usize = 10_000;
