//! The Inspect documents about the compaction of one broker's replicas. Fields are only ever added.

use serde::{Deserialize, Serialize};

/// The subject of `Question::Compaction`. It gains no variants: a new question is a variant of `Question`.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
#[serde(tag = "request", rename_all = "snake_case")]
pub enum CompactionRequest {
    /// Returns a [`ReplicaCompaction`] for each replica of the topic that is or was compacted.
    Status { topic: String },
    /// Starts to compact each listed partition up to at least the offset beside it.
    Compact { topic: String, partitions: Vec<(i32, i64)> },
    /// Returns the [`KeyDigest`] of `from..to`, or null while it is being computed. Repeat the request with the same `id`.
    Digest { topic: String, partition: i32, from: i64, to: i64, id: u64 },
}

/// The cleaner's state for one replica.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ReplicaCompaction {
    pub partition: i32,
    pub broker: i32,
    pub log_start_offset: i64,
    /// The log is compacted below this offset.
    pub cleaned_offset: i64,
    pub last_stable_offset: i64,
    pub size_bytes: u64,
    /// Not compacted yet.
    pub dirty_bytes: u64,
    /// A [`CompactionRequest::Compact`] has not finished.
    pub is_requested: bool,
    /// Why the last pass failed.
    pub error: Option<String>,
    /// The setting or condition that the next pass waits for.
    pub waits_for: String,
    /// The same as a sentence.
    pub why: String,
    /// Why tombstones or transaction markers remain in the compacted part.
    pub tombstones: Option<String>,
    /// Expired tombstones and markers may be missing below this offset, and only there. 0 from a broker that does not report it.
    pub removed_offset: i64,
}

/// A summary of the last committed value of each key. Compaction does not change it.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct KeyDigest {
    /// Deleted keys do not count.
    pub key_count: u64,
    pub checksum: u64,
}
