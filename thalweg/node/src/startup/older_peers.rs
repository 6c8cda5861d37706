//! Refuses to start beside older nodes that run below [`SERVING_LEVEL_MIN`], before the store or a log directory is opened.
//!
//! Silence proves nothing, so the node then starts. The leading coordinator and the broker's feed make the same check later.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, bail};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use thalweg_coordinator::registry::migration::is_upgraded;
use thalweg_proto::v1::admin_client::AdminClient;
use thalweg_proto::v1::raft_client::RaftClient;
use thalweg_proto::v1::{DescribeLevelsRequest, IdentifyRequest};
use thalweg_proto::{SERVING_LEVEL_MIN, UPGRADE_WAYS};
use tokio::time::timeout;
use tonic::transport::Endpoint;

use crate::node::config::{NodeConfig, Role};
use crate::node::recovery::rebuild::{self, Surveyed};

enum Verdict {
    Fits,
    /// With the peer's version.
    Older(String),
}

/// The first coordinator that knows decides, so one that is down delays no start.
pub(super) async fn check(config: &NodeConfig) -> Result<()> {
    let coordinators = rebuild::other_coordinators(config)?.into_iter().map(|peer| peer.address);
    let addresses = BTreeSet::from_iter(coordinators.chain(config.broker.coordinators.iter().cloned()));
    let asked = addresses.iter().map(async |address| (address, timeout(PATIENCE, ask(config, address)).await));
    let mut answers = FuturesUnordered::from_iter(asked);
    while let Some((address, answer)) = answers.next().await {
        match answer {
            Ok(Some(Verdict::Fits)) => break,
            Ok(Some(Verdict::Older(version))) => {
                bail!("the coordinator at {address} runs version {version}, {UPGRADE_WAYS}")
            }
            Ok(None) | Err(_) => {}
        }
    }
    Ok(())
}

async fn ask(config: &NodeConfig, address: &str) -> Option<Verdict> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).ok()?;
    let channel = thalweg_node_tls::channel(endpoint, config.tls.as_ref());
    // With node identity, each call is for one role only.
    let may_call_as = |role| config.tls.is_none() || config.has_role(role);
    if may_call_as(Role::Coordinator) {
        let node = RaftClient::new(channel.clone()).identify(IdentifyRequest {}).await.ok()?.into_inner();
        let surveyed = Surveyed { node, has_quorum: false };
        // Another cluster may have taken the address of a node that is gone.
        if surveyed.is_stranger_to(rebuild::known_cluster(config).as_deref()) {
            return None;
        }
        let peer = surveyed.node;
        if is_upgraded(peer.levels) {
            return Some(Verdict::Fits);
        }
        if !peer.levels.is_some_and(|levels| levels.contains(SERVING_LEVEL_MIN)) {
            return Some(Verdict::Older(peer.version));
        }
    }
    if !may_call_as(Role::Broker) {
        return Some(Verdict::Fits);
    }
    // Only the leader answers.
    let known = AdminClient::new(channel).describe_levels(DescribeLevelsRequest {}).await.ok()?.into_inner();
    if known.level >= SERVING_LEVEL_MIN || is_upgraded(known.leader) {
        return Some(Verdict::Fits);
    }
    let leader = known.nodes.into_iter().find(|node| node.coordinator && node.levels == known.leader)?;
    Some(Verdict::Older(leader.version))
}

const PATIENCE: Duration = Duration::from_secs(3);
