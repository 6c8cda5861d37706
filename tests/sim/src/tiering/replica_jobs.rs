//! The jobs of every replica, in the order of `broker/src/tier/replica`: eviction, and restarts from a footer.

use thalweg_broker::machine::tiered_replica::{FollowerRestart, Opening, has_footer_at_end};
use thalweg_broker::machine::upload::StepError;
use thalweg_model::Offset;
use thalweg_proto::v1::BucketHead;

use super::broker::Hold;
use super::tasks::{Node, Tasks};

pub(super) fn start(node: &Node, tasks: &mut Tasks) {
    let (now_ms, is_eviction_due) = {
        let mut world = node.world();
        let per_mille = world.plan.evictions_per_mille[node.id];
        (world.now_ms, world.is_healed() || world.rng.chance(per_mille))
    };
    let mut broker = node.broker();
    if is_eviction_due
        && !broker.is_evicting
        && let Some(head) = broker.history().filter(|head| broker.log.start.0 < head.end_offset).cloned()
    {
        broker.is_evicting = true;
        tasks.spawn(&broker.process, evict(node.clone(), head));
    }
    if broker.is_restarting {
        return;
    }
    if let Some(hold) = broker.hold.clone().filter(|hold| hold.opening != Opening::AwaitHead) {
        broker.is_restarting = true;
        tasks.spawn(&broker.process, restart_leader(node.clone(), hold));
    } else if now_ms >= broker.footer_retry_ms
        && broker.follower_restart() != FollowerRestart::No
        && let Some(head) = broker.image.head.clone()
    {
        broker.is_restarting = true;
        tasks.spawn(&broker.process, restart_follower(node.clone(), head));
    }
}

async fn evict(node: Node, head: BucketHead) {
    let is_confirmed = node.confirm_owner().await.is_ok();
    let world = &mut *node.world();
    let (now, broker) = (world.time(), &mut world.clusters[node.cluster].brokers[node.id]);
    broker.is_evicting = false;
    if is_confirmed {
        broker.evict(&head, &world.plan.topic, world.rng.chance(100), now);
    }
}

async fn restart_leader(node: Node, hold: Hold) {
    let is_optional = hold.opening == Opening::PreferBucket;
    let read = read_footer(&node, &hold.head, is_optional).await;
    let (mut broker, end) = (node.broker(), Offset(hold.head.end_offset));
    broker.is_restarting = false;
    if broker.hold.as_ref() != Some(&hold) {
        return;
    }
    match read {
        Ok(()) if broker.view().is_counted_on(broker.facts()) => broker.raise_start(end),
        Ok(()) => broker.restart_log(end, has_footer_at_end(&hold.head)),
        Err(_) if is_optional => {}
        Err(_) => return,
    }
    broker.release();
}

async fn restart_follower(node: Node, head: BucketHead) {
    let read = read_footer(&node, &head, true).await;
    let (now_ms, end) = (node.world().now_ms, Offset(head.end_offset));
    let mut broker = node.broker();
    broker.is_restarting = false;
    let is_wanted = broker.follower_restart() != FollowerRestart::No;
    if read.is_ok() && is_wanted && broker.log.end() <= end && broker.view().uploaded_end() >= Some(end) {
        broker.restart_log(end, true);
    } else {
        broker.footer_retry_ms = now_ms + FOOTER_BACKOFF_MS;
    }
}

async fn read_footer(node: &Node, head: &BucketHead, confirms_owner: bool) -> Result<(), StepError> {
    if confirms_owner {
        node.confirm_owner().await?;
    }
    match head.newest.filter(|_| has_footer_at_end(head)) {
        Some(newest) => node.get(newest).await.map(drop),
        None => Ok(()),
    }
}

const FOOTER_BACKOFF_MS: u64 = 3_000;
