//! Finds the offsets of restored partitions whose objects are missing or corrupt.

use std::collections::BTreeMap;
use std::ops::Range;

use futures_util::{StreamExt, TryStreamExt, stream};
use thalweg_bucket::folder::{Folder, unless_lost};
use thalweg_bucket::layout::PartitionFolder;
use thalweg_bucket::remains::{Needed, holes, needed, remaining_bytes};
use thalweg_bucket::{Bucket, BucketError, scan};
use thalweg_model::{LeaderEpoch, PartitionIndex};
use thalweg_proto::v1::BucketHead;
use tokio::sync::Semaphore;

use super::{PartitionKey, REQUESTS_AT_ONCE, key_of};

#[derive(Debug, Default)]
pub(super) struct Holes {
    /// Only the partitions that have any.
    pub partitions: BTreeMap<PartitionKey, Lost>,
    /// Whether all records were read. Otherwise only the objects' sizes and the manifests were checked.
    pub are_records_verified: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Lost {
    pub offsets: Vec<Range<i64>>,
    pub remaining_bytes: u64,
}

/// Reads all records if `verifies_all` is set, or if that is cheap.
pub(super) async fn find(bucket: &Bucket, heads: &[BucketHead], verifies_all: bool) -> Result<Holes, BucketError> {
    let sum = |of: fn(&BucketHead) -> u64| heads.iter().map(of).fold(0, u64::saturating_add);
    let is_small = sum(|head| head.uploaded_bytes.saturating_sub(head.trimmed_bytes)) <= VERIFIED_BYTES_MAX
        && sum(|head| head.commit) <= VERIFIED_UPLOADS_MAX;
    let scans = (verifies_all || is_small).then(|| Semaphore::new(REQUESTS_AT_ONCE));
    let checks =
        Vec::from_iter(heads.iter().filter_map(|head| Some(check(bucket, key_of(head)?, head, scans.as_ref()))));
    let mut partitions: BTreeMap<_, Lost> =
        stream::iter(checks).buffer_unordered(REQUESTS_AT_ONCE).try_collect().await?;
    partitions.retain(|_, lost| !lost.offsets.is_empty());
    Ok(Holes { partitions, are_records_verified: scans.is_some() })
}

/// The listing is newer than the head, so it has every object that the head needs and that exists.
async fn check(
    bucket: &Bucket,
    key: PartitionKey,
    head: &BucketHead,
    scans: Option<&Semaphore>,
) -> Result<(PartitionKey, Lost), BucketError> {
    let folder = PartitionFolder::new(key.0, PartitionIndex(key.1));
    // The loss that a restore records is later than all objects, so the brokers find the same ones.
    let mut objects = needed(&Folder::new(bucket.clone(), folder), head, LeaderEpoch::NONE).await?;
    if let Some(scans) = scans {
        let verify = |Needed { entry, is_lost }| async move {
            let _turn = scans.acquire().await;
            let is_lost = is_lost || unless_lost(scan::object(bucket, folder, &entry).await)?.is_none();
            Ok::<_, BucketError>(Needed { entry, is_lost })
        };
        objects = stream::iter(objects).map(verify).buffered(REQUESTS_AT_ONCE).try_collect().await?;
    }
    Ok((key, Lost { offsets: holes(&objects), remaining_bytes: remaining_bytes(&objects) }))
}

const VERIFIED_BYTES_MAX: u64 = 1 << 30;
const VERIFIED_UPLOADS_MAX: u64 = 10_000;
