//! The Inspect documents of `thalweg group rebalance`. Fields are only ever added, and each has a default.

use serde::{Deserialize, Serialize};

/// Loads are the bytes per second that producers write.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct GroupPlan {
    /// The group's own assignor, which decides at the next change of members or topics.
    pub assignor: String,
    pub members: Vec<MemberLoad>,
    pub moves: Vec<PlannedMove>,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct MemberLoad {
    pub member_id: String,
    pub client_id: String,
    pub partition_count_before: u32,
    pub partition_count_after: u32,
    pub load_before: u64,
    pub load_after: u64,
}

/// `from` and `to` are member ids. `from` is empty for an unassigned partition.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
pub struct PlannedMove {
    pub topic: String,
    pub partition: i32,
    pub from: String,
    pub to: String,
    pub load: u64,
}
