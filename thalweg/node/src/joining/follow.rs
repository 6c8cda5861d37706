//! Keeps a joined node's list of coordinators current.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use thalweg_coordinator::CoordinatorPeer;
use thalweg_node_tls::NodeTls;
use thalweg_proto::v1::admin_client::AdminClient;
use thalweg_proto::v1::{DescribeCoordinatorsRequest, DescribeCoordinatorsResponse};
use thalweg_world::lasting::Lasting;
use tokio::task::block_in_place;
use tokio::time::sleep;
use tonic::Response;
use tonic::transport::Endpoint;
use tracing::{info, warn};

use super::ask::named_leader;
use crate::node::config::membership::Membership;
use crate::node::data_dir::coordinator::CoordinatorDir;

/// Passes the current coordinators to `learn` and stores them in `node.toml`, so that the node finds its cluster after
/// all the original ones are replaced.
///
/// The stored coordinators may all be removed between two rounds. The node then asks those that its broker has `heard` of, and
/// those that its coordinator has recorded. If their addresses have changed, it finds them through `seed`, the address of `--join`.
pub(crate) async fn follow_coordinators(
    data_dir: PathBuf,
    seed: Option<String>,
    tls: Option<Arc<NodeTls>>,
    heard: impl Fn() -> Vec<String>,
    learn: impl Fn(Vec<String>),
) {
    let failures = Lasting::new();
    loop {
        let (mut pause, mut outcome) = (SEARCH_INTERVAL, Ok(()));
        match block_in_place(|| Membership::load(&data_dir)) {
            Ok(Some(known)) => {
                let recorded = block_in_place(|| CoordinatorDir::new(&data_dir).members());
                let mut addresses: Vec<String> = known.peers().chain(recorded).map(|peer| peer.address).collect();
                addresses.extend(heard());
                addresses.extend(seed.clone());
                if let Some(listing) = best_listing(&known.cluster_id, &addresses, tls.as_ref()).await {
                    if listing.is_leaders {
                        pause = FOLLOW_INTERVAL;
                    }
                    let now = Membership { coordinators: listing.coordinators, ..known.clone() };
                    let mut usable: Vec<String> = now.peers().map(|peer| peer.address).collect();
                    // The listed addresses may be outdated, or of no use from this machine.
                    usable.extend(seed.clone().filter(|seed| *seed == listing.source));
                    learn(usable);
                    if now != known {
                        outcome = block_in_place(|| now.store(&data_dir));
                    }
                }
            }
            Ok(None) => return,
            Err(error) => outcome = Err(error),
        }
        if let Err(error) = outcome {
            if let Some(lasted_seconds) = failures.failed() {
                warn!(lasted_seconds, "{error:#}");
            }
        } else if let Some(lasted_seconds) = failures.ended() {
            info!(lasted_seconds, "the list of coordinators can be stored again");
        }

        sleep(thalweg_model::jittered(pause, rand::random())).await;
    }
}

/// The members according to one coordinator. The greater is the more reliable.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Listing {
    is_leaders: bool,
    last_applied: u64,
    coordinators: Vec<String>,
    /// The address that responded.
    source: String,
}

/// The leader's list, or else the newest. A coordinator that has lost its vote keeps the list of that moment.
///
/// The calls start one after another and may overlap, so that silent addresses do not hold up the rest.
async fn best_listing(cluster_id: &str, addresses: &[String], tls: Option<&Arc<NodeTls>>) -> Option<Listing> {
    let call = |address: String, delay: Duration| async move {
        sleep(delay).await;
        let response = describe(&address, tls).await;
        (address, response)
    };
    let (mut calls, mut delay) = (FuturesUnordered::new(), Duration::ZERO);
    for (index, address) in addresses.iter().enumerate() {
        if !addresses[..index].contains(address) {
            calls.push(call(address.clone(), delay));
            delay += CALL_STAGGER;
        }
    }

    let mut best = None;
    while let Some((source, response)) = calls.next().await {
        let Some(response) = response else { continue };
        // A spare coordinator lists no members, but names their leader. A second referral is ignored, so that a circle ends.
        if let Some(leader) = named_leader(response.metadata())
            && addresses.contains(&source)
            && !addresses.contains(&leader)
        {
            calls.push(call(leader, Duration::ZERO));
        }

        let answer = response.into_inner();
        let coordinators: Vec<String> = answer
            .nodes
            .iter()
            .filter(|node| !node.spare)
            .map(|node| CoordinatorPeer { id: node.id, address: node.address.clone() }.to_string())
            .collect();
        if answer.cluster_id != cluster_id || coordinators.is_empty() {
            continue;
        }
        let is_leaders = answer.nodes.iter().any(|node| node.leader && node.id == answer.responder_id);
        best = best.max(Some(Listing { is_leaders, last_applied: answer.last_applied, coordinators, source }));
        if is_leaders {
            break;
        }
    }
    best
}

async fn describe(address: &str, tls: Option<&Arc<NodeTls>>) -> Option<Response<DescribeCoordinatorsResponse>> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).ok()?;
    let mut client = AdminClient::new(thalweg_node_tls::channel(endpoint.connect_timeout(CONNECT_TIMEOUT), tls));
    let mut call = tonic::Request::new(DescribeCoordinatorsRequest {});
    call.set_timeout(CALL_TIMEOUT);
    client.describe_coordinators(call).await.ok()
}

const CALL_STAGGER: Duration = Duration::from_millis(200);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const FOLLOW_INTERVAL: Duration = Duration::from_secs(10);
/// While no leader responds.
const SEARCH_INTERVAL: Duration = Duration::from_secs(2);
