//! Answers the Inspect questions about the paths between brokers.

use std::time::Duration;

use futures_util::future::join_all;
use thalweg_inspect::paths::{BrokerIdentity, TriedPath};
use thalweg_model::NodeId;
use tokio::time::timeout;

use crate::api::services::Services;
use crate::cluster::peers::PeerPool;
use crate::cluster::routes;
use crate::config::Advertised;
use crate::replication::probes::probe;
use crate::replication::replica_fetcher::CLIENT_ID;

pub(super) fn identity(services: &Services) -> BrokerIdentity {
    BrokerIdentity { cluster_id: services.image().cluster_id.to_string(), node_id: services.node_id().0 }
}

/// Tries every other live broker now, on new connections.
pub(super) async fn try_all(services: &Services) -> Vec<TriedPath> {
    let mut others: Vec<NodeId> = services.image().live_brokers().map(|(id, _)| id).collect();
    others.retain(|id| *id != services.node_id());
    join_all(others.into_iter().map(|id| report(services, id))).await
}

async fn report(services: &Services, id: NodeId) -> TriedPath {
    let late = |_| Err(format!("no response for {} s", TIMEOUT.as_secs()));
    let error = timeout(TIMEOUT, try_one(services, id)).await.unwrap_or_else(late).err();
    let candidates = routes::candidates(services, id).unwrap_or_default().into_iter();
    let addresses = candidates.map(|endpoint| Advertised { host: endpoint.host, port: endpoint.port }.to_string());
    TriedPath { node_id: id.0, addresses: addresses.collect(), error }
}

async fn try_one(services: &Services, id: NodeId) -> Result<(), String> {
    let (mut peer, endpoint) = routes::connect(services, id, CLIENT_ID).await.map_err(|error| error.to_string())?;
    // Replication takes a configured address on trust.
    if endpoint.network.is_none() {
        routes::verify(services, id, &mut peer, CLIENT_ID).await.map_err(|error| error.to_string())?;
    }

    let peers = PeerPool::new(CLIENT_ID);
    peers.keep(id, peer);
    probe(services, &peers, id).await
}

/// Less than the client waits.
const TIMEOUT: Duration = Duration::from_secs(7);
