//! What the groups of `retention.groups` keep from expiring.

use serde::{Deserialize, Serialize};

/// One named group in one partition, as the leader sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupHold {
    pub topic: String,
    pub partition: i32,
    pub group: String,
    /// Whether the coordinator has answered.
    pub is_known: bool,
    /// The first unread offset. Without one, the group holds everything.
    pub offset: Option<i64>,
    pub unread_count: i64,
    /// On disk and in the bucket; estimated.
    pub unread_bytes: u64,
    /// When `retention.ms` would have deleted the first unread record, if that has passed.
    pub held_since_ms: Option<i64>,
    /// Offsets that were deleted before the group read them.
    pub lost_count: i64,
    /// What deleted the last of them. Only the broker process that did it knows.
    pub lost_to: Option<String>,
}
