//! The tasks that every replica needs, whatever its role: evicting uploaded segments, and restarting logs from the bucket.

mod eviction;
mod restarts;

use std::sync::Arc;

use crate::partition::log_dirs::LogDirs;
use crate::partition::manager::ReplicaManager;

/// Runs until it is dropped.
pub(crate) async fn run(manager: Arc<ReplicaManager>, dirs: Arc<LogDirs>) {
    tokio::join!(eviction::run(&manager, &dirs), restarts::run(&manager, &dirs));
}
