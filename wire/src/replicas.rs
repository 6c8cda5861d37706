//! The Inspect documents about the integrity of one broker's replicas. Fields are only ever added.

use serde::{Deserialize, Serialize};

/// The kind of an Inspect request whose subject is a [`ReplicaRequest`].
pub const INSPECT_KIND: i8 = 40;

#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
#[serde(tag = "request", rename_all = "snake_case")]
#[non_exhaustive]
pub enum ReplicaRequest {
    /// Returns a list of [`ReplicaProblem`].
    Problems,
    /// Returns a [`ReplicaExtent`]. With `survey`, a damaged log is read to find the lost offsets.
    Extent { topic: String, partition: i32, survey: bool },
    /// Verifies the batches of `from..to`, up to a size that the broker chooses. Returns a [`ReplicaChecksum`].
    Verify { topic: String, partition: i32, from: i64, to: i64 },
    /// Elects this replica, whatever it lacks.
    Elect { topic: String, partition: i32 },
    /// Sets this replica aside and copies the leader's.
    Rebuild { topic: String, partition: i32 },
}

/// A replica that is damaged, or that refuses to follow its leader.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct ReplicaProblem {
    pub topic: String,
    pub partition: i32,
    pub reason: String,
    /// The replica is intact and has committed records that its leader lacks.
    pub is_ahead: bool,
    pub has_leader: bool,
}

/// The offsets that a replica holds.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct ReplicaExtent {
    pub log_start_offset: i64,
    pub high_watermark: i64,
    pub log_end_offset: i64,
    /// The leader epoch of the last record, if that is known.
    pub last_epoch: Option<i32>,
    pub damage: Option<String>,
    /// The unreadable offsets of a damaged replica: start and exclusive end.
    pub lost: Vec<(i64, i64)>,
    /// The survey is running; the offsets are not known yet.
    pub is_pending: bool,
}

/// One step of a verification.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct ReplicaChecksum {
    /// Above the requested offset if the log start has moved.
    pub from: i64,
    pub next_offset: i64,
    pub bytes: u64,
    pub checksum: u32,
    /// If set, the broker has begun the repair and the other fields mean nothing.
    pub damage: Option<String>,
}
