//! Truncates a log at its end, when the leader has other records than this replica.

use std::io;
use std::path::Path;
use std::sync::Arc;

use thalweg_model::invariant::InvariantId;
use thalweg_model::{Offset, check};
use tracing::{info, warn};

use super::snapshots::ProducerSnapshots;
use super::{PartitionLog, active_of};
use crate::checkpoint;
use crate::error::{LogError, OpenError};
use crate::index::txn_index::Digests;
use crate::partition_dir::{self, LOG, SNAPSHOT};
use crate::producers::snapshot;
use crate::recovery::{self, Recovered, RecoveryPoint};
use crate::segment::Segment;
use crate::segment::batch_reader;

impl PartitionLog {
    /// Removes, in one step, every batch that reaches `offset` or beyond, and all state derived from those batches
    /// (F2).
    ///
    /// Returns the new log end, which may lie below `offset` if that is inside a batch, or in or after a gap. Durable on return.
    ///
    /// The segment is shortened in place, which changes bytes that sendfile has lent to a socket. That is safe for uncommitted
    /// records: only followers receive them, and they verify each batch. Use [`PartitionLog::truncate_committed_to`] otherwise.
    ///
    /// # Errors
    /// [`LogError::LogDirOffline`].
    pub fn truncate_to(&mut self, offset: Offset) -> Result<Offset, LogError> {
        self.truncate(offset, |segment, position| {
            let file = segment.log()?;
            file.set_len(position)?;
            // Before anything is appended: else a crash could keep the new bytes and the old ones behind them.
            file.sync_data()
        })
    }

    /// As [`PartitionLog::truncate_to`], for records that consumers may have been served. The kept part of the segment is copied to
    /// a new file, so responses in flight do not change.
    ///
    /// # Errors
    /// [`LogError::LogDirOffline`].
    pub fn truncate_committed_to(&mut self, offset: Offset) -> Result<Offset, LogError> {
        self.change(|log| log.dir.lower_high_watermark(&log.tp, offset))?;
        self.truncate(offset, |segment, position| {
            let old = &**segment.log()?;
            segment.partition_dir.replace_log(segment.base_offset, |new| batch_reader::copy(old, 0..position, new, 0))
        })
    }

    fn truncate(&mut self, offset: Offset, shorten: fn(&Segment, u64) -> io::Result<()>) -> Result<Offset, LogError> {
        if offset >= self.active.next_offset {
            return Ok(self.active.next_offset);
        }
        let log_start_offset = self.log_start_offset();
        if offset < log_start_offset {
            self.truncate_fully_and_start_at(offset)?;
            return Ok(offset);
        }
        info!(tp = %self.tp, %offset, log_end_offset = %self.active.next_offset, "truncating");
        let holder = self.segments.partition_point(|segment| segment.base_offset <= offset) - 1;
        let segment = Arc::clone(&self.segments[holder]);
        let end = segment.end();
        let (position, new_end) = match self.change(|_| segment.find(offset, end))? {
            _ if self.view.has_gaps() => self.change(|_| segment.end_below(offset, end))?,
            Some(found) => (found.position, found.header.base_offset),
            None => (u64::from(end.size), end.next_offset.min(offset)),
        };
        if new_end < log_start_offset {
            // The truncation removes the batch that holds the log's start, so nothing readable is left.
            self.truncate_fully_and_start_at(log_start_offset)?;
            return Ok(log_start_offset);
        }
        let epoch_file = self.epochs.file();
        let _alone = epoch_file.cut();
        self.change(|log| {
            log.lower(new_end)?;
            // Derived files first, then the data from its end: each step leaves a log that recovery can read.
            log.epochs.truncate_file(new_end, log.flush.is_in_flight(), &log.partition_dir)?;
            for later in log.segments[holder + 1..].iter().rev() {
                log.partition_dir.remove_segment(later.base_offset)?;
            }
            shorten(&segment, position)?;
            log.snapshots.remove(|snapshot| snapshot > new_end)?;
            log.partition_dir.sync_dir()?;
            Ok(new_end)
        })
        .and_then(|new_end| self.reload(new_end, log_start_offset).map(|()| new_end))
    }

    /// Empties the log and lets it begin at `offset` (F5). Durable on return.
    ///
    /// # Errors
    /// [`LogError::LogDirOffline`].
    pub fn truncate_fully_and_start_at(&mut self, offset: Offset) -> Result<(), LogError> {
        self.restart_at(offset, &[], None)
    }

    /// Empties the log and lets it begin at `offset` with the snapshot `producers`, which may be empty (REPLICATION S6, S7). With
    /// `stray`, the `.log` files move to that new directory. Durable on return.
    ///
    /// A crash leaves a prefix of the old log, an empty log at its old start or below, or the new log with its producer state.
    ///
    /// # Errors
    /// [`LogError::LogDirOffline`].
    pub fn restart_at(&mut self, offset: Offset, producers: &[u8], stray: Option<&Path>) -> Result<(), LogError> {
        info!(tp = %self.tp, %offset, log_end_offset = %self.active.next_offset, "emptying the log");
        let state = snapshot::decode(producers, offset, &self.config);
        if state.is_none() && !producers.is_empty() {
            warn!(tp = %self.tp, %offset, "the producer snapshot cannot be read; the log begins without producer state");
        }
        let epoch_file = self.epochs.file();
        let _alone = epoch_file.cut();
        self.change(|log| {
            log.dir.lower_high_watermark(&log.tp, offset)?;
            log.lower(Offset::ZERO)?;
            log.epochs.remove_file(&log.partition_dir)?;
            log.snapshots.remove(|_| true)?;
            // Else a crash after the next step would bring deleted records back.
            log.dir.save_log_start(&log.tp)?;
            log.start.remove_marker()?;
            for segment in log.segments.iter().rev() {
                if let Some(stray) = stray {
                    log.move_log_file(segment.base_offset, stray)?;
                }
                log.partition_dir.remove_segment(segment.base_offset)?;
            }
            // Before the first segment, which `reload` creates: recovery removes a snapshot beyond the log's end.
            let Some((state, _)) = state else { return Ok(()) };
            let path = log.partition_dir.file_path(offset, SNAPSHOT);
            checkpoint::replace(&*log.partition_dir.disk, &path, &snapshot::encode(&state, &Digests::new()))
        })?;
        self.reload(offset, offset)
    }

    fn move_log_file(&self, base_offset: Offset, to: &Path) -> io::Result<()> {
        // The log may have moved to another log dir since the caller chose the path.
        let (disk, to) = (&self.partition_dir.disk, &self.dir.path.join(to.file_name().unwrap_or_default()));
        disk.create_dir(to)?;
        disk.sync_dir(&self.dir.path)?;
        let name = partition_dir::file_name(base_offset, LOG);
        disk.rename(&self.partition_dir.path.join(&name), &to.join(name))?;
        disk.sync_dir(to)
    }

    /// Makes sure that neither a checkpoint nor the journal promises more than `end`, before the log is truncated
    /// there.
    fn lower(&mut self, end: Offset) -> io::Result<()> {
        self.note_rewrite(end);
        self.finish_eviction()?;
        self.flush.leave_journal(&self.partition_dir)?;
        self.lower_cleaned(end)?;
        self.flush.next_generation();
        if self.flushed_offset() > end {
            self.view.publish_flushed(end);
        }
        self.dir.lower_recovery_point(&self.tp, end)
    }

    /// Reopens the log after a truncation, and rebuilds all derived state.
    fn reload(&mut self, log_end_offset: Offset, log_start_offset: Offset) -> Result<(), LogError> {
        let point = RecoveryPoint::Known(log_end_offset);
        let recovered = recovery::recover(
            &self.partition_dir,
            &self.dir,
            None,
            &self.config,
            self.view.gaps(),
            point,
            log_start_offset,
        );
        let recovered = match recovered {
            Ok(recovered) => recovered,
            Err(error) if error.shortage().is_some() => return Err(LogError::Open(error)),
            Err(error) => {
                if !matches!(error, OpenError::Corrupt { .. }) {
                    self.dir.fail("opening a truncated log", &io::Error::other(error.to_string()));
                }
                return Err(LogError::Open(error));
            }
        };
        let Recovered {
            segments,
            builder,
            epochs,
            has_epoch_file,
            producers,
            snapshots,
            log_start_offset,
            retired,
            ..
        } = recovered;
        self.change(|log| {
            log.active = active_of(&segments, builder, &log.config)?;
            Ok(())
        })?;
        check!(InvariantId::Log3, self.active.next_offset == log_end_offset, "the log was cut elsewhere");
        self.producers = producers;
        self.snapshots = ProducerSnapshots::new(snapshots, &self.partition_dir);
        self.flush.reload(&self.active);
        self.segments.reload(segments, retired);
        self.epochs.reload(epochs, has_epoch_file);
        self.start.reload(log_start_offset);
        self.view.publish_flushed(log_end_offset);
        self.view.publish_first_unstable(self.producers.first_unstable_offset());
        self.change(PartitionLog::truncate_late)
    }
}
