//! The copies of the cluster's metadata in the bucket. Each is a file as `thalweg cluster backup` writes it.

use crate::layout::METADATA;
use crate::{Bucket, BucketError};

/// Ordered from old to new.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BackupId {
    pub owner: u64,
    /// The backup holds the metadata at least up to this Raft index.
    pub index: u64,
}

impl BackupId {
    pub fn key(self) -> String {
        format!("{METADATA}/{:020}-{:020}", self.owner, self.index)
    }
}

/// Oldest first.
pub async fn list(bucket: &Bucket) -> Result<Vec<BackupId>, BucketError> {
    let parse = |key: &str| {
        let (owner, index) = key.rsplit('/').next()?.split_once('-')?;
        Some(BackupId { owner: owner.parse().ok()?, index: index.parse().ok()? }).filter(|id| id.key() == key)
    };
    Ok(bucket.list(METADATA, None).await?.iter().filter_map(|object| parse(&object.key)).collect())
}
