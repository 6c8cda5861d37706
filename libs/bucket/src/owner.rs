//! Decides which cluster may change the bucket: the one named by the highest owner object (REPLICATION S9).

use std::time::SystemTime;

use prost::Message;
use thalweg_proto::v1::BucketOwner;

use crate::layout::OWNERS;
use crate::{Bucket, BucketError, backups};

/// The highest owner object and its number.
pub async fn current(bucket: &Bucket) -> Result<Option<(u64, BucketOwner)>, BucketError> {
    Ok(current_with_time(bucket).await?.map(|(number, owner, _)| (number, owner)))
}

/// As [`current`], with the time at which the store wrote the object.
pub async fn current_with_time(bucket: &Bucket) -> Result<Option<(u64, BucketOwner, SystemTime)>, BucketError> {
    let listed = bucket.list(OWNERS, None).await?;
    let parse = |found: &str| found.rsplit('/').next()?.parse().ok().filter(|number| key(*number) == found);
    let numbers = listed.iter().filter_map(|object| Some((parse(&object.key)?, object.written_at)));
    let Some((number, written_at)) = numbers.max() else { return Ok(None) };
    Ok(Some((number, decode(number, &bucket.get_at_most(&key(number), BYTES_MAX).await?)?, written_at)))
}

/// Makes `claimant` the owner, and returns its number. Repeating a claim changes nothing.
///
/// # Errors
/// [`BucketError::NotOwner`] if the bucket belongs to another cluster id, or to a later recovery of this one.
pub async fn claim(bucket: &Bucket, claimant: &BucketOwner) -> Result<u64, BucketError> {
    let (mut number, mut holder) = match current(bucket).await? {
        Some((number, holder)) => (number, Some(holder)),
        // The owner objects may be lost, and new objects must outrank the old ones.
        None => (last_backed_up(bucket).await?, None),
    };
    while holder.as_ref() != Some(claimant) {
        if let Some(holder) = holder.filter(|holder| {
            holder.cluster_id != claimant.cluster_id || holder.recovery_index > claimant.recovery_index
        }) {
            return Err(refusal(&holder, claimant));
        }
        number =
            number.checked_add(1).ok_or(BucketError::Corrupt { key: key(number), detail: "its number is too high" })?;
        holder = Some(decode(number, &bucket.create(&key(number), claimant.encode_to_vec().into()).await?)?);
    }
    Ok(number)
}

/// Writes a cluster's owner object again, to a bucket that has none.
///
/// # Errors
/// [`BucketError::NotOwner`] if the bucket has another owner, or backups of a later one.
pub async fn reinstate(bucket: &Bucket, number: u64, own: &BucketOwner) -> Result<(), BucketError> {
    if current(bucket).await?.is_none() {
        if last_backed_up(bucket).await? > number {
            return Err(refusal(own, own));
        }
        bucket.create(&key(number), own.encode_to_vec().into()).await?;
    }
    confirm(bucket, number, own).await
}

/// The highest owner number among the backups; 0 without one.
async fn last_backed_up(bucket: &Bucket) -> Result<u64, BucketError> {
    Ok(backups::list(bucket).await?.last().map_or(0, |id| id.owner))
}

/// Succeeds if the highest owner object has this number and content.
pub async fn confirm(bucket: &Bucket, number: u64, own: &BucketOwner) -> Result<(), BucketError> {
    match current(bucket).await? {
        Some((found, holder)) if found == number && holder == *own => Ok(()),
        Some((_, holder)) => Err(refusal(&holder, own)),
        None => Err(BucketError::Missing { key: key(number) }),
    }
}

fn refusal(holder: &BucketOwner, own: &BucketOwner) -> BucketError {
    BucketError::NotOwner(match holder.cluster_id == own.cluster_id {
        true => "a restored copy of this cluster has taken over the bucket; stop one of the two".to_owned(),
        false => format!(
            "the bucket belongs to cluster {:.40}; use another prefix",
            holder.cluster_id.escape_debug().to_string()
        ),
    })
}

fn decode(number: u64, bytes: &[u8]) -> Result<BucketOwner, BucketError> {
    BucketOwner::decode(bytes).map_err(|_| BucketError::Corrupt { key: key(number), detail: "it names no owner" })
}

fn key(number: u64) -> String {
    format!("{OWNERS}/{number:020}")
}

const BYTES_MAX: u64 = 64 << 10;
