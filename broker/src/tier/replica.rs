//! The tasks that every replica needs, whatever its role: keeping space free, restarting logs from the bucket, and checking access to it.

mod eviction;
mod evidence;
mod restarts;

use std::sync::Arc;

use super::{reach, space};
use crate::partition::disk::log_dirs::LogDirs;
use crate::partition::manager::ReplicaManager;

/// Runs until it is dropped.
pub(crate) async fn run(manager: Arc<ReplicaManager>, dirs: Arc<LogDirs>) {
    tokio::join!(
        eviction::run(&manager, &dirs),
        restarts::run(&manager, &dirs),
        space::run(&manager, &dirs),
        reach::run(&manager),
        evidence::check_followers(&manager)
    );
}
