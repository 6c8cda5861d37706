//! A log directory: its lock, identity, partitions, checkpoints and clean shutdown.

mod damaged;
mod journaling;
mod kept;
mod moves;
mod removal;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use thalweg_model::{Offset, TopicId, TopicPartition};
use thalweg_world::Shortage;
use thalweg_world::disk::Disk;
use tracing::warn;

pub use self::kept::KeptLog;
pub use self::removal::{Disposal, Removal};
use crate::checkpoint::{self, CheckpointError, HIGH_WATERMARK, LOG_START, OffsetCheckpoint, RECOVERY_POINT};
use crate::config::LogConfig;
use crate::dir_state::DirState;
use crate::dir_state::failure_mark;
use crate::dir_state::identity::{
    CLEAN_STOP, CleanStop, DirIdentity, check_meta, make_dir, next_incarnation, take_clean_stop, write_incarnation,
};
use crate::dir_state::meta_properties::MetaProperties;
use crate::dir_state::registration::Registration;
use crate::error::{LogDirError, OpenError};
use crate::journal::{self, Journal};
use crate::log::PartitionLog;
use crate::partition_dir::{PartitionDir, STRAY_DIR_SUFFIX};
use crate::recovery::RecoveryPoint;

/// An open log dir. Holds the lock until it and all its logs are gone.
#[derive(Debug)]
pub struct LogDir {
    state: Arc<DirState>,
    journal: Arc<Journal>,
    meta: MetaProperties,
    incarnation: u64,
    clean_stop: Option<CleanStop>,
    registration: Option<Registration>,
    /// The other dirs of the broker whose failure this one has recorded.
    failed_others: Vec<TopicId>,
    delete_count: AtomicU64,
}

/// Settings of a log dir.
#[derive(Clone, Copy, Debug)]
pub struct LogDirConfig {
    /// Below this many free bytes appends are refused (REPLICATION G8).
    pub reserve_bytes: u64,
}

impl Default for LogDirConfig {
    fn default() -> LogDirConfig {
        LogDirConfig { reserve_bytes: RESERVE_BYTES }
    }
}

/// A partition's directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundPartition {
    pub tp: TopicPartition,
    /// `None`: written before topic ids, or a creation that did not finish.
    pub topic_id: Option<TopicId>,
}

impl LogDir {
    /// Locks and checks a log dir; makes it if it is not there. Counts this opening as a new incarnation, durably.
    ///
    /// Replays the journal and removes the mark of a clean stop: from now on the directory may be written to.
    ///
    /// # Errors
    /// See [`LogDirError`]; each is one sentence for an operator.
    pub fn open(
        disk: Arc<dyn Disk>,
        path: &Path,
        identity: &DirIdentity,
        config: LogDirConfig,
    ) -> Result<LogDir, LogDirError> {
        let io = |source| LogDirError::Io { path: path.to_owned(), source };
        make_dir(&*disk, path).map_err(io)?;
        let pin = disk.pin(path).map_err(io)?;
        let lock = disk.lock(&path.join(LOCK)).map_err(|source| match source.kind() {
            io::ErrorKind::WouldBlock => LogDirError::InUse { path: path.to_owned() },
            _ => io(source),
        })?;
        let meta = check_meta(&*disk, path, identity)?;
        journal::replay::replay(&disk, path, &meta).map_err(io)?;
        let marks = failure_mark::read(&*disk, path).map_err(io)?;
        let registration = Registration::read(&*disk, path).map_err(io)?;
        // In this order, so that an attempt that finds no space leaves the mark of a clean stop.
        let incarnation = next_incarnation(&*disk, path, meta.directory_id == Some(identity.new_directory_id))?;
        let clean_stop = take_clean_stop(&*disk, path).map_err(io)?;
        let recovery_points = match read_checkpoint(&*disk, path, RECOVERY_POINT).map_err(io)? {
            Some(points) => points,
            // Noted for each log, because the file may be rewritten before every log is open. The next run must not
            // take damage for a torn tail.
            None => partition_names(&*disk, path).map_err(io)?.into_iter().map(|tp| (tp, POINT_UNKNOWN)).collect(),
        };
        let log_starts = read_checkpoint(&*disk, path, LOG_START).map_err(io)?;
        // 0 is a lower bound too.
        let high_watermarks = read_checkpoint(&*disk, path, HIGH_WATERMARK).map_err(io)?;
        let cleaned = read_checkpoint(&*disk, path, checkpoint::CLEANER).map_err(io)?.unwrap_or_default();
        let state = DirState::new(
            disk,
            path.to_owned(),
            config.reserve_bytes,
            [recovery_points, log_starts.unwrap_or_default(), high_watermarks.unwrap_or_default(), cleaned],
            &marks,
            lock,
            pin,
        );
        Ok(LogDir {
            state: Arc::new(state),
            journal: Arc::default(),
            meta,
            incarnation,
            clean_stop,
            registration,
            failed_others: marks.others,
            delete_count: AtomicU64::new(0),
        })
    }

    pub fn path(&self) -> &Path {
        &self.state.path
    }

    pub fn meta(&self) -> &MetaProperties {
        &self.meta
    }

    pub fn directory_id(&self) -> TopicId {
        self.meta.directory_id.unwrap_or(TopicId::ZERO)
    }

    /// How often this directory was opened, this time included (`inc`, REPLICATION B1).
    pub fn incarnation(&self) -> u64 {
        self.incarnation
    }

    /// Stores a higher incarnation for the next opening to continue from. For a directory that was restored from an old
    /// copy.
    ///
    /// # Errors
    /// [`OpenError::LogDirOffline`].
    pub fn store_incarnation(&self, incarnation: u64) -> Result<(), OpenError> {
        self.change("writing the incarnation", || write_incarnation(&*self.state.disk, self.path(), incarnation))
    }

    /// How the previous run ended; `None`: not cleanly.
    pub fn clean_stop(&self) -> Option<CleanStop> {
        self.clean_stop
    }

    /// The broker's last registration before this run; `None` if it had none.
    pub fn last_registration(&self) -> Option<Registration> {
        self.registration
    }

    /// Remembers a registration, durably.
    ///
    /// # Errors
    /// [`OpenError::LogDirOffline`].
    pub fn write_registration(&self, registration: Registration) -> Result<(), OpenError> {
        let disk = &*self.state.disk;
        self.change("writing the registration", || registration.write(disk, self.path()))
    }

    /// The shortage that keeps this dir from taking writes now, or that refused one since the last call. Blocks on the disk.
    pub fn poll_shortage(&self) -> Option<Shortage> {
        self.state.space.poll()
    }

    /// For a dir whose path no longer leads to it (REPLICATION G12). Its files go on working, so no operation notices.
    pub fn take_offline(&self, cause: &io::Error) {
        self.state.fail("checking the directory", cause);
    }

    /// Whether a write or sync has failed. The directory then accepts no more changes.
    pub fn is_offline(&self) -> bool {
        self.state.is_offline()
    }

    /// Whether the disk failed in an earlier run and the coordinator does not know yet. Records that were unsynced then
    /// are unreliable, and opening a log writes them again (REPLICATION B2).
    pub fn is_doubtful(&self) -> bool {
        self.state.is_doubtful()
    }

    /// Notes that another dir has recorded this one's failure. Call it before logs are opened.
    pub fn doubt(&self) {
        self.state.doubt();
    }

    /// The other dirs whose failure in an earlier run this one has recorded.
    pub fn failed_others(&self) -> &[TopicId] {
        &self.failed_others
    }

    /// Whether this dir has a mark of its failure for the next run. Tries again to write a missing one.
    pub fn notes_its_failure(&self) -> bool {
        self.state.is_marked() || self.state.mark_failed("see the log of the time").is_ok()
    }

    /// Remembers for the next run that another dir failed.
    ///
    /// # Errors
    /// [`OpenError::LogDirOffline`].
    pub fn note_failure_of(&self, other: TopicId) -> Result<(), OpenError> {
        let (disk, path) = (&*self.state.disk, self.path());
        let cause = "the directory could not be written to";
        self.change("noting a failure", || failure_mark::write(disk, path, Some(other), cause))
    }

    /// Forgets the failures of earlier runs, once the coordinator knows of them and no longer relies on the doubtful
    /// replicas.
    ///
    /// # Errors
    /// [`OpenError::LogDirOffline`].
    pub fn forget_failures(&self) -> Result<(), OpenError> {
        self.change("forgetting a failure", || {
            for other in &self.failed_others {
                failure_mark::remove(&*self.state.disk, self.path(), Some(*other))?;
            }
            self.state.forget_failure()
        })
    }

    /// The partitions that are here, in order.
    ///
    /// # Errors
    /// An I/O error.
    pub fn partitions(&self) -> Result<Vec<FoundPartition>, LogDirError> {
        let disk = &*self.state.disk;
        let found = partition_names(disk, self.path()).map_err(|source| self.io(source))?.into_iter().map(|tp| {
            let topic_id = read_topic_id(disk, &self.path().join(tp.to_string())).map_err(|source| self.io(source))?;
            Ok(FoundPartition { tp, topic_id })
        });
        found.collect()
    }

    /// Makes a partition's directory, durably, and opens its empty log.
    ///
    /// # Errors
    /// [`OpenError::Exists`]: it is here already.
    pub fn create_partition(
        &self,
        tp: &TopicPartition,
        topic_id: TopicId,
        config: LogConfig,
    ) -> Result<PartitionLog, OpenError> {
        let dir = self.path().join(tp.to_string());
        let disk = &*self.state.disk;
        match disk.list(&dir) {
            Ok(_) => return Err(OpenError::Exists { partition: tp.clone() }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(source) => return Err(OpenError::Io { path: dir, source }),
        }
        self.change("making a partition", || {
            self.state.forget(std::slice::from_ref(tp))?;
            disk.create_dir(&dir)?;
            // The opening creates the first segment, and syncs the directory for both.
            write_topic_id(disk, &dir, topic_id)
        })?;
        self.open_partition(tp, topic_id, config)
    }

    /// Opens a partition that is here, recovering it if need be.
    ///
    /// # Errors
    /// [`OpenError::OtherTopicId`]: the directory has another topic id. [`OpenError::Corrupt`]: see recovery; the files
    /// stay as they are.
    pub fn open_partition(
        &self,
        tp: &TopicPartition,
        topic_id: TopicId,
        config: LogConfig,
    ) -> Result<PartitionLog, OpenError> {
        if self.is_offline() {
            return Err(OpenError::LogDirOffline);
        }
        if self.state.is_open(tp) {
            return Err(OpenError::AlreadyOpen { partition: tp.clone() });
        }
        let dir = self.path().join(tp.to_string());
        let disk = &self.state.disk;
        let io = |source: io::Error| match source.kind() {
            io::ErrorKind::NotFound => OpenError::NotFound { partition: tp.clone() },
            _ => OpenError::Io { path: dir.clone(), source },
        };
        disk.list(&dir).map_err(io)?;
        match read_topic_id(&**disk, &dir).map_err(io)? {
            Some(found) if found == topic_id => {}
            Some(found) if !is_damaged_topic_id(found, topic_id) => {
                return Err(OpenError::OtherTopicId { partition: tp.clone(), found, expected: topic_id });
            }
            Some(_) | None => self.change("writing partition.metadata", || {
                write_topic_id(&**disk, &dir, topic_id)?;
                disk.sync_dir(&dir)
            })?,
        }
        let recovery_point = match self.state.recovery_point(tp) {
            Some(POINT_UNKNOWN) => RecoveryPoint::Unknown,
            Some(point) => RecoveryPoint::Known(point),
            // A partition that is not listed was created after the last checkpoint, so all of it may be torn.
            None => RecoveryPoint::Known(Offset::ZERO),
        };
        let log_start_offset = self.state.log_start(tp).unwrap_or(Offset::ZERO);
        let partition_dir =
            Arc::new(PartitionDir::new(Arc::clone(disk), dir).with_tail_buffer(&self.state.tail_buffer));
        let (state, journal) = (Arc::clone(&self.state), Arc::clone(&self.journal));
        PartitionLog::open(
            tp.clone(),
            topic_id,
            partition_dir,
            state,
            journal,
            config,
            recovery_point,
            log_start_offset,
        )
    }

    /// The directories of partitions that were deleted in this or an earlier run. The caller removes them when it has
    /// time.
    ///
    /// # Errors
    /// An I/O error.
    pub fn deleted(&self) -> Result<Vec<PathBuf>, LogDirError> {
        let entries = self.state.disk.list(self.path()).map_err(|source| self.io(source))?;
        let deleted = entries.iter().filter(|entry| entry.is_dir && entry.name.ends_with(DELETED_DIR_SUFFIX));
        Ok(deleted.map(|entry| self.path().join(&entry.name)).collect())
    }

    /// Writes recovery points and log starts of the open logs, so that recovery begins there.
    ///
    /// Call each log's [`PartitionLog::prepare_checkpoint`] first. This call also makes the start of a log without a marker durable.
    ///
    /// # Errors
    /// [`OpenError::LogDirOffline`].
    pub fn write_checkpoints(&self) -> Result<(), OpenError> {
        self.change("writing checkpoints", || self.state.checkpoint())
    }

    /// Stores high watermarks: lower bounds for the next run (G6).
    ///
    /// # Errors
    /// [`OpenError::LogDirOffline`].
    pub fn write_high_watermarks(&self, high_watermarks: OffsetCheckpoint) -> Result<(), OpenError> {
        self.write_current_high_watermarks(|| high_watermarks)
    }

    /// As [`LogDir::write_high_watermarks`], while partitions may be removed. No removal comes between `current` and the write, so
    /// the entry of a removed partition cannot return. `current` must not use this directory.
    ///
    /// # Errors
    /// [`OpenError::LogDirOffline`].
    pub fn write_current_high_watermarks(&self, current: impl FnOnce() -> OffsetCheckpoint) -> Result<(), OpenError> {
        self.change("writing checkpoints", || self.state.replace_high_watermarks(current))
    }

    /// A partition's stored high watermark, a lower bound; `None` also if what was stored could not be read.
    pub fn high_watermark(&self, tp: &TopicPartition) -> Option<Offset> {
        self.state.high_watermark(tp)
    }

    /// Marks a clean stop. The last step of a run, after every log is closed and the checkpoints are written.
    ///
    /// # Errors
    /// [`OpenError::LogDirOffline`].
    pub fn mark_clean(&self, broker_epoch: Option<i64>) -> Result<(), OpenError> {
        self.close_journal()?;
        let text = match broker_epoch {
            Some(epoch) => format!("{{\"version\":0,\"brokerEpoch\":{epoch}}}"),
            None => "{\"version\":0}".to_owned(),
        };
        let disk = &*self.state.disk;
        let path = self.path().join(CLEAN_STOP);
        self.change("marking a clean stop", || checkpoint::replace(disk, &path, text.as_bytes()))
    }

    fn change<T>(&self, what: &str, change: impl FnOnce() -> io::Result<T>) -> Result<T, OpenError> {
        if self.is_offline() {
            return Err(OpenError::LogDirOffline);
        }
        change().map_err(|cause| self.state.open_error(what, cause))
    }

    fn io(&self, source: io::Error) -> LogDirError {
        LogDirError::Io { path: self.path().to_owned(), source }
    }
}

/// The partitions that have a directory here, in order.
fn partition_names(disk: &dyn Disk, path: &Path) -> io::Result<Vec<TopicPartition>> {
    let entries = disk.list(path)?;
    let dirs = entries.iter().filter(|entry| entry.is_dir);
    let mut found: Vec<_> = dirs.filter_map(|entry| TopicPartition::from_dir_name(&entry.name)).collect();
    found.sort();
    Ok(found)
}

/// A checkpoint file of the dir: empty if there is none, `None` if it cannot be understood.
fn read_checkpoint(disk: &dyn Disk, path: &Path, name: &str) -> io::Result<Option<OffsetCheckpoint>> {
    let file = path.join(name);
    match checkpoint::read_offsets(disk, &file) {
        Ok(offsets) => Ok(Some(offsets.unwrap_or_default())),
        Err(CheckpointError::Io(error)) if error.kind() != io::ErrorKind::InvalidData => Err(error),
        Err(error) => {
            warn!(path = %file.display(), %error, "a checkpoint cannot be read; what it would tell is taken from the logs");
            Ok(None)
        }
    }
}

/// Whether `found` is `expected` with one character of its text changed. Topic ids are random, so two real ones are never so alike.
pub fn is_damaged_topic_id(found: TopicId, expected: TopicId) -> bool {
    found.to_base64().bytes().zip(expected.to_base64().bytes()).filter(|(a, b)| a != b).count() == 1
}

/// Reads `partition.metadata`; `None` if it is missing or has no id.
fn read_topic_id(disk: &dyn Disk, dir: &Path) -> io::Result<Option<TopicId>> {
    let Some(bytes) = checkpoint::read_small(disk, &dir.join(PARTITION_METADATA))? else { return Ok(None) };
    Ok(parse_topic_id(&bytes))
}

/// The topic id in the text of a `partition.metadata`.
pub(crate) fn parse_topic_id(bytes: &[u8]) -> Option<TopicId> {
    let text = std::str::from_utf8(bytes).ok()?;
    let mut lines = text.lines();
    if lines.next()? != "version: 0" {
        return None;
    }
    TopicId::from_base64(lines.next()?.strip_prefix("topic_id: ")?)
}

/// Durable with the next sync of `dir`.
fn write_topic_id(disk: &dyn Disk, dir: &Path, topic_id: TopicId) -> io::Result<()> {
    let (path, text) = (dir.join(PARTITION_METADATA), format!("version: 0\ntopic_id: {topic_id}\n"));
    let temporary = checkpoint::write_temporary(disk, &path, text.as_bytes())?;
    // The directory's own name first: a creation that was interrupted is completed only if the id is missing.
    disk.sync_dir(dir.parent().ok_or(io::ErrorKind::InvalidInput)?)?;
    disk.rename(&temporary, &path)
}

/// Kafka's name for a directory that awaits deletion: `topic-3.<32 hex digits>-delete`, shortened to fit a file name.
fn aside_name(tp: &TopicPartition, incarnation: u64, number: u64, kind: &str) -> PathBuf {
    let suffix = format!("-{}.{incarnation:016x}{number:016x}{kind}", tp.partition);
    let topic = tp.topic.as_str();
    let kept = topic.len().min(FILE_NAME_LEN_MAX - suffix.len());
    PathBuf::from(format!("{}{suffix}", &topic[..kept]))
}

const LOCK: &str = ".lock";
/// Stored in place of a recovery point that could not be read.
const POINT_UNKNOWN: Offset = Offset::MAX;
const PARTITION_METADATA: &str = "partition.metadata";
const DELETED_DIR_SUFFIX: &str = "-delete";
/// Ends in `-stray`, so that Kafka and earlier releases leave the directory alone.
const DAMAGED_DIR_SUFFIX: &str = "-damaged-stray";
const FILE_NAME_LEN_MAX: usize = 255;
const RESERVE_BYTES: u64 = 64 << 20;
