//! The Inspect documents with which a broker removes deleted or compacted records from its disks and the bucket.

use serde::{Deserialize, Serialize};

/// The subject of `Question::Erase`. It may be repeated, and never touches a record that clients can read.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub struct EraseOrder {
    pub step: EraseStep,
    pub topics: Vec<String>,
}

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum EraseStep {
    /// Ends the grace of the deleted topics of these names, removes their directories and clears the journal.
    DeletedFiles,
    /// Removes their objects. One broker does that for all.
    DeletedObjects,
    /// Removes the segments that compaction has replaced, and clears the journal.
    CompactedFiles,
    /// Each leader replaces its backups in the bucket, once for each `id`.
    CompactedObjects { id: u64 },
}

/// What one broker has not erased.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default)]
pub struct Erased {
    /// All registered brokers, also those that are down.
    pub brokers: Vec<i32>,
    /// The names of which the cluster remembers a deletion, or of which a directory was found.
    pub known: Vec<String>,
    pub left: Vec<Remainder>,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default)]
pub struct Remainder {
    /// `None` if it concerns all topics of the order.
    pub topic: Option<String>,
    /// What is left and where, with the remedy.
    pub description: String,
    /// Work is under way, so the order should be repeated.
    pub is_pending: bool,
}
