//! Pauses of groups. Thalweg only.

use thalweg_inspect::pause::{PauseOrder, PauseOutcome, PauseStatus};
use thalweg_inspect::typed;

use super::Admin;
use crate::error::Result;

impl Admin {
    /// Returns once the change is stored. The members release paused partitions afterwards.
    ///
    /// # Errors
    /// The group or a partition does not exist; error 42, with the reason, if the group cannot be paused.
    #[doc(hidden)]
    pub async fn change_group_pause(&self, order: &PauseOrder) -> Result<PauseOutcome> {
        let (subject, what) = (serde_json::json!(order).to_string(), format!("group {}", order.group));
        self.client.retrying(|| self.inspect_any::<typed::ChangePause>(&subject, &what)).await
    }

    /// `None` until the cluster's feature level has pauses.
    ///
    /// # Errors
    /// Error 69 if there is no such group, and 42 from an older broker.
    #[doc(hidden)]
    pub async fn group_pause(&self, group_id: &str) -> Result<Option<PauseStatus>> {
        self.inspect_group::<typed::Pause>(group_id).await
    }
}
