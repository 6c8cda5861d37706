//! Deletes local segments whose records are in the bucket (REPLICATION S4).

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::Offset;
use thalweg_proto::v1::BucketHead;
use tokio::time::{Instant, sleep};
use tracing::{debug, info};

use crate::partition::log_dirs::LogDirs;
use crate::partition::manager::ReplicaManager;
use crate::partition::partitions::Partition;

/// Evicts at each check of retention, and in between from directories that are nearly full.
pub(super) async fn run(manager: &ReplicaManager, dirs: &Arc<LogDirs>) {
    let interval = manager.config.properties.millis("log.retention.check.interval.ms").max(Duration::from_millis(1));
    let mut checked_at = Instant::now();
    loop {
        sleep(interval.min(SPACE_INTERVAL)).await;
        if manager.image().bucket_url().is_none() || manager.image().bucket.is_read_only {
            continue;
        }
        let (full, is_due) = (nearly_full(manager, dirs).await, checked_at.elapsed() >= interval);
        if !is_due && full.is_empty() {
            continue;
        }
        let all = manager.partitions.all().into_iter().filter(|partition| is_due || full.contains(&partition.dir));
        let heads: Vec<_> = all.filter_map(|partition| Some((covering_head(&partition)?, partition))).collect();
        // After the heads were taken: a cluster that takes the bucket over later finds all their objects (S9).
        if !heads.is_empty()
            && let Err(error) = manager.confirm_owner().await
        {
            debug!(%error, "no segment is evicted until the bucket's owner is confirmed");
            sleep(interval.min(RETRY_PAUSE)).await;
            continue;
        }
        if is_due {
            checked_at = Instant::now();
        }
        let mut evicted_count = 0;
        for (head, partition) in heads {
            evicted_count += evict(manager, dirs, &partition, head, full.contains(&partition.dir)).await;
        }
        if evicted_count > 0 {
            info!(evicted_count, "uploaded segments deleted from the disk");
        }
    }
}

/// The head, if it may cover a whole segment.
fn covering_head(partition: &Partition) -> Option<Arc<BucketHead>> {
    let head = Arc::clone(partition.tier.load()?.history()?);
    let (view, end) = (partition.view(), Offset(head.end_offset));
    let has_whole_segment = view.segment_count() > 1 || (view.log_end_offset() <= end && view.size_bytes() > 0);
    (has_whole_segment && view.log_start_offset() < end).then_some(head)
}

/// Returns the number of deleted segments.
async fn evict(
    manager: &ReplicaManager,
    dirs: &LogDirs,
    partition: &Arc<Partition>,
    head: Arc<BucketHead>,
    is_nearly_full: bool,
) -> usize {
    let delay_ms = u64::try_from(partition.config().file_delete_delay_ms).ok().filter(|_| !is_nearly_full);
    let mut count = 0;
    // The first round syncs the active segment, and the second deletes it.
    for _ in 0..2 {
        let head = Arc::clone(&head);
        let asked = manager.workers().ask(partition, move |writer| {
            let evicted = writer.evict(&head, is_nearly_full);
            if evicted.as_ref().is_err_and(|error| error.shortage().is_none()) {
                writer.partition().integrity().suspect(writer.partition().tp(), writer.log().log_start_offset());
            }
            evicted
        });
        let Ok(Ok(Some(eviction))) = asked.await else { break };
        count += eviction.segment_count();
        let syncs_active = eviction.syncs_active_segment();
        let retired = tokio::task::spawn_blocking(move || eviction.finish()).await;
        dirs.remove_retired(retired.unwrap_or_default(), Duration::from_millis(delay_ms.unwrap_or(0)));
        if !syncs_active {
            break;
        }
    }
    count
}

async fn nearly_full(manager: &ReplicaManager, dirs: &Arc<LogDirs>) -> BTreeSet<PathBuf> {
    let reserve_bytes = manager.config.properties.number("log.dir.reserve.bytes").unsigned_abs();
    let dirs = Arc::clone(dirs);
    let found = tokio::task::spawn_blocking(move || {
        let is_nearly_full = |path: &PathBuf| {
            let margin = (dirs.total_bytes(path).unwrap_or(0) / MARGIN_DIVISOR).min(MARGIN_BYTES_MAX);
            dirs.free_bytes(path).is_some_and(|free| free <= reserve_bytes.saturating_add(margin))
        };
        dirs.all()
            .iter()
            .filter(|dir| !dir.is_offline())
            .map(|dir| dir.path().to_owned())
            .filter(is_nearly_full)
            .collect()
    });
    found.await.unwrap_or_default()
}

const SPACE_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// A directory is nearly full when at most this fraction of its disk is free beyond the reserve.
const MARGIN_DIVISOR: u64 = 20;
const MARGIN_BYTES_MAX: u64 = 8 << 30;
