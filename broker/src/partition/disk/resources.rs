//! Watches free space and file descriptors, for heartbeats and health checks (REPLICATION G8). It also keeps what tiered storage
//! has found out about the volumes and the bucket.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use thalweg_bucket::BucketError;
use thalweg_model::collect::CollectTree;
use thalweg_model::{PartitionIndex, TopicName, TopicPartition};
use thalweg_proto::v1;
use thalweg_storage::OpenError;
use thalweg_world::Shortage;
use thalweg_world::descriptors::{Budget, Purpose};
use thalweg_world::lasting::Lasting;
use tracing::{info, warn};

use super::log_dirs::LogDirs;
use crate::machine::tier::reach::{BucketReach, Standing};
use crate::machine::tier::space::Volume;
use crate::partition::manager::ReplicaManager;

/// What this broker lacks at present.
#[derive(Debug, Default)]
pub(crate) struct Resources {
    state: Mutex<State>,
    reach: Mutex<BucketReach>,
}

#[derive(Debug, Default)]
struct State {
    shortage: Option<String>,
    shortage_log: Lasting,
    /// Replicas whose logs could not be created or opened because of a shortage.
    deferred: BTreeSet<(TopicName, PartitionIndex)>,
    /// By log directory. Empty unless the cluster may write to a bucket.
    volumes: BTreeMap<PathBuf, Volume>,
    /// The log directories in which the last deletion of held records has freed nothing.
    awaiting_space: BTreeSet<PathBuf>,
    /// By log directory, the number of polls in a row that have found it without space.
    full_poll_counts: BTreeMap<PathBuf, u32>,
    /// Why the last check could not read the bucket.
    bucket_error: Option<BucketError>,
}

impl Resources {
    /// Cause and remedy, while writes are refused.
    pub(crate) fn shortage(&self) -> Option<String> {
        self.state().shortage.clone()
    }

    pub(crate) fn set_deferred(&self, tp: &TopicPartition, is_deferred: bool) {
        let key = (tp.topic.clone(), tp.partition);
        match is_deferred {
            true => self.state().deferred.insert(key),
            false => self.state().deferred.remove(&key),
        };
    }

    /// The deferred replicas, after forgetting those that are no longer wanted.
    pub(crate) fn deferred(
        &self,
        is_wanted: impl Fn(&TopicName, PartitionIndex) -> bool,
    ) -> Vec<(TopicName, PartitionIndex)> {
        let mut state = self.state();
        state.deferred.retain(|(topic, index)| is_wanted(topic, *index));
        state.deferred.iter().cloned().collect()
    }

    pub(crate) fn set_awaits_space(&self, dir: &Path, is_waiting: bool) {
        match is_waiting {
            true => self.state().awaiting_space.insert(dir.to_owned()),
            false => self.state().awaiting_space.remove(dir),
        };
    }

    /// Whether the directory has refused writes for longer than a removal of files takes.
    pub(crate) fn lacks_space(&self, dir: &Path) -> bool {
        self.state().full_poll_counts.get(dir).is_some_and(|count| *count >= LASTING_POLL_COUNT)
    }

    pub(crate) fn volumes(&self) -> BTreeMap<PathBuf, Volume> {
        self.state().volumes.clone()
    }

    pub(crate) fn set_volumes(&self, volumes: BTreeMap<PathBuf, Volume>) {
        self.state().volumes = volumes;
    }

    /// The log directories that evict all they can.
    pub(crate) fn nearly_full(&self) -> BTreeSet<PathBuf> {
        self.volumes().into_iter().filter(|(_, volume)| volume.is_nearly_full()).map(|(path, _)| path).collect_tree()
    }

    pub(crate) fn reach(&self) -> MutexGuard<'_, BucketReach> {
        self.reach.lock()
    }

    pub(crate) fn bucket_error(&self) -> Option<BucketError> {
        self.state().bucket_error.clone()
    }

    pub(crate) fn set_bucket_error(&self, error: Option<BucketError>) {
        self.state().bucket_error = error;
    }

    pub(crate) fn report(&self) -> v1::BrokerResources {
        let budget = Budget::current();
        let is_excluded = self.reach().standing() == Standing::Excluded;
        v1::BrokerResources {
            has_shortage: is_excluded || self.state().shortage.is_some(),
            has_expired_certificate: false,
            open_files_limit: budget.limit(),
            replica_count_max: budget.replica_count_max(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl ReplicaManager {
    /// Why the bucket keeps this broker from being ready. It leaves out the error, because the readiness check needs no
    /// login.
    pub fn bucket_obstacle(&self) -> Option<&'static str> {
        self.image().bucket_url()?;
        match self.resources.reach().standing() {
            Standing::Unchecked => Some("checking its access to the bucket"),
            Standing::Admitted => None,
            Standing::Excluded => {
                Some("cannot read the bucket, while other brokers can; `thalweg cluster health` names the cause")
            }
        }
    }
}

/// Replicas that cannot store their leader's records because of the shortage.
pub(crate) fn stalled_replicas(manager: &ReplicaManager) -> Vec<v1::TopicPartitions> {
    if manager.resources.shortage().is_none() {
        return Vec::new();
    }
    let mut topics: BTreeMap<[u8; 16], Vec<i32>> = BTreeMap::new();
    for partition in manager.partitions.all().iter().filter(|partition| partition.is_stalled()) {
        topics.entry(partition.topic_id.0).or_default().push(partition.index.0);
    }
    let image = manager.image();
    for (name, index) in &manager.resources.state().deferred {
        if let Some(topic) = image.topic(name.as_str()) {
            topics.entry(topic.id.0).or_default().push(index.0);
        }
    }
    let named = |(id, partitions): ([u8; 16], Vec<i32>)| v1::TopicPartitions {
        topic_id: id.to_vec().into(),
        partitions,
        ..v1::TopicPartitions::default()
    };
    topics.into_iter().map(named).collect()
}

/// Runs until it is dropped.
pub(crate) async fn watch(manager: Arc<ReplicaManager>, dirs: Arc<LogDirs>) {
    loop {
        let (manager, dirs) = (Arc::clone(&manager), Arc::clone(&dirs));
        // Cancelled only at shutdown.
        let _ = tokio::task::spawn_blocking(move || update(&manager, &dirs)).await;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn update(manager: &ReplicaManager, dirs: &LogDirs) {
    let found = find_shortage(dirs, &manager.resources);
    manager.metrics.resource_shortage.set(i64::from(found.is_some()));
    let mut state = manager.resources.state();
    let before = std::mem::replace(&mut state.shortage, found.clone());
    if let Some(cause) = found {
        if let Some(lasted_seconds) = state.shortage_log.failed() {
            warn!(cause, lasted_seconds, "writes are refused until the shortage ends; reads continue");
        }
    } else if before.is_some() {
        if let Some(lasted_seconds) = state.shortage_log.ended() {
            info!(lasted_seconds, "the shortage has ended; writes resume");
        }
        drop(state);
        dirs.remove_deleted();
    }
}

fn find_shortage(dirs: &LogDirs, resources: &Resources) -> Option<String> {
    let working = dirs.all().iter().filter(|dir| !dir.is_offline());
    let short: Vec<_> = working.filter_map(|dir| Some((dir.path(), dir.poll_shortage()?))).collect();
    let before = std::mem::take(&mut resources.state().full_poll_counts);
    let full = short.iter().filter(|(_, shortage)| *shortage == Shortage::Space).map(|(path, _)| *path);
    let count = |path: &Path| (path.to_owned(), before.get(path).map_or(1, |count| count.saturating_add(1)));
    resources.state().full_poll_counts = full.map(count).collect_tree();

    if let Some((path, _)) = short.iter().find(|(_, shortage)| *shortage == Shortage::Space) {
        let is_waiting = resources.state().awaiting_space.contains(*path);
        let remedy = if is_waiting { NOTHING_FREED } else { "free or add space, lower retention, or delete topics" };
        let (free_bytes, path) = (dirs.unused_bytes(path).unwrap_or(0), path.display());
        return Some(format!("the disk or quota of {path} is full ({free_bytes} bytes free); {remedy}"));
    }

    let deferred_count = resources.state().deferred.len();
    let budget = Budget::current();
    // Kafka connections alone never reach the ceiling of gRPC, so a flood of them moves no leadership.
    (!short.is_empty() || deferred_count > 0 || !budget.has_room(Purpose::Grpc)).then(|| {
        format!(
            "the limit of {} open files is reached ({} replicas hosted, {deferred_count} waiting); raise it (ulimit -n, \
             LimitNOFILE), or move or delete partitions",
            budget.limit(),
            dirs.partition_count(),
        )
    })
}

/// Repeats a step of the broker's start while a shortage refuses it, or until `is_stopping`. Blocks.
pub(crate) fn retry<T>(
    is_stopping: impl Fn() -> bool,
    mut step: impl FnMut() -> Result<T, OpenError>,
) -> Result<T, OpenError> {
    let shortage = Lasting::new();
    loop {
        match step() {
            Err(error) if error.shortage().is_some() && !is_stopping() => {
                if let Some(lasted_seconds) = shortage.failed() {
                    warn!(%error, lasted_seconds, "the broker's start waits for free space or file descriptors");
                }
                std::thread::sleep(POLL_INTERVAL);
            }
            other => return other,
        }
    }
}

pub(crate) const NOTHING_FREED: &str = "deleting records that retention.groups holds frees no space now, so they are \
     kept; remove snapshots, reflinks or hard links of the directory, stop other programs that fill the disk or keep \
     its files open, add space, or trim the topics; \
     if the wait goes on after that, remove any file thalweg.awaited-space.* there and restart the broker";
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const LASTING_POLL_COUNT: u32 = 6;
