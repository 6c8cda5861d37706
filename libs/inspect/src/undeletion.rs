//! Deleted topics that can still be restored.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DeletedTopic {
    pub name: String,
    /// In Kafka's base64 form. Several deleted topics may have one name.
    pub topic_id: String,
    pub deleted_at_ms: i64,
    pub expires_at_ms: i64,
    /// A principal; empty if the cluster deleted it, such as for a link.
    pub deleted_by: String,
    pub deleted_from: String,
    pub partition_count: u32,
    pub replication_factor: u32,
    /// The brokers that had its replicas.
    pub brokers: Vec<i32>,
    pub bucket_bytes: u64,
}

/// What one broker would keep if some topics were deleted now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DeletionOutlook {
    /// Of the cluster; 0 if deletions are final.
    pub grace_ms: i64,
    /// By topic, a retention that ends the grace sooner.
    pub retention_ms: BTreeMap<String, i64>,
    /// By topic, the partitions whose logs it would give up at once, for lack of space.
    pub dropped: BTreeMap<String, BTreeSet<i32>>,
}

/// The logs of deleted topics that one broker keeps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KeptLogs {
    pub broker_epoch: i64,
    /// By topic id.
    pub topics: BTreeMap<String, Vec<KeptLog>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KeptLog {
    pub partition: i32,
    /// The latest in the log; -1 for none.
    pub leader_epoch: i32,
    pub log_start_offset: i64,
    pub high_watermark: i64,
    pub log_end_offset: i64,
    /// It has lost nothing that its replica had acknowledged.
    pub is_whole: bool,
    pub size_bytes: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UndeleteOrder {
    pub topic_id: String,
    /// The name that it gets: its former one, or another.
    pub name: String,
    /// The id of the topic that has this name and is to be deleted. Without one, the name must be free.
    pub replaced_id: Option<String>,
    pub accepts_loss: bool,
    /// Changes nothing, and reports missing records instead of refusing them.
    pub dry_run: bool,
}

/// What an undeletion brings back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Undeletion {
    /// In order from 0.
    pub partitions: Vec<UndeletedPartition>,
    /// Of one copy, without the bucket.
    pub size_bytes: u64,
    pub configs: BTreeMap<String, String>,
    /// The groups and queues whose positions return.
    pub groups: Vec<String>,
    /// Those that have read the replaced topic. They go back to their former positions, or to the first record.
    pub moved_groups: Vec<String>,
    /// Of both lists, those that the caller may not describe.
    pub hidden_group_count: usize,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UndeletedPartition {
    pub log_start_offset: i64,
    pub log_end_offset: i64,
    /// The brokers with the furthest log; empty if no log survives.
    pub holders: Vec<i32>,
    /// If not, records from `log_end_offset` on may be missing, and those below `known_end_offset` are.
    pub is_complete: bool,
    pub known_end_offset: i64,
    /// They had every committed record, and did not answer.
    pub absent_brokers: Vec<i32>,
}
