//! Asks the bucket before a replica drops uploaded records, and about those that only followers keep (REPLICATION S4, S5, S15).

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use thalweg_bucket::BucketError;
use thalweg_model::Offset;
use thalweg_proto::v1::BucketHead;
use thalweg_world::lasting::Lasting;
use tokio::time::{Instant, sleep};
use tracing::{debug, error, info};

use crate::machine::tier::upload::repairs::check_interval;
use crate::partition::manager::ReplicaManager;
use crate::partition::partitions::Partition;
use crate::partition::tier::state::Activity;
use crate::tier::secure::{SecureError, Securing};
use crate::tier::upload::delete_delay;

/// The end of those of `offsets` that may be evicted now. The owner was confirmed after `head` was known.
pub(super) async fn evictable_end(
    manager: &ReplicaManager,
    partition: &Arc<Partition>,
    head: &BucketHead,
    offsets: Range<Offset>,
) -> Option<Offset> {
    let securing = Securing::of(manager, partition, head).until(Instant::now() + COPY_TIME);
    // A leader's clients read through the manifest, so it waits for its own repair.
    let held = match partition.leader_epoch() {
        Some(_) => securing.listed(offsets).await,
        None => securing.secure(offsets).await.map(Some),
    };
    report_refusal(partition, held.as_ref().err());
    let held = held.inspect_err(|error| debug!(tp = %partition.tp(), %error, "no segment is evicted")).ok()?;
    let tier = partition.tier.load()?;
    let mut status = tier.status();
    status.is_suspect |= held.is_none();
    status.repaired_at = held?.repaired_at;
    Some(held?.end)
}

/// Shows a refused read, as of an archived object, in health. The disk fills until an operator acts.
fn report_refusal(partition: &Partition, error: Option<&SecureError>) {
    // One cause for all partitions, because a bucket's policy affects them all.
    static REFUSALS: Lasting = Lasting::new();
    let Some(SecureError::Bucket(error @ BucketError::Unusable(_))) = error else {
        let was_refused =
            partition.tier.load().is_some_and(|tier| tier.status().problems.contains_key(&Activity::Eviction));
        if was_refused && let Some(lasted_seconds) = REFUSALS.ended() {
            info!(tp = %partition.tp(), lasted_seconds, "the bucket no longer refuses reads of uploaded segments");
        }
        return partition.tier.report(Activity::Eviction, None);
    };
    if let Some(lasted_seconds) = REFUSALS.failed() {
        error!(tp = %partition.tp(), %error, lasted_seconds, "uploaded segments stay on the disk until their objects can be read");
    }
    partition.tier.report(Activity::Eviction, Some(format!("uploaded segments stay on the disk: {error}")));
}

/// Serves a follower that waits to drop records for its leader's start.
pub(super) async fn clear(manager: &ReplicaManager, partition: &Arc<Partition>, stray: PathBuf) {
    let Ok(Some((head, offsets))) = manager.workers().ask(partition, |writer| writer.wanted_clearance()).await else {
        return;
    };
    let (securing, began) = (Securing::of(manager, partition, &head), Instant::now());
    let is_held = loop {
        match securing.all(offsets.clone()).await {
            Err(_) if began.elapsed() < CLEARANCE_WAIT => sleep(thalweg_model::jittered(TICK, rand::random())).await,
            held => break held.unwrap_or(false),
        }
    };
    // An error means that the replica is gone.
    let _ = manager.workers().ask(partition, move |writer| writer.cleared(offsets, (!is_held).then_some(stray))).await;
}

/// The leader checks the whole manifest, but cannot replace the records below its own disk. Never returns.
pub(super) async fn check_followers(manager: &ReplicaManager) {
    let (mut checked_at, mut is_first) = (Instant::now(), true);
    loop {
        sleep(TICK).await;
        if manager.image().bucket_url().is_none() {
            continue;
        }
        let delay = delete_delay(manager);
        let is_due = checked_at.elapsed() >= check_interval(delay) || (is_first && checked_at.elapsed() >= delay);
        if is_due {
            (checked_at, is_first) = (Instant::now(), false);
        }
        let mut followers = manager.partitions.all();
        followers.retain(|partition| {
            let tier = partition.tier.load().filter(|_| partition.leader_epoch().is_none());
            tier.is_some_and(|tier| std::mem::take(&mut tier.status().is_suspect) || is_due)
        });
        if !followers.is_empty() {
            stream::iter(followers).for_each_concurrent(CHECKS_MAX, |partition| check(manager, partition)).await;
            sleep(delay.min(RETRY_PAUSE)).await;
        }
    }
}

async fn check(manager: &ReplicaManager, partition: Arc<Partition>) {
    if let Ok(Some((head, offsets))) = manager.workers().ask(&partition, |writer| writer.kept_below_leader()).await
        && Securing::of(manager, &partition, &head).replace_missing(offsets).await.is_err()
    {
        partition.tier.suspect();
    }
}

/// Other partitions may need the next round of evictions.
const COPY_TIME: Duration = Duration::from_secs(10);
/// Then a follower goes on without the bucket.
const CLEARANCE_WAIT: Duration = Duration::from_secs(5);
const TICK: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_secs(3);
const CHECKS_MAX: usize = 8;
