//! Clean shutdown: closes every log and marks the directories clean.

use std::sync::{Arc, Mutex};

use thalweg_model::{BrokerEpoch, ErrorCode};
use thalweg_storage::checkpoint::OffsetCheckpoint;
use tracing::error;

use crate::api::services::Services;
use crate::partition::disk::log_dirs::LogDirs;

/// Closes every log and marks the directories clean. Blocks on nothing but disks.
pub(crate) async fn close_logs(services: &Arc<Services>, dirs: &Arc<LogDirs>, broker_epoch: Option<BrokerEpoch>) {
    let mut high_watermarks: Vec<OffsetCheckpoint> = dirs.all().iter().map(|_| Default::default()).collect();
    let mut logs = Vec::new();
    for partition in services.partitions.all() {
        if let Ok(writer) = services.workers().release(&partition).await {
            logs.push((partition.dir(), writer.into_log(ErrorCode::NotLeaderOrFollower)));
        }
        let at = dirs.all().iter().position(|dir| partition.is_in(dir.path()));
        if let Some(checkpoint) = at.and_then(|at| high_watermarks.get_mut(at)) {
            checkpoint.insert(partition.tp(), partition.high_watermark());
        }
    }
    let dirs = Arc::clone(dirs);
    let closed = tokio::task::spawn_blocking(move || {
        for dir in dirs.all() {
            // Marking the directory clean tries again and reports the error.
            let _ = dir.close_journal();
        }
        let mut failed = Vec::new();
        let logs = Mutex::new(logs.into_iter());
        let closed = Mutex::new(Vec::new());
        std::thread::scope(|scope| {
            for _ in 0..CLOSE_THREADS {
                scope.spawn(|| {
                    loop {
                        let next = logs.lock().expect("no code panics while it holds this lock").next();
                        let Some((dir, log)) = next else { return };
                        let result = log.close();
                        closed.lock().expect("no code panics while it holds this lock").push((dir, result));
                    }
                });
            }
        });
        let closed = closed.into_inner().expect("no code panics while it holds this lock");
        for (dir, result) in closed {
            if let Err(error) = result {
                error!(%error, "a log was not closed cleanly");
                failed.push(dir);
            }
        }
        for (dir, high_watermarks) in dirs.all().iter().zip(high_watermarks) {
            let clean = dir.write_high_watermarks(high_watermarks).and_then(|()| dir.write_checkpoints());
            if clean.is_ok()
                && !failed.iter().any(|path| path == dir.path())
                && let Err(error) = dir.mark_clean(broker_epoch.map(|epoch| epoch.0))
            {
                error!(%error, dir = %dir.path().display(), "a clean stop could not be marked");
            }
        }
    });
    if closed.await.is_err() {
        error!("the logs were not closed cleanly");
    }
}

const CLOSE_THREADS: usize = 8;
