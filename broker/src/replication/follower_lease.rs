//! Sends and answers the claims of [`crate::machine::replication::follower_lease`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use serde_json::json;
use thalweg_inspect::{TypedQuestion, typed};
use thalweg_model::{ErrorCode, LeaderEpoch, MonoTime, NodeId, PartitionIndex, TopicId};
use thalweg_world::lasting::Lasting;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{info, warn};

use super::replica_fetcher::CLIENT_ID;
use crate::cluster::peers::PeerPool;
use crate::machine::replication::follower_lease::{Claim, FollowerLease, Reply};
use crate::partition::manager::ReplicaManager;

type EncodedClaim = (String, i32, i32);

pub(crate) async fn run(manager: Arc<ReplicaManager>) {
    loop {
        manager.lease_rounds.notified().await;
        claim_while_cut_off(&manager).await;
    }
}

/// A broker that does not reply delays no other, and gets no further claims meanwhile.
async fn claim_while_cut_off(manager: &ReplicaManager) {
    let peers = &PeerPool::new(CLIENT_ID);
    let (mut calls, mut awaited) = (FuturesUnordered::new(), BTreeSet::new());
    let round_interval = || manager.lease.followers().round_interval(manager.clock.mono());
    let outage = Lasting::new();

    while let Some(interval) = round_interval() {
        let led = manager.partitions.all().into_iter().filter_map(|partition| partition.claim());
        let claims = FollowerLease::claims(manager.node_id(), &manager.next_image(), led);
        for (broker, claims) in claims {
            if awaited.insert(broker) {
                calls.push(async move { (broker, manager.clock.mono(), ask(manager, peers, broker, &claims).await) });
            }
        }

        let began = Instant::now();
        let mut next_round = began + interval;
        loop {
            tokio::select! {
                biased;
                Some((broker, sent, reply)) = calls.next() => {
                    awaited.remove(&broker);
                    if let Some(reply) = reply {
                        manager.lease.followers().replied(broker, sent, reply);
                    }
                }
                () = sleep_until(next_round) => break,
                () = manager.lease_rounds.notified() => next_round = began + ROUND_INTERVAL_MIN,
            }
        }

        let is_serving = !manager.may_lead() && manager.serves_without_coordinators();
        if is_serving {
            if let Some(lasted_seconds) = outage.failed() {
                warn!(
                    lasted_seconds,
                    "no coordinator answers; this broker serves the partitions that its followers grant"
                );
            }
        } else if let Some(lasted_seconds) = outage.ended() {
            info!(lasted_seconds, "this broker no longer serves by its followers' grants");
        }
    }
}

async fn ask(manager: &ReplicaManager, peers: &PeerPool, broker: NodeId, claims: &[Claim]) -> Option<Reply> {
    let request = typed::FollowerLease::about(json!(encode(claims.iter())).to_string());
    let response = peers.call(manager, broker, 0, &request).await.ok().filter(|response| response.error_code == 0)?;
    Some(match serde_json::from_str::<<typed::FollowerLease as TypedQuestion>::Answer>(&response.document).ok()? {
        Some(granted) => Reply::Grants(granted.iter().filter_map(decode).collect()),
        None => Reply::InContact,
    })
}

/// # Errors
/// The subject is malformed (42), or this broker is fenced or has been cut off for too long (8).
pub(crate) fn reply(manager: &ReplicaManager, subject: &str) -> Result<Option<Vec<EncodedClaim>>, ErrorCode> {
    let claims: Vec<EncodedClaim> = serde_json::from_str(subject).map_err(|_| ErrorCode::InvalidRequest)?;
    let claims = Vec::from_iter(claims.iter().filter_map(decode));
    let reply = manager.lease.followers().reply(manager.clock.mono(), &manager.next_image(), &claims);
    Ok(match reply.ok_or(ErrorCode::BrokerNotAvailable)? {
        Reply::Grants(granted) => Some(encode(granted.iter())),
        Reply::InContact => None,
    })
}

/// Waits briefly for new grants of those of `partitions` that depend on grants. Returns when the wait began, for
/// [`ReplicaManager::is_confirmed`].
pub(crate) fn confirm<'a>(
    manager: &'a ReplicaManager,
    partitions: &mut dyn Iterator<Item = (&str, i32)>,
) -> impl Future<Output = MonoTime> + use<'a> {
    let (arrived, deadline) = (manager.clock.mono(), Instant::now() + CONFIRMATION_WAIT);
    let mut waiting = Vec::new();
    if !manager.may_lead() {
        waiting
            .extend(partitions.filter_map(|(topic, index)| manager.partitions.partition(topic, PartitionIndex(index))));
        waiting.sort_unstable_by_key(|partition| partition.number);
        waiting.dedup_by_key(|partition| partition.number);
    }

    async move {
        loop {
            waiting.retain(|partition| manager.is_granted(partition) && !manager.is_confirmed(partition, arrived));
            if waiting.is_empty() || Instant::now() >= deadline {
                return arrived;
            }
            manager.lease_rounds.notify_one();
            sleep(ROUND_INTERVAL_MIN).await;
        }
    }
}

fn encode<'a>(claims: impl Iterator<Item = &'a Claim>) -> Vec<EncodedClaim> {
    claims.map(|claim| (claim.topic_id.to_string(), claim.partition.0, claim.leader_epoch.0)).collect()
}

fn decode((id, index, epoch): &EncodedClaim) -> Option<Claim> {
    let topic_id = TopicId::from_base64(id)?;
    Some(Claim { topic_id, partition: PartitionIndex(*index), leader_epoch: LeaderEpoch(*epoch) })
}

const ROUND_INTERVAL_MIN: Duration = Duration::from_millis(25);
const CONFIRMATION_WAIT: Duration = Duration::from_secs(2);
