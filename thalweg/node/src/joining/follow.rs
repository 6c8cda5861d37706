//! Keeps a joined node's list of coordinators current.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use thalweg_coordinator::CoordinatorPeer;
use thalweg_node_tls::NodeTls;
use thalweg_proto::v1::DescribeCoordinatorsRequest;
use thalweg_proto::v1::admin_client::AdminClient;
use tokio::task::block_in_place;
use tokio::time::sleep;
use tonic::transport::Endpoint;
use tracing::warn;

use crate::node::config::membership::Membership;
use crate::node::data_dir::coordinator::CoordinatorDir;

/// Passes the current coordinators to `learn` and stores them in `node.toml`, so that the node finds its cluster after
/// all the original ones are replaced.
///
/// The stored coordinators may all be removed between two rounds. The node then asks those that its broker has `heard` of, and
/// those that its coordinator has recorded.
pub async fn follow_coordinators(
    data_dir: PathBuf,
    tls: Option<Arc<NodeTls>>,
    heard: impl Fn() -> Vec<String>,
    learn: impl Fn(Vec<String>),
) {
    loop {
        match block_in_place(|| Membership::load(&data_dir)) {
            Ok(Some(known)) => {
                let recorded = block_in_place(|| CoordinatorDir::new(&data_dir).members());
                let mut addresses: Vec<String> = known.peers().chain(recorded).map(|peer| peer.address).collect();
                addresses.extend(heard());
                if let Some(now) = refreshed(&known, &addresses, tls.as_ref()).await {
                    learn(now.peers().map(|peer| peer.address).collect());
                    if now != known
                        && let Err(error) = block_in_place(|| now.store(&data_dir))
                    {
                        warn!("{error:#}");
                    }
                }
            }
            Ok(None) => return,
            Err(error) => warn!("{error:#}"),
        }
        sleep(FOLLOW_INTERVAL).await;
    }
}

/// `known` with the leader's list, or else the newest. A coordinator that has lost its vote keeps the list of that moment.
async fn refreshed(known: &Membership, addresses: &[String], tls: Option<&Arc<NodeTls>>) -> Option<Membership> {
    let mut newest: Option<(u64, Vec<String>)> = None;
    for (index, address) in addresses.iter().enumerate() {
        if addresses[..index].contains(address) {
            continue;
        }
        let Ok(endpoint) = Endpoint::from_shared(format!("http://{address}")) else { continue };
        let mut client = AdminClient::new(thalweg_node_tls::channel(endpoint.connect_timeout(CONNECT_TIMEOUT), tls));
        let mut call = tonic::Request::new(DescribeCoordinatorsRequest {});
        call.set_timeout(CALL_TIMEOUT);
        let Ok(answer) = client.describe_coordinators(call).await else { continue };
        let answer = answer.into_inner();
        // A spare coordinator lists no members.
        let coordinators: Vec<String> = answer
            .nodes
            .iter()
            .filter(|node| !node.spare)
            .map(|node| CoordinatorPeer { id: node.id, address: node.address.clone() }.to_string())
            .collect();
        if answer.cluster_id != known.cluster_id || coordinators.is_empty() {
            continue;
        }
        if answer.nodes.iter().any(|node| node.leader && node.id == answer.responder_id) {
            return Some(Membership { coordinators, ..known.clone() });
        }
        newest = newest.max(Some((answer.last_applied, coordinators)));
    }
    newest.map(|(_, coordinators)| Membership { coordinators, ..known.clone() })
}

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const FOLLOW_INTERVAL: Duration = Duration::from_secs(10);
