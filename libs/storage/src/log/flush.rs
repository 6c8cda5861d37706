//! Group commit: a ticket takes the unsynced files to another thread, which returns the outcome (REPLICATION G1).

use std::io;
use std::sync::Arc;

use thalweg_model::invariant::InvariantId;
use thalweg_model::{Offset, check, mutant};

use super::PartitionLog;
use super::flush_state::FlushWork;
use crate::dir_state::DirState;
use crate::epochs::file::UnsavedEpochs;
use crate::error::LogError;
use crate::journal::Journal;
use crate::segment::SegmentEnd;

/// The files of a log that were written since the last flush. A log has at most one ticket in flight.
#[derive(Debug)]
#[must_use = "the log hands out no other ticket before it hears of this one"]
pub struct FlushTicket {
    dir: Arc<DirState>,
    journal: Arc<Journal>,
    work: FlushWork,
    /// Set if the leader epochs differ from those in the checkpoint file.
    epochs: Option<UnsavedEpochs>,
    up_to: Offset,
    generation: u64,
}

/// The result of a flush, for [`crate::PartitionLog::flushed`].
#[derive(Debug)]
#[must_use = "the log does not know that it is flushed until it is told"]
pub struct FlushOutcome {
    up_to: Offset,
    /// The base offset of the segment that was active, and how far the flush covered it.
    covered: (Offset, SegmentEnd),
    generation: u64,
    result: Result<(), Box<LogError>>,
}

impl FlushTicket {
    /// The bytes that [`FlushTicket::write_to_journal`] would write; `None` if it has done so, or cannot take this ticket.
    pub fn journal_bytes(&self) -> Option<usize> {
        self.work.entry.as_ref().map(|entry| entry.range.len())
    }

    /// The bytes of the active segment that the flush would cover after [`FlushTicket::extend`].
    pub fn extended_bytes(&self) -> usize {
        self.work.segment.end().size.max(self.work.end.size).saturating_sub(self.work.start) as usize
    }

    /// Takes in the records that were appended while the ticket waited. If they are too many, the journal no longer takes it.
    pub fn extend(&mut self) {
        self.work.extend();
    }

    /// Starts the writeback that [`FlushTicket::sync`] waits for.
    pub fn write_out(&self) {
        self.work.files.iter().for_each(|file| file.write_out(0, u64::from(u32::MAX)));
    }

    /// Makes tickets of one log dir durable with one sync of its journal; [`FlushTicket::sync`] then waits for no sync. Tickets that
    /// the journal did not take are unchanged. Blocks on the disk.
    ///
    /// `should_compress` takes effect after [`crate::LogDir::allow_journal_compression`]. Returns the bytes that it saved.
    pub fn write_to_journal<'a>(tickets: impl IntoIterator<Item = &'a mut FlushTicket>, should_compress: bool) -> u64 {
        let mut tickets: Vec<&mut FlushTicket> = tickets.into_iter().collect();
        let Some(first) = tickets.first() else { return 0 };
        let (dir, journal) = (Arc::clone(&first.dir), Arc::clone(&first.journal));
        tickets.retain(|ticket| ticket.work.entry.is_some() && Arc::ptr_eq(&ticket.dir, &dir));

        let mut entries: Vec<_> = tickets.iter_mut().map(|ticket| &mut ticket.work.entry).collect();
        // Each ticket reports an error if the dir went offline.
        let saved_bytes = journal
            .commit(&dir, &mut entries, should_compress)
            .map_err(|cause| dir.log_error("writing the journal", cause));

        // A ticket with an entry has no other file than that entry's segment.
        tickets.into_iter().filter(|ticket| ticket.work.entry.is_none()).for_each(|ticket| ticket.work.files.clear());
        saved_bytes.unwrap_or(0)
    }

    /// Syncs; blocks for as long as the disk takes. A failed sync takes the log dir offline and is never retried. If a
    /// shortage keeps the epochs or names from being saved, the next ticket has them again.
    pub fn sync(self) -> FlushOutcome {
        let result = match self.sync_all() {
            // Another log's failed sync may have lost pages of this one, so this success cannot be trusted (G2).
            Ok(()) if self.dir.is_offline() => Err(LogError::LogDirOffline),
            other => other.map_err(|cause| self.dir.log_error("a sync", cause)),
        };
        let covered = (self.work.segment.base_offset, self.work.end);
        FlushOutcome { up_to: self.up_to, covered, generation: self.generation, result: result.map_err(Box::new) }
    }

    fn sync_all(&self) -> io::Result<()> {
        for file in &self.work.files {
            file.sync_data()?;
        }
        let is_dir_synced = self.epochs.as_ref().map_or(Ok(false), UnsavedEpochs::save)?;
        self.work.names.as_ref().filter(|_| !is_dir_synced).map_or(Ok(()), |partition_dir| partition_dir.sync_dir())
    }
}

impl PartitionLog {
    /// A ticket for the unsynced data; `None` if there is none, a ticket is in flight, or the log dir is offline.
    pub fn flush_ticket(&mut self) -> Option<FlushTicket> {
        self.ticket(true)
    }

    fn ticket(&mut self, may_journal: bool) -> Option<FlushTicket> {
        let is_clean =
            self.flushed_offset() == self.active.next_offset && !self.flush.has_metadata() && !self.epochs.is_unsaved();
        if is_clean || self.flush.is_in_flight() || self.dir.is_offline() {
            return None;
        }

        let mut work = self.flush.begin(&self.active, may_journal);
        let epochs = self.epochs.take_unsaved();
        work.entry.take_if(|_| epochs.as_ref().is_some_and(UnsavedEpochs::needs_sync));
        let (dir, journal) = (Arc::clone(&self.dir), Arc::clone(self.flush.journal()));
        Some(FlushTicket {
            dir,
            journal,
            work,
            epochs,
            up_to: self.active.next_offset,
            generation: self.flush.generation(),
        })
    }

    /// Starts the writeback of the log's last `bytes`, as far as they are in the active segment. A much later flush then
    /// has little to write, and delays no other log's flush.
    pub fn write_out(&self, bytes: usize) {
        if let Ok(file) = self.active.segment.log() {
            let size = u64::from(self.active.size);
            let position = size.saturating_sub(bytes as u64);
            file.write_out(position, size - position);
        }
    }

    /// Takes a flush's result; returns the flushed offset.
    ///
    /// # Errors
    /// [`LogError::LogDirOffline`]: the sync failed, nothing since the last one may be acknowledged.
    /// A [`LogError::shortage`]: nothing may be acknowledged before a later flush succeeds.
    pub fn flushed(&mut self, outcome: FlushOutcome) -> Result<Offset, LogError> {
        self.flush.finish();
        if self.dir.is_offline() {
            return Err(LogError::LogDirOffline);
        }
        if let Err(error) = outcome.result {
            self.flush.names_changed();
            self.epochs.mark_unsaved();
            return Err(*error);
        }

        let is_current = outcome.generation == self.flush.generation() || mutant!("flush-generation");
        let ((base_offset, end), mut up_to) = (outcome.covered, outcome.up_to);
        // The records of an extension may depend on epochs or names that the ticket did not save.
        let needs_metadata = self.flush.has_metadata() || self.epochs.is_unsaved();
        if is_current && end.next_offset > up_to && base_offset == self.active.segment.base_offset && !needs_metadata {
            self.flush.extended(end.size);
            up_to = end.next_offset;
        }
        if is_current && up_to > self.flushed_offset() {
            check!(InvariantId::Log3, up_to <= self.active.next_offset);
            self.view.publish_flushed(up_to);
        }
        Ok(self.flushed_offset())
    }

    /// Syncs everything on the calling thread, including the files of a ticket in flight. Blocks on the disk. Returns the
    /// flushed offset, which is the log end offset.
    ///
    /// # Errors
    /// [`LogError::LogDirOffline`].
    pub fn sync(&mut self) -> Result<Offset, LogError> {
        if self.dir.is_offline() {
            return Err(LogError::LogDirOffline);
        }

        let is_in_flight = self.flush.suspend();
        if is_in_flight {
            self.epochs.mark_unsaved();
        }

        let outcome = self.ticket(false).map(FlushTicket::sync);
        let flushed = outcome.map_or(Ok(self.flushed_offset()), |outcome| self.flushed(outcome));

        if is_in_flight {
            // The other flush may still save its older epochs. The next one corrects that.
            self.epochs.mark_unsaved();
        }
        self.flush.resume(is_in_flight);
        flushed
    }

    /// The bytes of the active segment that need another flush than the one in flight.
    pub fn bytes_after_flush(&self) -> u64 {
        self.flush.unclaimed_bytes(&self.active).into()
    }

    /// Whether files of sealed segments are held open for the next flush.
    pub fn has_unsynced_roll(&self) -> bool {
        self.flush.has_unsynced_roll()
    }
}
