//! Connects to another broker at an address where it proves its identity.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::ErrorKind;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all, select_ok};
use parking_lot::Mutex;
use thalweg_inspect::paths::BrokerIdentity;
use thalweg_inspect::{TypedQuestion, typed};
use thalweg_model::{ErrorCode, NodeId};
use thalweg_node_tls::Mode;
use tokio::time::{sleep, timeout};

use super::context::ClusterContext;
use super::endpoints;
use crate::config::Advertised;
use crate::machine::cluster::routes::{self, Route};
use crate::machine::image::{BrokerImage, Endpoint};
use crate::transport::peer::{Peer, PeerError};

/// The latest route to each broker.
#[derive(Default)]
pub(crate) struct Routes(Mutex<BTreeMap<NodeId, Route>>);

impl Routes {
    pub(crate) fn to(&self, id: NodeId, broker: &BrokerImage) -> Option<Route> {
        self.0.lock().get(&id).filter(|route| route.broker_epoch == broker.epoch).cloned()
    }
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectError {
    #[error("it is not in the cluster's image")]
    NoAddress,
    #[error("its address {0} is this broker's own; give each inter-broker listener an address that the others reach")]
    OwnAddress(Advertised),
    #[error("broker {} of cluster {} answers at its address", .0.node_id, .0.cluster_id)]
    Stranger(BrokerIdentity),
    #[error("it does not say who it is: {0}")]
    Unidentified(String),
    #[error(transparent)]
    Peer(#[from] PeerError),
}

impl ConnectError {
    /// Whether nothing listens at the broker's best address.
    pub(crate) fn is_refused(&self) -> bool {
        matches!(self, ConnectError::Peer(PeerError::Io(cause)) if cause.kind() == ErrorKind::ConnectionRefused)
    }
}

/// Finds a route to each broker that has several addresses, so that clients get the right one before anything is replicated.
pub(crate) async fn explore(cluster: &ClusterContext, client_id: &str) {
    loop {
        let unknown: Vec<NodeId> = {
            let image = cluster.image();
            let is_unknown = |(id, broker): &(NodeId, &BrokerImage)| {
                *id != cluster.node_id() && cluster.routes.to(*id, broker).is_none()
            };
            let has_choice = |id: &NodeId| candidates(cluster, *id).is_ok_and(|found| found.len() > 1);
            image.live_brokers().filter(is_unknown).map(|(id, _)| id).filter(has_choice).collect()
        };
        join_all(unknown.into_iter().map(|id| connect(cluster, id, client_id))).await;
        sleep(thalweg_model::jittered(EXPLORE_PAUSE, rand::random())).await;
    }
}

/// The addresses at which a broker may be, best first; at least one.
pub(crate) fn candidates(cluster: &ClusterContext, id: NodeId) -> Result<Vec<Endpoint>, ConnectError> {
    let image = cluster.image();
    let broker = image.brokers.get(&id).ok_or(ConnectError::NoAddress)?;
    let preferred = endpoints::between(cluster, broker).ok_or(ConnectError::NoAddress)?;
    let verified = cluster.routes.to(id, broker).map(|route| route.endpoint);

    let mut found = routes::candidates(broker, &preferred, verified.as_ref(), &cluster.own_addresses);
    found.retain(|endpoint| cluster.registered_id() == Some(id) || !is_own(cluster, endpoint));
    if found.is_empty() {
        return Err(ConnectError::OwnAddress(Advertised { host: preferred.host, port: preferred.port }));
    }
    Ok(found)
}

/// Whether `endpoint` leads to this broker from its own machine.
pub(crate) fn is_own(cluster: &ClusterContext, endpoint: &Endpoint) -> bool {
    cluster.config.listeners.iter().any(|own| routes::leads_to(endpoint, own.address, &cluster.own_addresses))
}

/// Tries the best candidate, and all others once that has failed or is slow.
///
/// # Errors
/// That of the best candidate, if none works.
pub(crate) async fn connect(
    cluster: &ClusterContext,
    id: NodeId,
    client_id: &str,
) -> Result<(Peer, Endpoint), ConnectError> {
    let known = cluster.image().brokers.get(&id).map(|broker| (broker.epoch, cluster.routes.to(id, broker).is_some()));
    let (broker_epoch, is_verified) = known.ok_or(ConnectError::NoAddress)?;
    let mut attempts = Vec::new();
    for endpoint in candidates(cluster, id)? {
        attempts.push(connect_at(cluster, id, endpoint, client_id).boxed());
    }

    let (peer, endpoint) = race(attempts, HEAD_START, is_verified).await?;
    let route = Route { broker_epoch, endpoint: endpoint.clone(), local: peer.local_address()? };
    cluster.routes.0.lock().insert(id, route);
    Ok((peer, endpoint))
}

/// `is_verified`: the broker has answered at the first attempt's address before.
async fn race<T>(
    mut attempts: Vec<BoxFuture<'_, Result<T, ConnectError>>>,
    head_start: Duration,
    is_verified: bool,
) -> Result<T, ConnectError> {
    let mut best = attempts.remove(0);
    if attempts.is_empty() {
        return best.await;
    }

    let mut others = select_ok(attempts);
    let outcome = match timeout(head_start, &mut best).await {
        Ok(outcome) => outcome,
        Err(_) => tokio::select! {
            biased;
            outcome = &mut best => outcome,
            other = &mut others => {
                let Ok((found, _)) = other else { return best.await };
                // A broker that has paused answers at all its addresses at once. Chance must not move replication to another network.
                return Ok(timeout(head_start, best).await.ok().and_then(Result::ok).unwrap_or(found));
            }
        },
    };
    match outcome {
        // The process has ended. Waiting for a silent candidate would delay the failover (REPLICATION B5).
        Err(error) if is_verified && error.is_refused() => Err(error),
        Err(error) => others.await.map(|(found, _)| found).map_err(|_| error),
        Ok(found) => Ok(found),
    }
}

async fn connect_at(
    cluster: &ClusterContext,
    id: NodeId,
    endpoint: Endpoint,
    client_id: &str,
) -> Result<(Peer, Endpoint), ConnectError> {
    let tls = cluster.node_tls();
    let mut peer = Peer::connect(id, &endpoint.host, endpoint.port, CONNECT_TIMEOUT, tls).await?;
    let has_shown_certificate = tls.is_some_and(|tls| tls.mode() == Mode::Required);
    if endpoint.network.is_some() && !has_shown_certificate {
        verify(cluster, id, &mut peer, client_id).await?;
    }
    Ok((peer, endpoint))
}

/// Fails unless `peer` is that broker of this cluster.
pub(crate) async fn verify(
    cluster: &ClusterContext,
    id: NodeId,
    peer: &mut Peer,
    client_id: &str,
) -> Result<(), ConnectError> {
    let found = timeout(IDENTITY_TIMEOUT, identify(peer, client_id)).await;
    let found = found.map_err(|_| PeerError::TimedOut(IDENTITY_TIMEOUT))?;
    let found = found.map_err(|error| ConnectError::Unidentified(error.to_string()))?;
    let is_expected = found.node_id == id.0 && *found.cluster_id == *cluster.image().cluster_id;
    if is_expected { Ok(()) } else { Err(ConnectError::Stranger(found)) }
}

async fn identify(peer: &mut Peer, client_id: &str) -> Result<BrokerIdentity, Box<dyn Error + Send + Sync>> {
    let response = peer.call(0, client_id, &typed::Identity::about("")).await?;
    if response.error_code != ErrorCode::None.code() {
        return Err(format!("it answers with error {}", response.error_code).into());
    }
    Ok(serde_json::from_str(&response.document)?)
}

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Long, because an overloaded leader must keep its followers.
const IDENTITY_TIMEOUT: Duration = Duration::from_secs(10);
const HEAD_START: Duration = Duration::from_millis(500);
const EXPLORE_PAUSE: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::io;

    use super::*;

    type Attempt = BoxFuture<'static, Result<u8, ConnectError>>;

    fn works(number: u8) -> Attempt {
        async move { Ok(number) }.boxed()
    }

    fn late(attempt: Attempt) -> Attempt {
        sleep(Duration::from_millis(20)).then(|()| attempt).boxed()
    }

    fn refused() -> Attempt {
        async { Err(PeerError::Io(io::Error::from(ErrorKind::ConnectionRefused)).into()) }.boxed()
    }

    #[tokio::test]
    async fn the_best_candidate_wins_unless_it_fails_or_is_silent() {
        assert_eq!(race(vec![late(works(1)), works(2)], Duration::MAX, false).await.unwrap(), 1);
        assert_eq!(race(vec![late(works(1)), refused()], Duration::ZERO, false).await.unwrap(), 1);
        assert_eq!(race(vec![pending().boxed(), refused(), works(2)], Duration::ZERO, true).await.unwrap(), 2);
        assert_eq!(race(vec![refused(), pending().boxed(), works(2)], Duration::MAX, false).await.unwrap(), 2);
    }

    #[tokio::test]
    async fn the_best_candidate_wins_if_it_answers_just_after_another() {
        let (resume, paused) = tokio::sync::oneshot::channel();
        let best = paused.then(|_| works(1)).boxed();
        let other = works(2).inspect(move |_| resume.send(()).unwrap()).boxed();
        assert_eq!(race(vec![best, other], Duration::from_millis(1), true).await.unwrap(), 1);
    }

    #[tokio::test]
    async fn a_refusal_at_a_verified_address_waits_for_no_other() {
        assert!(race(vec![refused(), works(2)], Duration::MAX, true).await.unwrap_err().is_refused());
    }
}
