//! Checks that the new location of a bucket has the records that were uploaded last.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use thalweg_proto::v1::{BucketHead, ObjectEntry};
use tokio::time::timeout;

use super::during;
use crate::layout::PartitionFolder;
use crate::object::holds_records;
use crate::{Bucket, BucketError, footer, manifest, owner};

/// Checks that `copy` has the newest object with records of each of the partitions that uploaded last, if `original` still serves it. A
/// lost original therefore blocks no change of the URL.
///
/// Objects without records do not count. Retention goes on writing them while uploads are paused, so no copy could keep up, and a
/// leader replaces one that is missing (REPLICATION S14).
///
/// # Errors
/// An object was not copied, or `copy` cannot be read.
pub async fn check_copy(
    original: &Bucket,
    copy: &Bucket,
    mut heads: Vec<(PartitionFolder, Arc<BucketHead>)>,
) -> Result<(), BucketError> {
    heads.retain(|(_, head)| holds_records(head));
    heads.sort_unstable_by_key(|(_, head)| Reverse(head.newest.map(|newest| newest.uploaded_at_ms)));
    heads.truncate(CHECKED_PARTITIONS_MAX);
    // A silent original would otherwise cost its wait in every batch.
    if let Err(_) | Ok(Err(BucketError::Unavailable(_))) = timeout(ORIGINAL_WAIT, owner::current(original)).await {
        return Ok(());
    }
    for batch in heads.chunks(READS_AT_ONCE) {
        try_join_all(batch.iter().map(|(folder, head)| check_partition(original, copy, *folder, head))).await?;
    }
    Ok(())
}

async fn check_partition(
    original: &Bucket,
    copy: &Bucket,
    folder: PartitionFolder,
    head: &BucketHead,
) -> Result<(), BucketError> {
    let Some(entry) = last_with_records(original, folder, head).await else { return Ok(()) };
    let key = folder.key(entry.id.unwrap_or_default());
    // A copy to a directory may be under way, or cut short.
    let end = entry.data_bytes.saturating_add(u64::from(entry.footer_bytes) + footer::TRAILER_BYTES);
    match copy.get_range(&key, end - 1..end).await {
        Ok(_) => return Ok(()),
        Err(BucketError::Missing { .. } | BucketError::Corrupt { .. }) => {}
        Err(error) => return Err(during("read")(error)),
    }
    served(original.get_range(&key, end - 1..end)).await.map_or(Ok(()), |_| {
        Err(BucketError::Unusable(format!(
            "the new location lacks the object {key}; pause the uploads, copy all objects and try again (docs/operate/replacing-a-bucket.md)"
        )))
    })
}

async fn last_with_records(original: &Bucket, folder: PartitionFolder, head: &BucketHead) -> Option<ObjectEntry> {
    let newest = head.newest?;
    if newest.data_bytes > 0 {
        return Some(newest);
    }
    let footer = served(footer::read(original, folder, &newest)).await?;
    manifest::entries(&footer).last().copied().or_else(|| footer.pages.last()?.last)
}

async fn served<T>(read: impl Future<Output = Result<T, BucketError>>) -> Option<T> {
    timeout(ORIGINAL_WAIT, read).await.ok()?.ok()
}

const CHECKED_PARTITIONS_MAX: usize = 1_000;
const READS_AT_ONCE: usize = 64;
const ORIGINAL_WAIT: Duration = Duration::from_secs(5);
