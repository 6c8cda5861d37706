//! Reports brokers that refuse connections to the coordinator, which can then fence them without waiting for their
//! leases to end (REPLICATION B5). An early fencing loses no committed record.

use std::io::ErrorKind;
use std::time::Duration;

use thalweg_model::NodeId;
use thalweg_proto::v1;
use thalweg_proto::v1::registry_client::RegistryClient;
use thalweg_world::names;
use tracing::{debug, info};

use super::context::ClusterContext;
use super::routes;
use super::rpc::in_time;

/// Marks `leader` as refusing connections. Clients are not sent there until a connection succeeds or a short time
/// passes. A closed connection is not enough: planned moves close them too, and the next one succeeds at once.
pub(crate) fn suspect(cluster: &ClusterContext, leader: NodeId) {
    if let Some(broker) = cluster.image().brokers.get(&leader) {
        cluster.suspects.lock().refused(cluster.clock.mono(), leader, broker.epoch);
    }
}

/// Records a successful connection to `leader`.
pub(crate) fn trust(cluster: &ClusterContext, leader: NodeId) {
    cluster.suspects.lock().answers(leader);
}

/// Whether clients should not be sent to `leader` at the moment.
pub(crate) fn is_suspect(cluster: &ClusterContext, leader: NodeId) -> bool {
    let image = cluster.image();
    let now = cluster.clock.mono();
    image.brokers.get(&leader).is_some_and(|broker| cluster.suspects.lock().holds(now, leader, broker.epoch))
}

/// Reports that `suspect` refused a connection. Returns whether reporting can stop, because it is fenced or unknown.
pub(crate) async fn report(cluster: &ClusterContext, suspect: NodeId) -> bool {
    let request = {
        let image = cluster.image();
        let node = cluster.node_id();
        let (Some(own), Some(other)) = (image.brokers.get(&node), image.brokers.get(&suspect)) else { return true };
        if other.fenced {
            return true;
        }
        v1::ReportUnreachableRequest {
            broker_id: node.0,
            broker_epoch: own.epoch.0,
            suspect_id: suspect.0,
            suspect_epoch: other.epoch.0,
        }
    };
    let answered = cluster.coordinators.call(PATIENCE, |channel| {
        in_time(PATIENCE, async move { RegistryClient::new(channel).report_unreachable(request).await })
    });
    match answered.await {
        Ok(response) => {
            if response.fenced {
                info!(%suspect, "a broker that refuses connections is fenced");
            }
            response.fenced
        }
        Err(error) => {
            debug!(%error, %suspect, "an unreachable broker cannot be reported");
            false
        }
    }
}

/// Probes `suspect` after its connection to this broker has ended. For a limited time, reports it while it refuses
/// connections.
pub(crate) async fn look_after(cluster: &ClusterContext, suspect: NodeId) {
    for _ in 0..LOOKS_MAX {
        let is_live = cluster.image().brokers.get(&suspect).is_some_and(|broker| !broker.fenced);
        let candidates = routes::candidates(cluster, suspect).unwrap_or_default();
        let Some(endpoint) = candidates.first().filter(|_| is_live) else { return };
        let tried = tokio::time::timeout(PATIENCE, names::connect(&endpoint.host, endpoint.port)).await;
        match tried {
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => {
                if report(cluster, suspect).await {
                    return;
                }
            }
            // The broker is alive, or this probe cannot show that it is dead.
            Ok(Ok(_) | Err(_)) | Err(_) => return,
        }
        tokio::time::sleep(LOOK_PAUSE).await;
    }
}

const PATIENCE: Duration = Duration::from_secs(1);
/// The coordinator may accept the report only once heartbeats are overdue too.
const LOOKS_MAX: usize = 40;
const LOOK_PAUSE: Duration = Duration::from_millis(200);
