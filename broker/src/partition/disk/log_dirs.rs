//! The log directories of this broker: identity, recovery, placement.

pub(crate) mod erasure;
mod kept;
mod placement;
mod removal;

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use thalweg_model::{NodeId, TopicId, TopicPartition};
use thalweg_proto::v1;
use thalweg_storage::{
    DirIdentity, LogConfig, LogDir, LogDirConfig, LogDirError, OpenError, PartitionLog, Registration, checkpoint,
};
use thalweg_world::Shortage;
use thalweg_world::disk::Disk;
use tokio::sync::watch;
use tracing::{error, info, warn};

use self::kept::KeptLogs;
pub(crate) use self::kept::{Kept, Leaving};
use self::removal::lock;
use super::file_deleter::FileDeleter;
use super::resources;
use crate::Readiness;

/// Every usable log directory.
#[derive(Debug)]
pub struct LogDirs {
    disk: Arc<dyn Disk>,
    dirs: Vec<Arc<LogDir>>,
    /// How many partitions each directory holds, in the order of `dirs`.
    loads: Vec<AtomicUsize>,
    /// The directories that an operator wants emptied.
    draining: Mutex<BTreeSet<PathBuf>>,
    /// A configured directory could not be opened, so its logs are unknown.
    is_short: bool,
    deleter: FileDeleter,
    /// The broker epoch of this run; -1 before its registration.
    broker_epoch: AtomicI64,
    /// The highest that [`LogDirs::raise_metadata_index`] has written. Held during the write.
    metadata_index: Mutex<u64>,
    /// Deletions that a shortage refused, each with its log directory.
    undeleted: Mutex<BTreeSet<(TopicPartition, PathBuf)>>,
    kept: KeptLogs,
    /// The logs that [`LogDirs::recover`] could not open.
    unreadable: Mutex<Vec<(Arc<LogDir>, TopicPartition, TopicId)>>,
}

/// The broker's identity, as its directories store it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub cluster_id: String,
    pub node_id: NodeId,
}

/// A log that was found at the start, before the metadata has given it a role.
#[derive(Debug)]
pub struct FoundLog {
    pub dir: Arc<LogDir>,
    pub log: PartitionLog,
}

/// Keeps the most advanced of several logs of one partition, and sets the others aside.
///
/// A directory that was missing can return with logs that were copied again into another directory meanwhile. The last
/// epoch is compared first, as in an election, since records of an older one may have been replaced. This must precede
/// the registration. Otherwise: 1. the broker registers with both directories; 2. the power fails before any log is set
/// aside; 3. the directory with the current log is missing, and the outdated log passes for it.
fn keep_furthest(found: Vec<FoundLog>) -> Vec<FoundLog> {
    let reach = |found: &FoundLog| (found.log.latest_epoch(), found.log.log_end_offset());
    let mut kept: HashMap<(TopicPartition, TopicId), FoundLog> = HashMap::with_capacity(found.len());
    let mut behind = Vec::new();
    for one in found {
        let key = (one.log.topic_partition().clone(), one.log.topic_id());
        match kept.entry(key) {
            Entry::Vacant(place) => {
                place.insert(one);
            }
            Entry::Occupied(mut place) if reach(&one) > reach(place.get()) => behind.push(place.insert(one)),
            Entry::Occupied(_) => behind.push(one),
        }
    }
    FoundLog::set_aside_all(behind);
    kept.into_values().collect()
}

fn replicas_in(dir: &Arc<LogDir>, found: &[FoundLog]) -> Vec<v1::TopicPartitions> {
    let mut topics: BTreeMap<[u8; 16], Vec<i32>> = BTreeMap::new();
    for log in found.iter().filter(|found| Arc::ptr_eq(&found.dir, dir)).map(|found| &found.log) {
        topics.entry(log.topic_id().0).or_default().push(log.topic_partition().partition.0);
    }
    let named = |(id, partitions): ([u8; 16], Vec<i32>)| v1::TopicPartitions {
        topic_id: id.to_vec().into(),
        partitions,
        ..v1::TopicPartitions::default()
    };
    topics.into_iter().map(named).collect()
}

/// The identity that the directories store; `None` before the broker's first registration.
///
/// # Errors
/// A directory cannot be read, or its identity is invalid.
pub fn stored_identity(disk: &dyn Disk, paths: &[PathBuf]) -> Result<Option<Identity>, LogDirError> {
    let mut failed = None;
    for path in paths {
        let file = path.join("meta.properties");
        let bytes = match checkpoint::read_small(disk, &file) {
            Ok(Some(bytes)) => bytes,
            Ok(None) => continue,
            // Try the other directories, but keep the error: a broker with only a broken disk and empty ones is not
            // new.
            Err(source) => {
                failed = Some(LogDirError::Io { path: path.clone(), source });
                continue;
            }
        };
        let text = String::from_utf8_lossy(&bytes);
        let property = |key: &str| {
            let mut pairs = text.lines().filter_map(|line| line.split_once('='));
            pairs.find(|(name, _)| name.trim() == key).map(|(_, value)| value.trim().to_owned())
        };
        // The directory checks the rest when it is opened.
        match (property("cluster.id"), property("node.id").and_then(|id| id.parse().ok())) {
            (Some(cluster_id), Some(id)) => return Ok(Some(Identity { cluster_id, node_id: NodeId(id) })),
            _ => {
                let detail = "it names no cluster or no node".to_owned();
                return Err(LogDirError::Malformed { path: file, detail });
            }
        }
    }
    failed.map_or(Ok(None), Err)
}

/// The directory ids to register for directories that do not exist yet.
pub(crate) fn new_directory_ids(count: usize) -> Vec<TopicId> {
    (0..count).map(|_| TopicId(*uuid::Uuid::new_v4().as_bytes())).collect()
}

/// The kernel's id of this boot; empty where the kernel has none, which never counts as the same boot.
pub fn boot_id() -> String {
    std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default().trim().to_owned()
}

impl LogDirs {
    /// Opens every directory. One whose disk fails is left out as long as another works.
    ///
    /// # Errors
    /// A directory is in use, foreign or damaged, or none works.
    pub fn open(
        disk: Arc<dyn Disk>,
        paths: &[PathBuf],
        identity: &Identity,
        new_ids: &[TopicId],
        reserve_bytes: u64,
    ) -> Result<LogDirs, LogDirError> {
        let mut dirs = Vec::new();
        let mut failed = None;
        for (path, new_directory_id) in paths.iter().zip(new_ids) {
            let identity = DirIdentity {
                cluster_id: identity.cluster_id.clone(),
                node_id: identity.node_id,
                new_directory_id: *new_directory_id,
            };
            match LogDir::open(Arc::clone(&disk), path, &identity, LogDirConfig { reserve_bytes }) {
                Ok(dir) => dirs.push(Arc::new(dir)),
                // Leaving it out would make its replicas count as lost.
                Err(LogDirError::Io { path, source }) if Shortage::of(&source).is_some() => {
                    return Err(LogDirError::Io { path, source });
                }
                Err(error @ (LogDirError::Io { .. } | LogDirError::Offline { .. })) => {
                    error!(%error, "a log directory is left out");
                    failed = Some(error);
                }
                Err(error) => return Err(error),
            }
        }
        let is_short = failed.is_some();
        if let (true, Some(error)) = (dirs.is_empty(), failed) {
            return Err(error);
        }
        let reported_failed: Vec<TopicId> = dirs.iter().flat_map(|dir| dir.failed_others().iter().copied()).collect();
        for dir in &dirs {
            if reported_failed.contains(&dir.directory_id()) {
                dir.doubt();
            }
            if dir.is_doubtful() {
                warn!(dir = %dir.path().display(), "the disk failed in an earlier run; unflushed records are written again");
            }
        }
        let loads = dirs.iter().map(|_| AtomicUsize::new(0)).collect();
        let deleter = FileDeleter::start(Arc::clone(&disk));
        let dirs = LogDirs {
            disk,
            dirs,
            loads,
            draining: Mutex::default(),
            is_short,
            deleter,
            broker_epoch: AtomicI64::new(-1),
            metadata_index: Mutex::default(),
            undeleted: Mutex::default(),
            kept: KeptLogs::default(),
            unreadable: Mutex::default(),
        };
        for dir in dirs.all() {
            // Any other error has taken the directory offline.
            if let Err(OpenError::Io { path, source }) = dirs.resume(dir) {
                return Err(LogDirError::Io { path, source });
            }
        }
        dirs.remove_deleted();
        dirs.find_kept();
        Ok(dirs)
    }

    /// Whether every configured directory works. Otherwise a log that is not here may be in one that does not.
    pub fn is_whole(&self) -> bool {
        !self.is_short && !self.dirs.iter().any(|dir| dir.is_offline())
    }

    /// Records the failed directories in whichever directory takes the write. Returns whether the next run will know of
    /// them all. Blocks on disks.
    pub fn note_failures(&self) -> bool {
        let failed: Vec<&Arc<LogDir>> = self.dirs.iter().filter(|dir| dir.is_offline()).collect();
        let is_noted = |dir: &&Arc<LogDir>| {
            let mut others = self.dirs.iter().filter(|other| !other.is_offline());
            dir.notes_its_failure() || others.any(|other| other.note_failure_of(dir.directory_id()).is_ok())
        };
        failed.iter().filter(|dir| !is_noted(dir)).count() == 0
    }

    /// Clears the failures of earlier runs, once the coordinator knows of them. Blocks on disks.
    pub fn forget_failures(&self) {
        for dir in &self.dirs {
            if let Err(error) = dir.forget_failures() {
                warn!(%error, dir = %dir.path().display(), "cannot clear an old failure; the next start will report it again");
            }
        }
    }

    pub fn all(&self) -> &[Arc<LogDir>] {
        &self.dirs
    }

    /// Of the directories that were opened, also those that have gone offline since.
    pub fn paths(&self) -> Vec<PathBuf> {
        self.dirs.iter().map(|dir| dir.path().to_owned()).collect()
    }

    /// The highest incarnation number of any directory, which counts this run.
    pub fn incarnation(&self) -> u64 {
        self.dirs.iter().map(|dir| dir.incarnation()).max().unwrap_or(1)
    }

    /// The directories as the registration request describes them, with the logs that were found in each.
    pub fn describe(&self, found: &[FoundLog]) -> Vec<v1::LogDir> {
        let describe = |dir: &Arc<LogDir>| v1::LogDir {
            dir_id: dir.directory_id().0.to_vec().into(),
            replicas: replicas_in(dir, found),
            clean: dir.clean_stop().is_some(),
            clean_broker_epoch: dir.clean_stop().and_then(|stop| stop.broker_epoch).unwrap_or(-1),
            io_error: dir.is_offline() || dir.is_doubtful(),
            last_broker_epoch: dir.last_registration().map(|last| last.broker_epoch),
        };
        self.dirs.iter().map(describe).collect()
    }

    pub fn cluster_id(&self) -> Option<String> {
        self.dirs.first().map(|dir| dir.meta().cluster_id.clone())
    }

    /// The metadata index that earlier runs stored. The registries have reached at least this index.
    pub fn metadata_index(&self) -> u64 {
        self.dirs.iter().filter_map(|dir| dir.last_registration()).map(|last| last.metadata_index).max().unwrap_or(0)
    }

    /// Stores this run's registration. Blocks on disks.
    pub fn write_registration(&self, broker_epoch: i64, metadata_index: u64) {
        self.broker_epoch.store(broker_epoch, Ordering::Relaxed);
        self.write_metadata_index(metadata_index);
    }

    /// As [`LogDirs::write_registration`], and waits out a shortage: a directory that served without it would pass for an old copy.
    ///
    /// A directory keeps its earlier metadata index, because it may still hold logs of topics that were deleted since.
    pub(crate) fn write_registration_retrying(&self, registration: Registration, is_stopping: impl Fn() -> bool) {
        self.broker_epoch.store(registration.broker_epoch, Ordering::Relaxed);
        for dir in self.dirs.iter().filter(|dir| !dir.is_offline()) {
            let metadata_index = dir.last_registration().unwrap_or(registration).metadata_index;
            let registration = Registration { metadata_index, ..registration };
            if let Err(error) = resources::retry(&is_stopping, || dir.write_registration(registration)) {
                error!(%error, dir = %dir.path().display(), "the registration cannot be stored");
            }
        }
    }

    /// Stores an index that the registries are known to have reached. Blocks on disks.
    pub fn write_metadata_index(&self, metadata_index: u64) {
        let registration = Registration { broker_epoch: self.broker_epoch.load(Ordering::Relaxed), metadata_index };
        for dir in self.dirs.iter().filter(|dir| !dir.is_offline()) {
            if let Err(error) = dir.write_registration(registration)
                && error.shortage().is_none()
            {
                error!(%error, dir = %dir.path().display(), "the registration cannot be remembered");
            }
        }
    }

    /// As [`LogDirs::write_metadata_index`], unless this run has written a higher one.
    pub(crate) fn raise_metadata_index(&self, metadata_index: u64) {
        let mut written = self.metadata_index.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        if metadata_index > *written {
            *written = metadata_index;
            self.write_metadata_index(metadata_index);
        }
    }

    pub fn offline_ids(&self) -> Vec<TopicId> {
        self.dirs.iter().filter(|dir| dir.is_offline()).map(|dir| dir.directory_id()).collect()
    }

    /// Opens every partition that is here, on several threads per directory. Blocks. Logs that cannot be opened are left
    /// alone and named in the log.
    pub fn recover(&self, threads_per_dir: usize, progress: &watch::Sender<Readiness>) -> Vec<FoundLog> {
        let mut jobs = Vec::new();
        for dir in &self.dirs {
            let list = || match dir.partitions() {
                Err(LogDirError::Io { path, source }) => Err(OpenError::Io { path, source }),
                other => other.map_err(|_| OpenError::LogDirOffline),
            };
            match resources::retry(|| progress.is_closed(), list) {
                Ok(found) => jobs.extend(found.into_iter().map(|found| (Arc::clone(dir), found))),
                Err(error) => error!(%error, "the partitions of a log directory cannot be listed"),
            }
        }
        let total = jobs.len();
        let threads = (threads_per_dir.max(1) * self.dirs.len()).min(total);
        let jobs = Mutex::new(jobs.into_iter());
        let found = Mutex::new(Vec::with_capacity(total));
        let done = AtomicUsize::new(0);
        progress.send_replace(Readiness::Recovering { done: 0, total });
        std::thread::scope(|scope| {
            for _ in 0..threads {
                scope.spawn(|| {
                    loop {
                        let job = jobs.lock().expect("no code panics while it holds this lock").next();
                        let Some((dir, partition)) = job else { return };
                        // A log without an id is an unfinished creation. It is opened when the id is known.
                        if let Some(id) = partition.topic_id {
                            let open = || dir.open_partition(&partition.tp, id, LogConfig::default());
                            match resources::retry(|| progress.is_closed(), open) {
                                Ok(mut log) => {
                                    self.remove_retired(log.take_retired(), Duration::ZERO);
                                    let mut found = found.lock().expect("no code panics while it holds this lock");
                                    found.push(FoundLog { dir, log });
                                }
                                Err(error) => {
                                    error!(tp = %partition.tp, %error, "a log cannot be opened");
                                    lock(&self.unreadable).push((dir, partition.tp, id));
                                }
                            }
                        }
                        let done = done.fetch_add(1, Ordering::Relaxed) + 1;
                        progress.send_replace(Readiness::Recovering { done, total });
                    }
                });
            }
        });
        let found = keep_furthest(found.into_inner().expect("no thread panics while it holds this lock"));
        if total > 0 {
            let scanned_bytes: u64 = found.iter().map(|found| found.log.recovery_report().scanned_bytes).sum();
            info!(total, opened = found.len(), scanned_bytes, "logs opened");
            // The next run then need not read again what was just recovered and synced, however soon this run ends.
            self.write_checkpoints();
        }
        found
    }

    /// Recovery begins at these after an unclean stop. Blocks on disks.
    pub fn write_checkpoints(&self) {
        for dir in self.dirs.iter().filter(|dir| !dir.is_offline()) {
            if let Err(error) = dir.write_checkpoints()
                && error.shortage().is_none()
            {
                error!(%error, dir = %dir.path().display(), "checkpoints cannot be written");
            }
        }
    }

    /// In all directories.
    pub fn partition_count(&self) -> usize {
        self.loads.iter().map(|load| load.load(Ordering::Relaxed)).sum()
    }

    /// Counts a partition that was there before.
    pub fn count(&self, path: &Path) {
        if let Some(load) = self.load(path) {
            load.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Undoes the count of [`LogDirs::place`] for a partition that could not be created.
    pub fn discount(&self, path: &Path) {
        if let Some(load) = self.load(path) {
            load.fetch_sub(1, Ordering::Relaxed);
        }
    }

    fn load(&self, path: &Path) -> Option<&AtomicUsize> {
        self.loads.get(self.dirs.iter().position(|dir| dir.path() == path)?)
    }

    pub fn at(&self, path: &Path) -> Option<&Arc<LogDir>> {
        self.dirs.iter().find(|dir| dir.path() == path)
    }

    /// Includes the logs of deleted topics, which are given up when space runs low.
    pub fn free_bytes(&self, path: &Path) -> Option<u64> {
        Some(self.unused_bytes(path)?.saturating_add(self.kept_bytes(path)))
    }

    /// What can be written right now.
    pub(crate) fn unused_bytes(&self, path: &Path) -> Option<u64> {
        self.disk.free_bytes(path).ok()
    }

    pub(crate) fn disk(&self) -> &dyn Disk {
        &*self.disk
    }

    pub fn total_bytes(&self, path: &Path) -> Option<u64> {
        self.disk.total_bytes(path).ok()
    }
}
