//! The Inspect documents about resets of a group's offsets. `reset.proto` explains the fields of the last reset.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct LastReset {
    pub user: String,
    pub reset_at_ms: i64,
    /// Without the topics that were deleted since, or that the caller may not describe.
    pub partitions: Vec<ResetPartition>,
    /// The number of topics that the caller may not describe.
    pub hidden_count: usize,
    pub is_too_large: bool,
    pub lacks_metadata: bool,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct ResetPartition {
    pub topic: String,
    pub partition: i32,
    /// -1 for none.
    pub former_offset: i64,
    pub offset: i64,
    pub former_metadata: String,
}

/// Stands for an OffsetCommit in [`SEEK_GENERATION`], so that many groups can share a request.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
pub struct SeekOrder {
    pub group: String,
    /// By topic: the partition, its offset and the application's metadata.
    pub offsets: BTreeMap<String, Vec<(i32, i64, String)>>,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct RefusedOffset {
    pub topic: String,
    pub partition: i32,
    pub error_code: i16,
}

/// The generation in an OffsetCommit of `thalweg group seek`, which is a reset in any group. Kafka and earlier releases take
/// every negative generation as -1.
pub const SEEK_GENERATION: i32 = -1_000;
