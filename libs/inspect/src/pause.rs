//! The Inspect documents about pauses of groups. `pause.proto` explains their fields.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::diagnosis::EventMember;

/// Partitions by topic. A topic without any stands for all, including those that are added later.
pub type Topics = BTreeMap<String, BTreeSet<i32>>;

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct PauseOrder {
    pub group: String,
    pub is_resume: bool,
    /// Empty for the whole group.
    pub topics: Topics,
    /// Topic, partition and offset.
    pub first_offsets: Vec<(String, i32, i64)>,
    pub dry_run: bool,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct PauseOutcome {
    /// If there are any, nothing has changed.
    pub without_offset: Topics,
}

/// A group's pause, if any, and who assigns its partitions.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct PauseStatus {
    pub pause: Option<Pause>,
    pub holders: Vec<Holder>,
    pub without_offset: Topics,
    pub is_classic: bool,
    pub is_assigned_by_coordinator: bool,
    pub wants_coordinator: bool,
    pub obstacle: String,
    /// Only if the coordinator assigns a classic or consumer group with members.
    pub assignor: Option<String>,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct Pause {
    pub user: String,
    pub paused_at_ms: i64,
    pub is_whole_group: bool,
    /// Without those that the caller may not describe.
    pub topics: Topics,
}

/// A member that may still read paused partitions.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct Holder {
    #[serde(flatten)]
    pub member: EventMember,
    /// Empty if the coordinator cannot tell which, or the caller may not describe them.
    pub topics: Topics,
}

impl Pause {
    pub fn covers(&self, topic: &str, index: i32) -> bool {
        self.is_whole_group || includes(&self.topics, topic, index)
    }
}

pub fn includes(topics: &Topics, topic: &str, index: i32) -> bool {
    topics.get(topic).is_some_and(|partitions| partitions.is_empty() || partitions.contains(&index))
}
