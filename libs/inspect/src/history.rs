//! The history documents of the Inspect API. Each covers the partitions that the broker led at the time.
//!
//! Times are multiples of the sampling interval, so the samples of several brokers can be added.

use serde::{Deserialize, Serialize};

/// Client traffic per second, in the interval that ends at `time_ms`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ThroughputSample {
    pub time_ms: i64,
    pub bytes_in: f64,
    pub bytes_out: f64,
    pub records_in: f64,
}

/// How far a group is behind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupLag {
    pub records: i64,
    /// The age of the oldest unread batch.
    pub seconds: i64,
}

impl GroupLag {
    /// Includes the lag of other partitions.
    pub fn merge(&mut self, other: GroupLag) {
        self.records = self.records.saturating_add(other.records);
        self.seconds = self.seconds.max(other.seconds);
    }
}

/// A topic's bytes on disk, and its bytes per second.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct TopicUsage {
    pub size_bytes: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
}
