//! The diagnoses, pauses, resets and retries of groups.

use thalweg_client::{Admin, Result};
use thalweg_inspect::diagnosis::Diagnoses;
use thalweg_inspect::pause::{PauseOrder, PauseOutcome, PauseStatus};
use thalweg_inspect::queues::{Retried, RetryOrder};
use thalweg_inspect::reset::LastReset;
use thalweg_inspect::{Question, typed};
use thalweg_model::NodeId;

/// The diagnosis and timeline of one group, or the diagnoses of all that the user may describe. A share group has one only while it is paused.
///
/// # Errors
/// `UnsupportedApi` from Apache Kafka; error 42 if the broker or the coordinator is too old.
pub async fn diagnose_groups(admin: &Admin, group_id: Option<&str>) -> Result<Diagnoses> {
    let group_id = group_id.unwrap_or_default();
    admin.retrying(|| admin.inspect_any::<typed::Diagnoses>(group_id, "the diagnosis of groups")).await
}

/// Returns once the change is stored. The members release paused partitions afterwards.
///
/// # Errors
/// The group or a partition does not exist; error 42, with the reason, if the group cannot be paused.
pub async fn change_group_pause(admin: &Admin, order: &PauseOrder) -> Result<PauseOutcome> {
    let (subject, what) = (serde_json::json!(order).to_string(), format!("group {}", order.group));
    admin.retrying(|| admin.inspect_any::<typed::ChangePause>(&subject, &what)).await
}

/// `None` until the cluster's feature level has pauses.
///
/// # Errors
/// Error 69 if there is no such group, and 42 from an older broker.
pub async fn group_pause(admin: &Admin, group_id: &str) -> Result<Option<PauseStatus>> {
    admin.inspect_group::<typed::Pause>(group_id).await
}

/// `None` if the cluster has stored no reset of the group's offsets.
///
/// # Errors
/// Error 69 if there is no such group, 35 until the feature level stores resets, and 42 from an older broker.
pub async fn last_group_reset(admin: &Admin, group_id: &str) -> Result<Option<LastReset>> {
    admin.inspect_group::<typed::LastReset>(group_id).await
}

/// Has `leader` retry or discard failed records of a share group. An order fails if the caller lacks Read on the group or the
/// topic, and with error 42 on an older broker.
pub async fn retry_failed(admin: &Admin, leader: NodeId, orders: &[RetryOrder]) -> Vec<Result<Vec<Retried>>> {
    let subjects = Vec::from_iter(orders.iter().map(|order| serde_json::json!(order).to_string()));
    let what = format!("group {}", orders.first().map_or("", |order| order.group.as_str()));
    admin.inspect_each(leader, Question::RetryFailed, &subjects, &what).await
}
