//! Removes the files of deleted segments on another thread than the writer's.
//!
//! The writer only takes the segments out of the log. Retention makes the new log start durable first. Uploaded segments need no
//! sync at all: their records are in the bucket, so a crash may bring them back (REPLICATION S4).

use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use thalweg_model::{Offset, Timestamp};
use thalweg_world::disk::DiskFile;
use tracing::warn;

use super::PartitionLog;
use crate::config::LogConfig;
use crate::dir_state::DirState;
use crate::error::LogError;
use crate::journal::Journal;
use crate::journal::marker::JournaledSegment;
use crate::partition_dir::{PartitionDir, SNAPSHOT};
use crate::retention::DeleteReason;

/// The part of an eviction that waits for the disk.
#[derive(Debug)]
pub struct Eviction {
    segment_count: usize,
    reasons: Vec<(Offset, DeleteReason)>,
    state: Arc<EvictionState>,
    partition_dir: Arc<PartitionDir>,
    dir: Arc<DirState>,
    active: Option<ActiveSync>,
}

/// The syncs that a roll of the active segment needs.
#[derive(Debug)]
struct ActiveSync {
    file: Arc<dyn DiskFile>,
    journal: Arc<Journal>,
    journaled: Option<Arc<JournaledSegment>>,
    end: LogEnd,
}

/// With the flush generation, which tells it from the same offset after a truncation.
type LogEnd = (u64, Offset);

/// Shared by a log and its evictions.
#[derive(Debug, Default)]
pub(super) struct EvictionState {
    /// The base offsets of evicted segments whose files still have their names, oldest first.
    pending: Mutex<VecDeque<Offset>>,
    /// The offsets of their producer snapshots.
    snapshots: Mutex<VecDeque<Offset>>,
    /// Held while they are removed.
    removing: Mutex<()>,
    has_failed: AtomicBool,
    synced_end: Mutex<Option<LogEnd>>,
}

impl PartitionLog {
    /// The log start that [`PartitionLog::evict`] would reach; `None` if it would take no segment.
    ///
    /// # Errors
    /// As for that.
    pub fn eviction_end(
        &mut self,
        now: Timestamp,
        end: Offset,
        limits: &LogConfig,
    ) -> Result<Option<Offset>, LogError> {
        Ok(self.select_expired(now, end, limits, Offset::MAX..)?.last().map(|(segment, _)| segment.next_offset))
    }

    /// Takes the segments below `end` that have passed the retention of `limits` out of the log. The active segment stays until an
    /// eviction has synced it. `None`: there is nothing to do.
    ///
    /// # Errors
    /// A [`LogError::shortage`], or [`LogError::LogDirOffline`].
    pub fn evict(&mut self, now: Timestamp, end: Offset, limits: &LogConfig) -> Result<Option<Eviction>, LogError> {
        let (mut gone, mut active) = (self.select_expired(now, end, limits, Offset::MAX..)?, None);
        if gone.len() == self.segments.len() {
            let end = (self.flush.generation(), self.active.next_offset);
            if *self.eviction.synced_end.lock() != Some(end) || self.flush.is_journaled() {
                let file = self.change(|log| log.active.segment.pinned_log())?;
                let (journal, journaled) = (Arc::clone(self.flush.journal()), self.flush.journaled().cloned());
                active = Some(ActiveSync { file, journal, journaled, end });
                gone.pop();
            } else if let Err(error) = self.change(|log| log.try_roll(true)) {
                // Deleting the sealed segments may make room for the next attempt.
                error.shortage().ok_or(error)?;
                gone.pop();
            }
        }
        if !gone.is_empty() {
            let first_base = self.segments[gone.len()].base_offset;
            self.change(|log| log.start.raise_unsynced(first_base))?;
            self.take_oldest(gone.len());
        }
        let reasons = gone.iter().map(|(segment, reason)| (segment.base_offset, *reason)).collect();
        Ok((!gone.is_empty() || active.is_some()).then(|| Eviction { reasons, ..self.eviction_of(gone.len(), active) }))
    }

    /// Makes retention leave the files of the segments that it deletes, until [`PartitionLog::take_removal`].
    pub fn defer_removal(&mut self) {
        self.defers_removal = true;
    }

    /// Ends [`PartitionLog::defer_removal`], and returns the work that is left.
    pub fn take_removal(&mut self) -> Option<Eviction> {
        self.defers_removal = false;
        let segment_count = self.eviction.pending.lock().len();
        (segment_count > 0).then(|| self.eviction_of(segment_count, None))
    }

    fn eviction_of(&self, segment_count: usize, active: Option<ActiveSync>) -> Eviction {
        let (partition_dir, dir) = (Arc::clone(&self.partition_dir), Arc::clone(&self.dir));
        Eviction { segment_count, reasons: Vec::new(), state: Arc::clone(&self.eviction), partition_dir, dir, active }
    }

    /// Takes the oldest segments, which lie below the log start, out of the log and leaves their files.
    pub(super) fn take_oldest(&mut self, count: usize) {
        let bases = self.segments.take_oldest(count);
        let first_base = self.segments.first_base();
        self.eviction.snapshots.lock().extend(self.snapshots.take_below(first_base));
        self.eviction.pending.lock().extend(bases);
        self.producers.advance_log_start(first_base);
        self.epochs.start_at(self.start.offset());
    }

    /// Removes the files of evicted segments, or waits for that. It precedes any other removal, and any listing of the segments.
    pub(super) fn finish_eviction(&mut self) -> io::Result<()> {
        self.eviction.remove_pending(&self.partition_dir, self.segments.retired_mut())
    }

    /// Repeats a removal that a shortage has refused.
    pub(super) fn retry_eviction(&mut self) -> Result<(), LogError> {
        if self.eviction.has_failed.load(Ordering::Relaxed) {
            self.change(PartitionLog::finish_eviction)
        } else {
            Ok(())
        }
    }
}

impl Eviction {
    pub fn segment_count(&self) -> usize {
        self.segment_count
    }

    /// The base offset of each segment that [`PartitionLog::evict`] took, and the limit that it had passed. Only the caller knows
    /// where the limits come from, so it logs them.
    pub fn reasons(&self) -> &[(Offset, DeleteReason)] {
        &self.reasons
    }

    /// Whether a call of [`PartitionLog::evict`] after [`Eviction::finish`] may delete one more segment.
    pub fn syncs_active_segment(&self) -> bool {
        self.active.is_some()
    }

    /// Blocks. Returns files as [`PartitionLog::take_retired`] does. An error has the same effect as on the writer's thread (G2).
    pub fn finish(self) -> Vec<PathBuf> {
        let mut retired = Vec::new();
        if self.dir.is_offline() {
            return retired;
        }
        let done = self.state.remove_pending(&self.partition_dir, &mut retired).and_then(|()| self.sync_active());
        match done {
            Err(cause) if cause.kind() == io::ErrorKind::NotFound && self.partition_dir.is_closed() => {}
            Err(cause) => {
                let error = self.dir.log_error("evicting segments", cause);
                warn!(dir = %self.partition_dir.path.display(), %error, "evicted segments still take space");
            }
            Ok(()) => {}
        }
        retired
    }

    fn sync_active(&self) -> io::Result<()> {
        let Some(ActiveSync { file, journal, journaled, end }) = &self.active else { return Ok(()) };
        // A failed sync is never retried, whatever its cause.
        file.sync_data().inspect_err(|cause| self.dir.fail("syncing a segment", cause))?;
        if let Some(segment) = journaled {
            segment.leave(journal, &self.partition_dir)?;
        }
        *self.state.synced_end.lock() = Some(*end);
        Ok(())
    }
}

impl EvictionState {
    fn remove_pending(&self, partition_dir: &PartitionDir, retired: &mut Vec<PathBuf>) -> io::Result<()> {
        let _removing = self.removing.lock();
        let oldest = || self.pending.lock().front().copied();
        let oldest_snapshot = || self.snapshots.lock().front().copied();
        let mut remove = || -> io::Result<()> {
            // First the log start marker, then each removal before the next: no crash leaves a hole.
            while let Some(base_offset) = oldest() {
                partition_dir.sync_dir()?;
                retired.extend(partition_dir.while_open(|| partition_dir.retire_segment(base_offset))?);
                self.pending.lock().pop_front();
            }
            partition_dir.sync_dir()?;
            while let Some(offset) = oldest_snapshot() {
                partition_dir.while_open(|| partition_dir.remove(offset, SNAPSHOT))?;
                self.snapshots.lock().pop_front();
            }
            Ok(())
        };
        let removed = if oldest().is_some() || self.has_failed.load(Ordering::Relaxed) { remove() } else { Ok(()) };
        self.has_failed.store(removed.is_err(), Ordering::Relaxed);
        removed
    }
}
