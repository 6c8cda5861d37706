//! The Inspect document about what compression would save on a disk. Fields are only ever added.

use serde::{Deserialize, Serialize};

/// What a log directory stored while the broker watched it.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default)]
pub struct DirSample {
    /// Of all topics.
    pub stored_bytes: u64,
    /// Those that stored the most, and that the caller may describe.
    pub topics: Vec<TopicSample>,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default)]
pub struct TopicSample {
    pub topic: String,
    pub stored_bytes: u64,
    /// Some whole batches of `stored_bytes`.
    pub sampled_bytes: u64,
    /// Their size if each uncompressed one were compressed with zstd.
    pub compressed_bytes: u64,
    /// The topic's `compression.type` is `uncompressed`, so the broker undoes a producer's compression.
    pub is_decompressed: bool,
}
