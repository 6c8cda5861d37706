//! Deleted topics: listing, restoring and erasing them.

use std::time::Duration;

use serde_json::json;
use thalweg_client::{Admin, ClientError, Result};
use thalweg_inspect::erasure::{EraseOrder, Erased};
use thalweg_inspect::typed;
use thalweg_inspect::undeletion::{DeletedTopic, DeletionOutlook, KeptLogs, UndeleteOrder, Undeletion};
use thalweg_model::{ErrorCode, NodeId};

/// The restorable ones that the caller may describe, oldest first. `None` from Apache Kafka and from an earlier release.
///
/// # Errors
/// No broker responds.
pub async fn deleted_topics(admin: &Admin) -> Result<Option<Vec<DeletedTopic>>> {
    match admin.retrying(|| admin.inspect_any::<typed::DeletedTopics>("", "deleted topics")).await {
        Err(ClientError::UnsupportedApi { .. }) => Ok(None),
        Err(error) if error.code() == Some(ErrorCode::InvalidRequest) => Ok(None),
        topics => topics.map(Some),
    }
}

/// # Errors
/// The broker does not respond.
pub async fn kept_logs(admin: &Admin, node: NodeId) -> Result<KeptLogs> {
    Ok(admin.optional_report::<typed::KeptLogs>(node, "", Duration::ZERO).await?.unwrap_or_default())
}

/// `None` from Apache Kafka and from an earlier release.
///
/// # Errors
/// The broker does not respond.
pub async fn deletion_outlook(admin: &Admin, node: NodeId, topics: &[String]) -> Result<Option<DeletionOutlook>> {
    admin.optional_report::<typed::DeletionOutlook>(node, &json!(topics).to_string(), Duration::ZERO).await
}

/// # Errors
/// The cluster refuses the order. After a timeout, the topic may have been restored.
pub async fn undelete(admin: &Admin, order: &UndeleteOrder) -> Result<Undeletion> {
    admin.inspect_any::<typed::Undelete>(&json!(order).to_string(), &format!("topic {}", order.name)).await
}

/// `None` from Apache Kafka and from an earlier release.
///
/// # Errors
/// The broker does not respond, or denies access to one of the topics.
pub async fn erase(admin: &Admin, node: NodeId, order: &EraseOrder) -> Result<Option<Erased>> {
    admin.optional_report::<typed::Erase>(node, &json!(order).to_string(), ERASING_TIME_MAX).await
}

/// How long a broker may work on one order.
const ERASING_TIME_MAX: Duration = Duration::from_secs(30);
