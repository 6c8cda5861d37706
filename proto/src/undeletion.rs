//! How long a deleted topic stays restorable. The coordinators decide by it, and brokers show it.

use crate::v1::RestorableTopic;

/// The cluster-wide property.
pub const GRACE_KEY: &str = "delete.topic.grace.ms";

/// The grace period for this value of [`GRACE_KEY`].
pub fn grace_ms(value: Option<&String>) -> i64 {
    value.and_then(|text| text.trim().parse().ok()).filter(|ms| *ms >= 0).unwrap_or(24 * 3_600_000)
}

impl RestorableTopic {
    pub fn expires_at_ms(&self, grace_ms: i64) -> i64 {
        self.deleted_at_ms.saturating_add(grace_ms.min(self.retention_ms.unwrap_or(i64::MAX)))
    }
}
