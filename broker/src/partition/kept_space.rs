//! Gives up the logs of deleted topics when their disk runs low. [`Room`] decides.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use thalweg_model::{TopicId, TopicPartition};
use thalweg_proto::v1::Deleter;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};
use tracing::warn;

use super::disk::log_dirs::LogDirs;
use super::manager::ReplicaManager;
use super::partitions::Partition;
use crate::config::keys;
use crate::machine::partition::kept_space::{KeptTopic, Room};

/// Runs until it is dropped.
pub(crate) async fn run(manager: Arc<ReplicaManager>, dirs: Arc<LogDirs>) {
    let appended_bytes = || manager.metrics.produced_bytes.get() + manager.metrics.replicated_bytes.get();
    loop {
        let (began, bytes_before) = (Instant::now(), appended_bytes());
        sleep(INTERVAL).await;
        let bytes_per_second = ((appended_bytes() - bytes_before) as f64 / began.elapsed().as_secs_f64()) as u64;
        manager.appended_bytes_per_second.store(bytes_per_second, Ordering::Relaxed);
        if manager.image().restorable.is_empty() {
            continue;
        }

        for dir in dirs.all().iter().filter(|dir| !dir.is_offline()) {
            let shared = || (Arc::clone(&manager), Arc::clone(&dirs), dir.path().to_owned());
            let (asked, disks, path) = shared();
            if spawn_blocking(move || choose(&asked, &disks, &path, &[]).is_empty()).await.unwrap_or(true) {
                continue;
            }

            // Files that wait for their deletion may free enough.
            dirs.finish_removals(dir.path().to_owned()).await;
            let (asked, disks, path) = shared();
            // Cancelled only at shutdown.
            let _ = spawn_blocking(move || give_up(&asked, &disks, &path)).await;
            dirs.finish_removals(dir.path().to_owned()).await;
        }
    }
}

/// Those of `replicas` whose logs would be given up if `deleter` deleted their topics now. Blocks on disks.
pub(crate) fn dropped_at_once(
    manager: &ReplicaManager,
    dirs: &LogDirs,
    replicas: &[Arc<Partition>],
    deleter: &Deleter,
) -> Vec<TopicPartition> {
    let (deleter, mut dropped) = (Some((deleter.principal.as_str(), deleter.host.as_str())), Vec::new());
    for dir in dirs.all().iter().filter(|dir| !dir.is_offline()) {
        let inside = Vec::from_iter(replicas.iter().filter(|replica| replica.is_in(dir.path())));
        let mut sizes = BTreeMap::<TopicId, u64>::new();
        for replica in &inside {
            *sizes.entry(replica.topic_id).or_default() += replica.view().size_bytes();
        }
        let newest = |(id, bytes)| KeptTopic { id, bytes, index: u64::MAX, lifetime_ms: i64::MAX, deleter };
        let doomed = Vec::from_iter(sizes.into_iter().map(newest));
        let chosen = BTreeSet::from_iter(choose(manager, dirs, dir.path(), &doomed));
        dropped.extend(inside.iter().filter(|replica| chosen.contains(&replica.topic_id)).map(|replica| replica.tp()));
    }
    dropped
}

/// The topics to give up, if `dir` also kept the `doomed` ones. Blocks on the disk.
fn choose(manager: &ReplicaManager, dirs: &LogDirs, dir: &Path, doomed: &[KeptTopic<'_>]) -> Vec<TopicId> {
    let Some(room) = room(manager, dirs, dir).filter(|room| room.is_low()) else { return Vec::new() };
    let (image, mut sizes) = (manager.image(), BTreeMap::<TopicId, u64>::new());
    for kept in dirs.kept().into_iter().filter(|kept| kept.dir == dir) {
        *sizes.entry(kept.log.topic_id).or_default() += kept.size_bytes;
    }
    // The others are about to be opened or deleted.
    let restorable = sizes.into_iter().filter_map(|(id, bytes)| {
        let topic = image.restorable.get(&id)?;
        let deleter = topic.deleter.as_ref().map(|one| (one.principal.as_str(), one.host.as_str()));
        Some(KeptTopic { id, bytes, index: topic.index, lifetime_ms: topic.lifetime_ms, deleter })
    });
    let mut kept = Vec::from_iter(restorable);
    kept.extend_from_slice(doomed);
    room.to_give_up(&kept)
}

fn room(manager: &ReplicaManager, dirs: &LogDirs, dir: &Path) -> Option<Room> {
    Some(Room {
        total_bytes: dirs.total_bytes(dir)?,
        unused_bytes: dirs.unused_bytes(dir)?,
        reserve_bytes: manager.config.properties.read(keys::LOG_DIR_RESERVE_BYTES),
        bytes_per_second: manager.appended_bytes_per_second.load(Ordering::Relaxed),
        is_refusing: manager.resources.lacks_space(dir),
    })
}

/// Blocks on the disk.
fn give_up(manager: &ReplicaManager, dirs: &LogDirs, dir: &Path) {
    for id in choose(manager, dirs, dir, &[]) {
        let Some(topic) = manager.image().restorable.get(&id).map(|topic| topic.name.clone()) else {
            continue;
        };
        let (bytes, dir) = (dirs.give_up_kept(dir, id), dir.display());
        warn!(topic, %id, bytes, %dir, "the disk runs low, so the logs of a deleted topic go before its grace ends");
    }
}

const INTERVAL: Duration = Duration::from_millis(250);
