//! Deletes local segments whose records are in the bucket (REPLICATION S4).

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use thalweg_model::Offset;
use thalweg_proto::v1::BucketHead;
use thalweg_storage::LogError;
use tokio::time::{Instant, sleep};
use tracing::{debug, info};

use super::evidence;
use crate::config::keys;
use crate::partition::disk::log_dirs::LogDirs;
use crate::partition::manager::ReplicaManager;
use crate::partition::partitions::Partition;
use crate::partition::retention::{CAPPED_INTERVAL, capped, file_delay};
use crate::partition::tier::state::Activity;
use crate::partition::writer::PartitionWriter;
use crate::tier::space::hurry_upload;

/// Segments that have passed their local retention.
struct Due {
    partition: Arc<Partition>,
    head: Arc<BucketHead>,
    offsets: Range<Offset>,
    is_nearly_full: bool,
}

/// Evicts at each check of retention, and in between from directories that are nearly full and from logs under a limit on bytes.
pub(super) async fn run(manager: &ReplicaManager, dirs: &Arc<LogDirs>) {
    let interval = manager.config.properties.read(keys::LOG_RETENTION_CHECK_INTERVAL_MS).max(Duration::from_millis(1));
    let (mut checked_at, mut capped_at) = (Instant::now(), Instant::now());
    loop {
        sleep(interval.min(SPACE_INTERVAL)).await;
        if manager.image().bucket_url().is_none() || manager.image().bucket.is_read_only {
            continue;
        }
        let (full, is_due) = (manager.resources.nearly_full(), checked_at.elapsed() >= interval);
        let mut limited = BTreeMap::new();
        if capped_at.elapsed() >= CAPPED_INTERVAL {
            (limited, capped_at) = (capped(manager), Instant::now());
            // Nothing is written to these, so their uploads would wait for the interval.
            limited.values().filter(|one| one.is_full).for_each(|one| hurry_upload(&one.partition));
        }
        if !is_due && full.is_empty() && limited.is_empty() {
            continue;
        }
        let mut all_due = Vec::new();
        for partition in manager.partitions.all() {
            let is_nearly_full = full.contains(&partition.dir());
            if is_due || is_nearly_full || limited.contains_key(&partition.number) {
                match due(manager, Arc::clone(&partition), is_nearly_full).await {
                    Some(due) => all_due.push(due),
                    None => partition.tier.report(Activity::Eviction, None),
                }
            }
        }
        // After the heads were taken: a cluster that takes the bucket over later finds all their objects (S9).
        if !all_due.is_empty()
            && let Err(error) = manager.confirm_owner().await
        {
            debug!(%error, "no segment is evicted until the bucket's owner is confirmed");
            sleep(thalweg_model::jittered(interval.min(RETRY_PAUSE), rand::random())).await;
            continue;
        }
        if is_due {
            checked_at = Instant::now();
        }
        let counts = stream::iter(all_due).map(|due| evict(manager, dirs, due)).buffer_unordered(PARTITIONS_MAX);
        let evicted_count: usize = counts.collect::<Vec<usize>>().await.into_iter().sum();
        if evicted_count > 0 {
            info!(evicted_count, "uploaded segments deleted from the disk");
        }
    }
}

async fn due(manager: &ReplicaManager, partition: Arc<Partition>, is_nearly_full: bool) -> Option<Due> {
    let head = covering_head(&partition)?;
    let asked = Arc::clone(&head);
    let offsets = ask(manager, &partition, move |writer| writer.due_for_eviction(&asked, is_nearly_full)).await?;
    Some(Due { partition, head, offsets, is_nearly_full })
}

/// The head, if it may cover a whole segment.
fn covering_head(partition: &Partition) -> Option<Arc<BucketHead>> {
    let head = Arc::clone(partition.tier.load()?.history()?);
    let (view, end) = (partition.view(), Offset(head.end_offset));
    let has_whole_segment = view.segment_count() > 1 || (view.log_end_offset() <= end && view.size_bytes() > 0);
    (has_whole_segment && view.log_start_offset() < end).then_some(head)
}

/// Returns the number of deleted segments.
async fn evict(manager: &ReplicaManager, dirs: &LogDirs, due: Due) -> usize {
    let Due { partition, head, offsets, is_nearly_full } = due;
    let Some(end) = evidence::evictable_end(manager, &partition, &head, offsets).await else { return 0 };
    let delay = if is_nearly_full { Duration::ZERO } else { file_delay(manager, &partition) };
    let mut count = 0;
    // The first round syncs the active segment, and the second deletes it.
    for _ in 0..2 {
        let shown = BucketHead { end_offset: end.0, ..BucketHead::clone(&head) };
        let Some(eviction) = ask(manager, &partition, move |writer| writer.evict(&shown, is_nearly_full)).await else {
            break;
        };
        count += eviction.segment_count();
        let syncs_active = eviction.syncs_active_segment();
        let retired = tokio::task::spawn_blocking(move || eviction.finish()).await;
        dirs.remove_retired(retired.unwrap_or_default(), delay);
        if !syncs_active {
            break;
        }
    }
    count
}

/// Has the scrubber verify a log that fails.
async fn ask<T: Send + 'static>(
    manager: &ReplicaManager,
    partition: &Arc<Partition>,
    step: impl FnOnce(&mut PartitionWriter) -> Result<Option<T>, LogError> + Send + 'static,
) -> Option<T> {
    let asked = manager.workers().ask(partition, move |writer| {
        let done = step(writer);
        if done.as_ref().is_err_and(|error| error.shortage().is_none()) {
            writer.partition().integrity().suspect(writer.partition().tp(), writer.log().log_start_offset());
        }
        done
    });
    asked.await.ok()?.ok()?
}

/// The most partitions that wait for the bucket at a time.
const PARTITIONS_MAX: usize = 16;
const SPACE_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_secs(5);
