//! Moves between the log directories of one broker.

use std::time::Duration;

use thalweg_client::{Admin, Result};
use thalweg_inspect::log_dirs::{DirOrder, DirReport};
use thalweg_inspect::typed;
use thalweg_model::NodeId;

/// The directories that work. `None` from a broker that cannot move replicas between them.
///
/// # Errors
/// The broker does not respond.
pub async fn log_dir_reports(admin: &Admin, node: NodeId) -> Result<Option<Vec<DirReport>>> {
    admin.optional_report::<typed::LogDirs>(node, "", Duration::ZERO).await
}

/// Returns the moves that the broker has refused, in words. `None` as for [`log_dir_reports`].
///
/// # Errors
/// The broker does not respond, or refuses the whole order.
pub async fn order_log_dirs(admin: &Admin, node: NodeId, order: &DirOrder) -> Result<Option<Vec<String>>> {
    admin.optional_report::<typed::LogDirOrder>(node, &serde_json::json!(order).to_string(), ORDER_TIME_MAX).await
}

/// A broker creates a folder for each move.
const ORDER_TIME_MAX: Duration = Duration::from_secs(30);
