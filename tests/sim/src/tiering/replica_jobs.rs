//! The jobs of every replica, in the order of `broker/src/tier/replica`: eviction, restarts from a footer, and the evidence that
//! a follower or a moved log waits for.

use std::ops::Range;
use std::rc::Rc;

use thalweg_broker::machine::tier::replica::{FollowerRestart, Opening, has_footer_at_end};
use thalweg_broker::machine::tier::upload::StepError;
use thalweg_broker::machine::tier::upload::repairs::check_interval;
use thalweg_model::Offset;
use thalweg_proto::v1::BucketHead;

use super::broker::{Broker, Clearance, Hold};
use super::leader::DELETE_DELAY;
use super::losses::Evidence;
use super::tasks::{Node, Tasks};

pub(super) fn start(node: &Node, tasks: &mut Tasks) {
    let (now_ms, is_eviction_due) = {
        let mut world = node.world();
        let per_mille = world.plan.evictions_per_mille[node.id];
        (world.now_ms, world.is_healed() || world.rng.chance(per_mille))
    };
    let mut broker = node.broker();
    if !broker.is_replica() {
        if broker.retirement.is_none() {
            tasks.spawn(broker.retirement.insert(Rc::default()), retire(node.clone()));
        }
        return;
    }
    if is_eviction_due
        && !broker.is_evicting
        && let Some(head) = broker.history().filter(|head| broker.log.start.0 < head.end_offset).cloned()
    {
        broker.is_evicting = true;
        let node = node.clone();
        tasks.spawn(&broker.process, async move {
            evict(&node, &head).await;
            node.broker().is_evicting = false;
        });
    }
    if now_ms >= broker.check_ms && broker.replica.follower().is_some() {
        broker.check_ms = u64::MAX;
        tasks.spawn(&broker.process, check(node.clone()));
    }
    if broker.is_restarting {
        return;
    }
    if let Some((head, offsets)) = broker.wanted_clearance.take().and_then(|end| broker.entrusted(end)) {
        broker.is_restarting = true;
        tasks.spawn(&broker.process, clear(node.clone(), head, offsets));
    } else if let Some(hold) = broker.hold.clone().filter(|hold| hold.opening != Opening::AwaitHead) {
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

async fn evict(node: &Node, head: &BucketHead) -> Option<()> {
    node.confirm_owner().await.ok().filter(|()| !head.is_unverified)?;
    let (topic, is_disk_nearly_full, now, evidence) = {
        let mut world = node.world();
        (Rc::clone(&world.plan.topic), world.rng.chance(100), world.time(), world.evidence())
    };
    let evictable = |broker: &Broker, end| broker.evictable(end, &topic, is_disk_nearly_full, now);
    let offsets = evictable(&node.broker(), Offset(head.end_offset))?;
    let end = if node.broker().serving.is_none() {
        node.secure(head, offsets).await?
    } else if node.is_listed(head, offsets.clone()).await? {
        offsets.end
    } else {
        node.broker().is_suspect = true;
        return None;
    };
    let end = evictable(&node.broker(), end)?.end;
    node.delete("eviction", evidence, |broker| broker.raise_start(end));
    Some(())
}

/// Of the records that a follower keeps below its leader's start.
async fn check(node: Node) {
    let below = node.broker().kept_below;
    let kept = node.broker().entrusted(below);
    let pause = match kept {
        Some((head, offsets)) if node.secure_all(&head, offsets.clone()).await.is_none() => DELETE_DELAY,
        _ => check_interval(DELETE_DELAY),
    };
    let now_ms = node.world().now_ms;
    node.broker().check_ms = now_ms + pause.as_millis() as u64;
}

async fn clear(node: Node, head: BucketHead, offsets: Range<Offset>) {
    let deadline_ms = node.world().now_ms + CLEARANCE_WAIT_MS;
    let evidence = loop {
        let evidence = node.world().evidence();
        match node.secure_all(&head, offsets.clone()).await {
            None if node.world().now_ms < deadline_ms => node.next_tick().await,
            is_held => break evidence.or_stray(is_held == Some(true)),
        }
    };
    let until_ms = node.world().now_ms + CLEARANCE_MS;
    let mut broker = node.broker();
    (broker.is_restarting, broker.wanted_clearance) = (false, None);
    broker.clearance = Some(Clearance { offsets, until_ms, evidence });
}

async fn retire(node: Node) {
    let evidence = loop {
        node.until(|| !node.broker().view().awaits_verification()).await;
        let evidence = node.world().evidence();
        let Some((head, offsets)) = node.broker().entrusted(Offset::MAX) else { break evidence };
        if let Some(is_held) = node.secure_all(&head, offsets).await {
            break evidence.or_stray(is_held);
        }
        node.next_tick().await;
    };
    node.delete("a move", evidence, Broker::delete_log);
}

async fn restart_leader(node: Node, hold: Hold) {
    let (is_optional, end) = (hold.opening == Opening::PreferBucket, Offset(hold.head.end_offset));
    let evidence =
        if is_optional { prepare_optional(&node, &hold.head).await } else { prepare(&node, &hold.head).await };
    node.broker().is_restarting = false;
    if node.broker().hold.as_ref() != Some(&hold) {
        return;
    }
    match evidence {
        Some(evidence) => {
            node.delete("a leader's restart", evidence, |broker| match broker.view().is_counted_on(broker.facts()) {
                true => broker.raise_start(end),
                false => broker.restart_log(end, has_footer_at_end(&hold.head)),
            })
        }
        None if is_optional => {}
        None => return,
    }
    node.broker().release();
}

async fn restart_follower(node: Node, head: BucketHead) {
    let evidence = prepare_optional(&node, &head).await;
    let (now_ms, end) = (node.world().now_ms, Offset(head.end_offset));
    let is_wanted = {
        let mut broker = node.broker();
        broker.is_restarting = false;
        broker.follower_restart() != FollowerRestart::No
            && broker.log.end() <= end
            && broker.view().uploaded_end() >= Some(end)
    };
    match evidence.filter(|_| is_wanted) {
        Some(evidence) => node.delete("a follower's restart", evidence, |broker| broker.restart_log(end, true)),
        None => node.broker().footer_retry_ms = now_ms + FOOTER_BACKOFF_MS,
    }
}

/// For a leader that cannot serve without a restart.
async fn prepare(node: &Node, head: &BucketHead) -> Option<Evidence> {
    match read_footer(node, head).await {
        Err(StepError::FooterLost) => node.confirm_owner().await.ok()?,
        read => read.ok()?,
    }
    let evidence = node.world().evidence();
    Some(evidence.or_stray(node.secure_whole_log(head).await?))
}

async fn prepare_optional(node: &Node, head: &BucketHead) -> Option<Evidence> {
    node.confirm_owner().await.ok()?;
    read_footer(node, head).await.ok()?;
    let evidence = node.world().evidence();
    node.secure_whole_log(head).await?.then_some(evidence)
}

async fn read_footer(node: &Node, head: &BucketHead) -> Result<(), StepError> {
    match head.newest.filter(|_| has_footer_at_end(head)) {
        Some(newest) => node.get(newest).await.map(drop),
        None => Ok(()),
    }
}

const FOOTER_BACKOFF_MS: u64 = 3_000;
const CLEARANCE_WAIT_MS: u64 = 5_000;
const CLEARANCE_MS: u64 = 10_000;
