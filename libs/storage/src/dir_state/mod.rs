//! State that all logs of a directory share: disk failure, free space and the checkpoint files.

pub(crate) mod cleaner_checkpoint;
pub(crate) mod failure_mark;
pub(crate) mod identity;
pub(crate) mod meta_properties;
pub(crate) mod move_marker;
pub(crate) mod registration;
pub(crate) mod space;

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, MutexGuard};
use thalweg_model::{Offset, TopicName, TopicPartition};
use thalweg_world::Shortage;
use thalweg_world::disk::{Disk, DiskLock};
use thalweg_world::fs::PinnedDir;
use tracing::error;

use crate::checkpoint::{self, HIGH_WATERMARK, LOG_START, OffsetCheckpoint, RECOVERY_POINT};
use crate::dir_state::cleaner_checkpoint::CleanerCheckpoint;
use crate::dir_state::failure_mark::FailureMarks;
use crate::dir_state::space::FreeSpace;
use crate::error::{AppendError, LogError, OpenError};
use crate::partition_dir::tail_buffer::TailBuffer;
use crate::view::ReadView;

/// Lives as long as any log of the directory.
#[derive(Debug)]
pub(crate) struct DirState {
    pub disk: Arc<dyn Disk>,
    pub path: PathBuf,
    pub space: FreeSpace,
    pub tail_buffer: Arc<TailBuffer>,
    pub cleaned: CleanerCheckpoint,
    /// Set by the first failed write or sync, for good (REPLICATION G2).
    offline: AtomicBool,
    /// The disk failed in an earlier run, and the coordinator may not know. Records that were unflushed then are
    /// unreliable.
    doubtful: AtomicBool,
    /// Whether a failure is recorded for the next run. Locked while the mark changes.
    marked: Mutex<bool>,
    checkpoints: Mutex<Checkpoints>,
    /// Released when the last log is gone.
    _lock: Box<dyn DiskLock>,
    /// Keeps every operation on the directory that was locked (REPLICATION G12).
    _pin: Option<PinnedDir>,
}

#[derive(Debug, Default)]
struct Checkpoints {
    open: BTreeMap<TopicPartition, Arc<ReadView>>,
    recovery_points: OffsetCheckpoint,
    log_starts: OffsetCheckpoint,
    /// As they are stored.
    high_watermarks: OffsetCheckpoint,
    /// The files of recovery points and log starts may hold other values than these.
    are_points_unsaved: bool,
    are_high_watermarks_unsaved: bool,
}

impl DirState {
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        path: PathBuf,
        reserve_bytes: u64,
        [recovery_points, log_starts, high_watermarks, cleaned]: [OffsetCheckpoint; 4],
        marks: &FailureMarks,
        lock: Box<dyn DiskLock>,
        pin: Option<PinnedDir>,
    ) -> DirState {
        DirState {
            space: FreeSpace::new(Arc::clone(&disk), path.clone(), reserve_bytes),
            cleaned: CleanerCheckpoint::new(Arc::clone(&disk), path.join(checkpoint::CLEANER), cleaned),
            tail_buffer: Arc::default(),
            disk,
            path,
            offline: AtomicBool::new(false),
            doubtful: AtomicBool::new(marks.own),
            marked: Mutex::new(marks.own),
            checkpoints: Mutex::new(Checkpoints {
                open: BTreeMap::new(),
                recovery_points,
                log_starts,
                high_watermarks,
                ..Checkpoints::default()
            }),
            _lock: lock,
            _pin: pin,
        }
    }

    pub(crate) fn is_offline(&self) -> bool {
        self.offline.load(Ordering::Acquire)
    }

    /// Takes the directory offline: after an error it is unknown what reached the disk, so nothing is retried.
    ///
    /// A file that was removed or shortened from outside is no disk failure. The operation fails, and only its log is affected.
    pub(crate) fn fail(&self, what: &str, cause: &io::Error) {
        let is_missing = matches!(cause.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof);
        let is_readable = || self.disk.list(&self.path).err().is_none_or(|error| Shortage::of(&error).is_some());
        if is_missing && is_readable() && self.disk.check_pinned(&self.path).is_ok() {
            error!(path = %self.path.display(), %cause, "{what} failed: a file was removed or shortened");
            return;
        }
        if !self.offline.swap(true, Ordering::AcqRel) {
            self.tail_buffer.close();
            error!(path = %self.path.display(), %cause, "{what} failed; the log dir goes offline and stays so");
            if let Err(error) = self.mark_failed(&format!("{what}: {cause}")) {
                error!(path = %self.path.display(), %error, "that the log dir failed cannot be noted in it");
            }
        }
    }

    /// See [`DirState::doubtful`].
    pub(crate) fn is_doubtful(&self) -> bool {
        self.doubtful.load(Ordering::Acquire)
    }

    pub(crate) fn doubt(&self) {
        self.doubtful.store(true, Ordering::Release);
    }

    pub(crate) fn is_marked(&self) -> bool {
        *self.marked.lock()
    }

    /// Records the disk failure for the next run. It writes only a small new file, and retries no failed operation.
    pub(crate) fn mark_failed(&self, cause: &str) -> io::Result<()> {
        let mut marked = self.marked.lock();
        if !*marked {
            failure_mark::write(&*self.disk, &self.path, None, cause)?;
            *marked = true;
        }
        Ok(())
    }

    /// Removes the failure mark of an earlier run. A mark of this run stays.
    pub(crate) fn forget_failure(&self) -> io::Result<()> {
        let mut marked = self.marked.lock();
        if self.is_offline() {
            return Ok(());
        }
        if *marked {
            failure_mark::remove(&*self.disk, &self.path, None)?;
            *marked = false;
        }
        self.doubtful.store(false, Ordering::Release);
        Ok(())
    }

    /// Handles an I/O error: a shortage is noted and returned as it is; anything else goes to [`DirState::fail`].
    pub(crate) fn open_error(&self, what: &str, cause: io::Error) -> OpenError {
        match Shortage::of(&cause) {
            Some(shortage) => {
                self.space.note(shortage);
                OpenError::Io { path: self.path.clone(), source: cause }
            }
            None => {
                self.fail(what, &cause);
                OpenError::LogDirOffline
            }
        }
    }

    /// As [`DirState::open_error`].
    pub(crate) fn log_error(&self, what: &str, cause: io::Error) -> LogError {
        let error = self.open_error(what, cause);
        if error.shortage().is_some() { LogError::Open(error) } else { LogError::LogDirOffline }
    }

    pub(crate) fn append_error(&self, error: &LogError) -> AppendError {
        if error.shortage().is_some() { self.space.refusal() } else { AppendError::LogDirOffline }
    }

    /// Reserves space for `bytes` (REPLICATION G8).
    pub(crate) fn reserve_space(&self, bytes: usize) -> Result<(), AppendError> {
        self.space.take(bytes).map_err(|cause| match Shortage::of(&cause) {
            Some(_) => self.space.refusal(),
            None => self.append_error(&self.log_error("checking the free space", cause)),
        })
    }

    pub(crate) fn recovery_point(&self, tp: &TopicPartition) -> Option<Offset> {
        self.checkpoints().recovery_points.get(tp)
    }

    pub(crate) fn log_start(&self, tp: &TopicPartition) -> Option<Offset> {
        self.checkpoints().log_starts.get(tp)
    }

    /// Whether a log of this partition is open; two writers would destroy each other's bytes.
    pub(crate) fn is_open(&self, tp: &TopicPartition) -> bool {
        self.checkpoints().open.contains_key(tp)
    }

    /// The partitions that have a recovery point and no open log.
    pub(crate) fn closed_partitions(&self) -> Vec<TopicPartition> {
        let checkpoints = self.checkpoints();
        let named = checkpoints
            .recovery_points
            .iter()
            .filter_map(|(topic, index, _)| Some(TopicPartition::new(TopicName::new(topic).ok()?, index)));
        named.filter(|tp| !checkpoints.open.contains_key(tp)).collect()
    }

    pub(crate) fn register(&self, tp: &TopicPartition, view: &Arc<ReadView>) {
        self.checkpoints().open.insert(tp.clone(), Arc::clone(view));
    }

    /// Unregisters a log. The next checkpoint still has its offsets.
    pub(crate) fn unregister(&self, tp: &TopicPartition) {
        let mut checkpoints = self.checkpoints();
        if let Some(view) = checkpoints.open.remove(tp) {
            checkpoints.note(tp, &view);
        }
    }

    /// Forgets all that is stored under these names, durably, so that no later partition inherits it. Writes each file once at most.
    pub(crate) fn forget(&self, partitions: &[TopicPartition]) -> io::Result<()> {
        let cleaned = self.cleaned.forget(partitions);
        let mut checkpoints = self.checkpoints();
        for tp in partitions {
            checkpoints.open.remove(tp);
            let had_points = checkpoints.recovery_points.remove(tp) | checkpoints.log_starts.remove(tp);
            let had_high_watermark = checkpoints.high_watermarks.remove(tp);
            checkpoints.are_points_unsaved |= had_points;
            checkpoints.are_high_watermarks_unsaved |= had_high_watermark;
        }
        cleaned?;
        if checkpoints.are_high_watermarks_unsaved {
            self.write_high_watermarks(&mut checkpoints)?;
        }
        if checkpoints.are_points_unsaved { self.write(&mut checkpoints) } else { Ok(()) }
    }

    /// Takes the offsets of a log that has just got this name. The next checkpoints store them.
    pub(crate) fn take_over(
        &self,
        tp: &TopicPartition,
        recovery_point: Offset,
        log_start: Offset,
        high_watermark: Offset,
    ) {
        let mut checkpoints = self.checkpoints();
        checkpoints.recovery_points.insert(tp.clone(), recovery_point);
        checkpoints.log_starts.insert(tp.clone(), log_start);
        checkpoints.high_watermarks.insert(tp.clone(), high_watermark);
    }

    pub(crate) fn high_watermark(&self, tp: &TopicPartition) -> Option<Offset> {
        self.checkpoints().high_watermarks.get(tp)
    }

    pub(crate) fn replace_high_watermarks(&self, current: impl FnOnce() -> OffsetCheckpoint) -> io::Result<()> {
        let mut checkpoints = self.checkpoints();
        checkpoints.high_watermarks = current();
        self.write_high_watermarks(&mut checkpoints)
    }

    fn write_high_watermarks(&self, checkpoints: &mut Checkpoints) -> io::Result<()> {
        checkpoints.are_high_watermarks_unsaved = true;
        checkpoint::write_offsets(&*self.disk, &self.path.join(HIGH_WATERMARK), &checkpoints.high_watermarks)?;
        checkpoints.are_high_watermarks_unsaved = false;
        Ok(())
    }

    /// Writes recovery points and log starts of every open log, and keeps those of the others.
    pub(crate) fn checkpoint(&self) -> io::Result<()> {
        self.write(&mut self.checkpoints())
    }

    /// Call it before committed records are truncated. Otherwise the records that replace them would count as committed
    /// after a restart.
    pub(crate) fn lower_high_watermark(&self, tp: &TopicPartition, offset: Offset) -> io::Result<()> {
        let mut checkpoints = self.checkpoints();
        if checkpoints.high_watermarks.get(tp).is_none_or(|high_watermark| high_watermark <= offset) {
            return Ok(());
        }
        checkpoints.high_watermarks.insert(tp.clone(), offset);
        self.write_high_watermarks(&mut checkpoints)
    }

    /// Makes sure that the stored recovery point is not above `offset`, before a log is cut there.
    ///
    /// The view must show the lower flushed offset already: the next writer of the file reads it there.
    pub(crate) fn lower_recovery_point(&self, tp: &TopicPartition, offset: Offset) -> io::Result<()> {
        let mut checkpoints = self.checkpoints();
        if !checkpoints.are_points_unsaved && checkpoints.recovery_points.get(tp).is_none_or(|point| point <= offset) {
            return Ok(());
        }
        self.write(&mut checkpoints)
    }

    /// Makes sure that the checkpoint has the start of an open log, if that lies inside a segment.
    pub(crate) fn save_log_start(&self, tp: &TopicPartition) -> io::Result<()> {
        let mut checkpoints = self.checkpoints();
        let stored = checkpoints.log_starts.get(tp).filter(|_| !checkpoints.are_points_unsaved);
        let is_missing = |view: &Arc<ReadView>| {
            view.log_start_offset() > view.first_base_offset() && stored != Some(view.log_start_offset())
        };
        if checkpoints.open.get(tp).is_some_and(is_missing) { self.write(&mut checkpoints) } else { Ok(()) }
    }

    fn write(&self, checkpoints: &mut Checkpoints) -> io::Result<()> {
        for (tp, view) in checkpoints.open.clone() {
            checkpoints.note(&tp, &view);
        }
        checkpoints.are_points_unsaved = true;
        let Checkpoints { recovery_points, log_starts, .. } = checkpoints;
        // The log starts first: they may lie above a recovery point that lags, never the other way round.
        checkpoint::write_offsets(&*self.disk, &self.path.join(LOG_START), log_starts)?;
        checkpoint::write_offsets(&*self.disk, &self.path.join(RECOVERY_POINT), recovery_points)?;
        checkpoints.are_points_unsaved = false;
        Ok(())
    }

    fn checkpoints(&self) -> MutexGuard<'_, Checkpoints> {
        self.checkpoints.lock()
    }
}

impl Checkpoints {
    fn note(&mut self, tp: &TopicPartition, view: &ReadView) {
        self.recovery_points.insert(tp.clone(), view.flushed_offset());
        // Kafka too writes a log start only where it does not follow from the first segment.
        let log_start_offset = view.log_start_offset();
        if log_start_offset > view.first_base_offset() {
            self.log_starts.insert(tp.clone(), log_start_offset);
        } else {
            self.log_starts.remove(tp);
        }
    }
}
