//! Keeps uploaded bytes ready to be evicted, and measures them for planners. [`crate::machine::tier::space`] decides.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_bucket::BucketError;
use thalweg_inspect::Question;
use thalweg_inspect::tiering::{TieredReplica, TieredSpace};
use thalweg_model::collect::CollectTree;
use thalweg_model::{NodeId, Offset, PartitionIndex, TopicId};
use thalweg_storage::AppendError;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};
use tracing::debug;

use crate::cluster::peers::PeerPool;
use crate::cluster::tier::bucket::Duty;
use crate::config::keys;
use crate::machine::tier::reach::Standing;
use crate::machine::tier::space::{Footprint, Relief, Uploads, Volume};
use crate::machine::tier::upload::retention::CopyLag;
use crate::partition::disk::log_dirs::LogDirs;
use crate::partition::manager::ReplicaManager;
use crate::partition::partitions::Partition;

/// A topic id in base64, a partition, and the offset below which its records are wanted in the bucket.
pub(crate) type WantedUpload = (String, i32, i64);

/// Runs until it is dropped. A roll waits for the disk, and must not delay the measurements that start evictions.
pub(crate) async fn run(manager: &Arc<ReplicaManager>, dirs: &Arc<LogDirs>) {
    tokio::join!(watch_volumes(manager, dirs), relieve_volumes(manager));
}

async fn watch_volumes(manager: &ReplicaManager, dirs: &Arc<LogDirs>) {
    let reserve_bytes = manager.config.properties.read(keys::LOG_DIR_RESERVE_BYTES);
    let appended_bytes = || manager.metrics.produced_bytes.get() + manager.metrics.replicated_bytes.get();
    loop {
        let (began, bytes_before) = (Instant::now(), appended_bytes());
        sleep(INTERVAL).await;
        let bytes_per_second = ((appended_bytes() - bytes_before) as f64 / began.elapsed().as_secs_f64()) as u64;
        if manager.image().bucket_url().is_none() || manager.image().bucket.is_read_only {
            manager.resources.set_volumes(BTreeMap::new());
            continue;
        }
        let measured = Arc::clone(dirs);
        let volumes = spawn_blocking(move || {
            let volumes = measured.all().iter().filter(|dir| !dir.is_offline()).filter_map(|dir| {
                let spare_bytes = measured.free_bytes(dir.path())?.saturating_sub(reserve_bytes);
                let total_bytes = measured.total_bytes(dir.path()).unwrap_or(0);
                Some((dir.path().to_owned(), Volume { total_bytes, spare_bytes, bytes_per_second }))
            });
            volumes.collect_tree::<BTreeMap<PathBuf, Volume>>()
        });
        let volumes = volumes.await.unwrap_or_default();
        manager.resources.set_volumes(volumes);
        manager.resources.nearly_full().into_iter().for_each(|path| dirs.remove_retired_now(path));
    }
}

async fn relieve_volumes(manager: &Arc<ReplicaManager>) {
    let peers = PeerPool::new("thalweg-tier");
    loop {
        sleep(INTERVAL).await;
        if manager.resources.volumes().is_empty() {
            continue;
        }
        let deciding = Arc::clone(manager);
        let reliefs = spawn_blocking(move || reliefs(&deciding)).await.unwrap_or_default();
        for batch in reliefs.chunks(BATCH_COUNT) {
            let mut by_leader: BTreeMap<NodeId, Vec<WantedUpload>> = BTreeMap::new();
            for (partition, relief) in batch {
                let end = match relief {
                    Relief::Roll => roll(manager, partition).await,
                    Relief::Upload(end) => *end,
                };
                let leader =
                    manager.image().partition(partition.topic.as_str(), partition.index).and_then(|one| one.leader);
                let Some(leader) = leader else { continue };
                by_leader.entry(leader).or_default().push((partition.topic_id.to_base64(), partition.index.0, end.0));
            }
            want_uploads(manager, by_leader.remove(&manager.node_id()).unwrap_or_default());
            join_all(by_leader.into_iter().map(|(leader, wanted)| ask(manager, &peers, leader, wanted))).await;
        }
    }
}

fn reliefs(manager: &ReplicaManager) -> Vec<(Arc<Partition>, Relief)> {
    let (all, mut reliefs) = (manager.partitions.all(), Vec::new());
    for (path, volume) in manager.resources.volumes() {
        let tiered = all.iter().filter_map(|partition| {
            let (end, uploads) = uploads_of(partition).filter(|_| partition.is_in(&path))?;
            Some((partition, (Footprint::of(&partition.view().segment_extents(), end), uploads)))
        });
        let (partitions, replicas): (Vec<_>, Vec<_>) = tiered.unzip();
        reliefs.extend(volume.reliefs(&replicas).into_iter().map(|(at, relief)| (Arc::clone(partitions[at]), relief)));
    }
    reliefs
}

/// With the uploaded end. `None` for a replica that evicts nothing.
fn uploads_of(partition: &Partition) -> Option<(Offset, Uploads)> {
    let tier = partition.tier.load().filter(|tier| tier.config.is_enabled || !tier.config.deletes_on_disable)?;
    let head = tier.history().filter(|head| !head.is_unverified && !partition.is_offline())?;
    let uploads = match CopyLag::of(&tier.config, &partition.config()) {
        _ if !tier.config.is_enabled || tier.config.is_copy_disabled => Uploads::Paused,
        Some(_) => Uploads::Delayed,
        None => Uploads::Allowed,
    };
    Some((Offset(head.end_offset), uploads))
}

/// Returns the log end. If a shortage refuses the roll, an upload to there still lets the eviction take the active segment.
async fn roll(manager: &ReplicaManager, partition: &Arc<Partition>) -> Offset {
    let now = manager.clock.wall();
    let rolled = manager.workers().ask(partition, move |writer| {
        if matches!(writer.log_mut().roll_unless_empty(now), Err(AppendError::LogDirOffline)) {
            writer.fail();
        }
        writer.log().log_end_offset()
    });
    rolled.await.unwrap_or(Offset::ZERO)
}

async fn ask(manager: &ReplicaManager, peers: &PeerPool, leader: NodeId, wanted: Vec<WantedUpload>) {
    let request = Question::WantedUploads.about(serde_json::json!(wanted).to_string());
    if !matches!(timeout(ASK_TIMEOUT, peers.call(manager, leader, 0, &request)).await, Ok(Ok(_))) {
        debug!(%leader, "a request for uploads was not delivered; the next one replaces it");
    }
}

/// Ignores the partitions that this broker does not lead.
pub(crate) fn want_uploads(manager: &ReplicaManager, wanted: Vec<WantedUpload>) {
    let image = manager.image();
    for (id, index, end) in wanted {
        if let Some(topic) = TopicId::from_base64(&id).and_then(|id| image.topic_by_id(id))
            && let Some(partition) = manager.partitions.partition(topic.name.as_str(), PartitionIndex(index))
        {
            want_upload(&partition, Offset(end));
        }
    }
}

/// Has a leader upload all its records now, unless the topic delays or pauses its uploads.
pub(super) fn hurry_upload(partition: &Partition) {
    if uploads_of(partition).is_some_and(|(_, uploads)| uploads == Uploads::Allowed) {
        want_upload(partition, partition.view().log_end_offset());
    }
}

fn want_upload(partition: &Partition, end: Offset) {
    if let Some(tier) = partition.tier.load().filter(|_| partition.leader_epoch().is_some()) {
        let mut status = tier.status();
        status.wanted_end = status.wanted_end.max(end.min(partition.view().log_end_offset()));
    }
}

/// Blocks: it reads up to one index of each tiered replica.
pub(crate) fn measure(manager: &ReplicaManager) -> TieredSpace {
    let is_fenced = matches!(manager.bucket_status().problems.get(&Duty::Ownership), Some(BucketError::NotOwner(_)));
    let is_owned = manager.image().bucket.owner > 0 && !manager.image().bucket.is_read_only && !is_fenced;
    let is_excluded = manager.resources.reach().standing() == Standing::Excluded;
    let mut space = TieredSpace::default();
    space.uses_bucket = is_owned && manager.resources.bucket_error().is_none();
    // The replicas of an excluded broker move to brokers that can read the bucket.
    if !(space.uses_bucket || is_owned && is_excluded) {
        return space;
    }
    for partition in manager.partitions.all() {
        let (Some((end, uploads)), view) = (uploads_of(&partition), partition.view()) else { continue };
        // The size first, so that an append in between does not count as uploaded.
        let size_bytes = view.size_bytes();
        let Ok(tail_bytes) = view.bytes_between(end.max(view.log_start_offset()), view.log_end_offset()) else {
            continue;
        };
        if space.uses_bucket {
            *space.uploaded_bytes.entry(partition.dir().display().to_string()).or_default() += match uploads {
                Uploads::Allowed | Uploads::Delayed => size_bytes.saturating_sub(tail_bytes),
                Uploads::Paused => Footprint::of(&view.segment_extents(), end).evictable_bytes,
            };
        }
        space.replicas.push(TieredReplica {
            topic: partition.topic.to_string(),
            partition: partition.index.0,
            tail_bytes,
        });
    }
    space
}

const INTERVAL: Duration = Duration::from_millis(500);
const ASK_TIMEOUT: Duration = Duration::from_secs(1);
/// The most replicas that roll before their leaders are asked.
const BATCH_COUNT: usize = 64;
