//! The documents about moves between the log directories of one broker.

use serde::{Deserialize, Serialize};

/// A log directory that works.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct DirReport {
    /// Absolute, as DescribeLogDirs shows it.
    pub path: String,
    pub is_draining: bool,
    /// The bytes that moves may add.
    pub room_bytes: u64,
    /// The open replicas here. While it drains, also the kept logs of deleted topics.
    pub replica_count: u64,
    pub size_bytes: u64,
    /// The moves to this directory that wait or run.
    pub arriving: Vec<Arrival>,
    /// The replicas here whose move has failed, or that a drain cannot place.
    pub stuck: Vec<StuckReplica>,
    /// While it drains: the folders of strays and damaged replicas, which no drain moves.
    pub other_folders: Vec<String>,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct Arrival {
    pub topic: String,
    pub partition: i32,
    pub size_bytes: u64,
    pub copied_bytes: u64,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct StuckReplica {
    pub topic: String,
    pub partition: i32,
    pub cause: String,
}

/// What an operator orders of one broker. It is durable when it is answered.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum DirOrder {
    /// As AlterReplicaLogDirs. Only `topic`, `partition` and `to` count.
    Move { moves: Vec<DirMove> },
    /// Ends all moves.
    Cancel,
    /// The end of a drain also ends the moves out of the directory.
    Drain { path: String, is_draining: bool },
}

/// One replica's move between the directories of its broker.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct DirMove {
    pub broker: i32,
    pub topic: String,
    pub partition: i32,
    pub from: String,
    pub to: String,
    pub bytes: u64,
}
