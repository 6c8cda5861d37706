//! Gives up the logs of deleted topics when their disk runs low. [`Room`] decides.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::TopicId;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};
use tracing::warn;

use crate::config::keys;
use crate::machine::partition::kept_space::{KeptTopic, Room};
use crate::partition::disk::log_dirs::LogDirs;
use crate::partition::manager::ReplicaManager;

/// Runs until it is dropped.
pub(super) async fn run(manager: Arc<ReplicaManager>, dirs: Arc<LogDirs>) {
    let appended_bytes = || manager.metrics.produced_bytes.get() + manager.metrics.replicated_bytes.get();
    loop {
        let (began, bytes_before) = (Instant::now(), appended_bytes());
        sleep(INTERVAL).await;
        let bytes_per_second = ((appended_bytes() - bytes_before) as f64 / began.elapsed().as_secs_f64()) as u64;
        if manager.image().restorable.is_empty() {
            continue;
        }

        for dir in dirs.all().iter().filter(|dir| !dir.is_offline()) {
            let relief = Relief { manager: Arc::clone(&manager), dirs: Arc::clone(&dirs), bytes_per_second };
            let (asking, path) = (relief.clone(), dir.path().to_owned());
            if !spawn_blocking(move || !asking.choose(&path).is_empty()).await.unwrap_or(false) {
                continue;
            }

            // Files that wait for their deletion may free enough.
            dirs.finish_removals(dir.path().to_owned()).await;
            let path = dir.path().to_owned();
            // Cancelled only at shutdown.
            let _ = spawn_blocking(move || relief.give_up(&path)).await;
            dirs.finish_removals(dir.path().to_owned()).await;
        }
    }
}

/// Its methods block on the disk.
#[derive(Clone)]
struct Relief {
    manager: Arc<ReplicaManager>,
    dirs: Arc<LogDirs>,
    bytes_per_second: u64,
}

impl Relief {
    fn choose(&self, dir: &Path) -> Vec<TopicId> {
        let Some(room) = self.room(dir).filter(|room| room.is_low()) else { return Vec::new() };
        let (image, mut sizes) = (self.manager.image(), BTreeMap::<TopicId, u64>::new());
        for kept in self.dirs.kept().into_iter().filter(|kept| kept.dir == dir) {
            *sizes.entry(kept.log.topic_id).or_default() += kept.size_bytes;
        }
        // The others are about to be opened or deleted.
        let restorable = sizes.into_iter().filter_map(|(id, bytes)| {
            let topic = image.restorable.get(&id)?;
            let deleter = topic.deleter.as_ref().map(|one| (one.principal.as_str(), one.host.as_str()));
            Some(KeptTopic { id, bytes, index: topic.index, lifetime_ms: topic.lifetime_ms, deleter })
        });
        room.to_give_up(&Vec::from_iter(restorable))
    }

    fn room(&self, dir: &Path) -> Option<Room> {
        Some(Room {
            total_bytes: self.dirs.total_bytes(dir)?,
            unused_bytes: self.dirs.unused_bytes(dir)?,
            reserve_bytes: self.manager.config.properties.read(keys::LOG_DIR_RESERVE_BYTES),
            bytes_per_second: self.bytes_per_second,
            is_refusing: self.manager.resources.lacks_space(dir),
        })
    }

    fn give_up(&self, dir: &Path) {
        for id in self.choose(dir) {
            let Some(topic) = self.manager.image().restorable.get(&id).map(|topic| topic.name.clone()) else {
                continue;
            };
            let (bytes, dir) = (self.dirs.give_up_kept(dir, id), dir.display());
            warn!(topic, %id, bytes, %dir, "the disk runs low, so the logs of a deleted topic go before its grace ends");
        }
    }
}

const INTERVAL: Duration = Duration::from_millis(250);
