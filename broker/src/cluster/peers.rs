//! Requests to other brokers, over reused connections.

use std::error::Error;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use thalweg_model::NodeId;
use thalweg_wire::Request;

use super::context::ClusterContext;
use super::routes;
use crate::machine::network::peer_claim::CLIENT_IDS;
use crate::transport::peer::Peer;

pub(crate) struct PeerPool {
    client_id: &'static str,
    idle: Mutex<Vec<(NodeId, Peer)>>,
}

type CallResult<T> = Result<T, Box<dyn Error + Send + Sync>>;

impl PeerPool {
    pub(crate) fn new(client_id: &'static str) -> PeerPool {
        debug_assert!(CLIENT_IDS.contains(&client_id), "other brokers would limit {client_id} as a client");
        PeerPool { client_id, idle: Mutex::default() }
    }

    /// The broker may get the request twice.
    pub(crate) async fn call<Q: Request>(
        &self,
        cluster: &ClusterContext,
        broker: NodeId,
        version: i16,
        request: &Q,
    ) -> Result<Q::Response, String> {
        let call = async {
            let idle = self.idle().extract_if(.., |(id, _)| *id == broker).next();
            // The broker may have closed an idle connection.
            if let Some((_, peer)) = idle
                && let Ok(response) = self.exchange(broker, peer, version, request).await
            {
                return Ok(response);
            }
            let (peer, _) = Box::pin(routes::connect(cluster, broker, self.client_id)).await?;
            self.exchange(broker, peer, version, request).await
        };
        let result = tokio::time::timeout(CALL_TIMEOUT, call).await.unwrap_or_else(|elapsed| Err(elapsed.into()));
        result.map_err(|error| format!("broker {broker} did not respond: {error}"))
    }

    async fn exchange<Q: Request>(
        &self,
        broker: NodeId,
        mut peer: Peer,
        version: i16,
        request: &Q,
    ) -> CallResult<Q::Response> {
        let response = peer.call(version, self.client_id, request).await?;
        self.keep(broker, peer);
        Ok(response)
    }

    /// Adds an idle connection.
    pub(crate) fn keep(&self, broker: NodeId, peer: Peer) {
        let mut idle = self.idle();
        if idle.len() == IDLE_COUNT_MAX {
            idle.remove(0);
        }
        idle.push((broker, peer));
    }

    fn idle(&self) -> MutexGuard<'_, Vec<(NodeId, Peer)>> {
        self.idle.lock()
    }
}

const IDLE_COUNT_MAX: usize = 32;
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
