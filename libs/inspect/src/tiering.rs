//! The Inspect documents on tiered storage. Fields are only ever added, and each has a default.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Where the records of one partition lie, as its leader knows.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct PartitionTier {
    pub partition: i32,
    pub state: UploadState,
    /// The first offset that clients may read.
    pub log_start_offset: i64,
    /// The first offset on the leader's disk.
    pub local_start_offset: i64,
    /// Exclusive; `None` until the coordinators know of any object or trim.
    pub uploaded_end_offset: Option<i64>,
    pub local_bytes: u64,
    /// Of the records within retention.
    pub bucket_bytes: u64,
    /// Committed, but not uploaded.
    pub pending_bytes: u64,
    /// How long the oldest of them has waited.
    pub pending_ms: Option<i64>,
    /// The log is compacted: it stays whole on disk, and the bucket holds a backup.
    pub is_backup: bool,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum UploadState {
    /// No upload is overdue.
    Current,
    Behind,
    Failing,
    /// By the topic's configuration.
    Paused,
    /// The cluster was restored with `--read-only`.
    ReadOnly,
    /// The leader serves nothing until its log agrees with the bucket.
    Opening,
    #[default]
    #[serde(other)]
    Unknown,
}

impl UploadState {
    /// As in the JSON.
    pub fn name(self) -> &'static str {
        match self {
            UploadState::Current => "current",
            UploadState::Behind => "behind",
            UploadState::Failing => "failing",
            UploadState::Paused => "paused",
            UploadState::ReadOnly => "read-only",
            UploadState::Opening => "opening",
            UploadState::Unknown => "unknown",
        }
    }
}

/// One broker's use of the bucket. Counts and sizes are of the partitions that it leads.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct BucketHealth {
    /// Whether `remote.storage.url` is set.
    pub is_configured: bool,
    pub is_read_only: bool,
    /// The number of the cluster's claim on the bucket; 0 before the claim.
    pub owner: u64,
    pub partition_count: u64,
    pub bucket_bytes: u64,
    pub pending_bytes: u64,
    /// The age of the last metadata backup, if this broker makes them.
    pub backup_age_ms: Option<i64>,
    /// At most one for each cause.
    pub problems: Vec<BucketProblem>,
    /// Why the broker's last check could not read the bucket.
    pub access_error: Option<String>,
    /// Other brokers can read the bucket, so this one is not ready and leaves the lead to them.
    pub is_excluded: bool,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct BucketProblem {
    pub cause: ProblemCause,
    /// 0 for a problem of the whole cluster.
    pub partition_count: u64,
    /// By how much the latest upload of those partitions is overdue; 0 if none is behind.
    pub overdue_ms: i64,
    /// The first few, each with its partition and its error.
    pub examples: Vec<String>,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ProblemCause {
    /// Another cluster has claimed the bucket.
    Fenced,
    /// Leaders serve nothing until their logs agree with the bucket.
    Opening,
    Read,
    Upload,
    /// Uploads are overdue, without an error.
    Behind,
    Deletion,
    /// The claim, a metadata backup or the removal of a deleted topic's objects fails.
    Upkeep,
    #[default]
    #[serde(other)]
    Other,
}

/// What the bucket saves on one broker's disks, and in moves.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct TieredSpace {
    /// The broker can evict, and its new replicas start at the uploaded end.
    pub uses_bucket: bool,
    /// By log directory: the bytes that the broker frees when it needs the space.
    pub uploaded_bytes: BTreeMap<String, u64>,
    /// Without those that a move copies whole.
    pub replicas: Vec<TieredReplica>,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct TieredReplica {
    pub topic: String,
    pub partition: i32,
    /// Above the uploaded end.
    pub tail_bytes: u64,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_state_has_the_same_name_in_tables_and_in_json() {
        use UploadState::{Behind, Current, Failing, Opening, Paused, ReadOnly, Unknown};
        for state in [Current, Behind, Failing, Paused, ReadOnly, Opening, Unknown] {
            assert_eq!(json!(state), state.name());
        }
    }

    #[test]
    fn the_states_and_causes_of_a_later_version_are_read() {
        let tier: PartitionTier = serde_json::from_str(r#"{"state":"archived"}"#).unwrap();
        let problem: BucketProblem = serde_json::from_str(r#"{"cause":"quota"}"#).unwrap();
        assert_eq!((tier.state, problem.cause), (UploadState::Unknown, ProblemCause::Other));
    }
}
