//! Group commit: a ticket takes the unsynced files to another thread, which returns the outcome (REPLICATION G1).

use std::io;
use std::sync::Arc;

use thalweg_model::invariant::InvariantId;
use thalweg_model::{Offset, check};
use thalweg_world::disk::DiskFile;

use crate::dir_state::DirState;
use crate::epochs::file::UnsavedEpochs;
use crate::error::LogError;
use crate::journal::Journal;
use crate::journal::marker::PendingEntry;
use crate::log::PartitionLog;
use crate::partition_dir::PartitionDir;

/// The files of a log that were written since the last flush. One at a time per log.
#[derive(Debug)]
#[must_use = "the log hands out no other ticket before it hears of this one"]
pub struct FlushTicket {
    pub(crate) dir: Arc<DirState>,
    pub(crate) journal: Arc<Journal>,
    pub(crate) files: Vec<Arc<dyn DiskFile>>,
    /// Set when the journal can stand in for the sync of `files`.
    pub(crate) entry: Option<PendingEntry>,
    /// Set when there are others than the file has.
    pub(crate) epochs: Option<UnsavedEpochs>,
    /// Set when names were added or removed.
    pub(crate) names: Option<Arc<PartitionDir>>,
    pub(crate) up_to: Offset,
    pub(crate) generation: u64,
}

/// How a flush went; goes back to [`crate::PartitionLog::flushed`].
#[derive(Debug)]
#[must_use = "the log does not know that it is flushed until it is told"]
pub struct FlushOutcome {
    pub(crate) up_to: Offset,
    pub(crate) generation: u64,
    pub(crate) result: Result<(), Box<LogError>>,
}

impl FlushTicket {
    /// The bytes that [`FlushTicket::write_to_journal`] would write; `None` if it has done so, or cannot take this ticket.
    pub fn journal_bytes(&self) -> Option<usize> {
        self.entry.as_ref().map(|entry| entry.range.len())
    }

    /// Makes tickets of one log dir durable with one sync of its journal; [`FlushTicket::sync`] then returns at once. Tickets that
    /// the journal did not take are unchanged. Blocks on the disk.
    pub fn write_to_journal<'a>(tickets: impl IntoIterator<Item = &'a mut FlushTicket>) {
        let mut tickets: Vec<&mut FlushTicket> = tickets.into_iter().collect();
        let Some(first) = tickets.first() else { return };
        let (dir, journal) = (Arc::clone(&first.dir), Arc::clone(&first.journal));
        tickets.retain(|ticket| ticket.entry.is_some() && Arc::ptr_eq(&ticket.dir, &dir));
        let mut entries: Vec<_> = tickets.iter_mut().map(|ticket| &mut ticket.entry).collect();
        if let Err(cause) = journal.commit(&dir, &mut entries) {
            // Each ticket reports it if the dir went offline.
            dir.log_error("writing the journal", cause);
        }
        // A ticket with an entry has no other file than that entry's segment.
        tickets.into_iter().filter(|ticket| ticket.entry.is_none()).for_each(|ticket| ticket.files.clear());
    }

    /// Syncs; blocks for as long as the disk takes. A failed sync takes the log dir offline and is never retried. If a
    /// shortage keeps the epochs or names from being saved, the next ticket has them again.
    pub fn sync(self) -> FlushOutcome {
        let result = match self.sync_all() {
            // Another log's failure may have lost pages of this one: the disk is not to be believed (G2).
            Ok(()) if self.dir.is_offline() => Err(LogError::LogDirOffline),
            other => other.map_err(|cause| self.dir.log_error("a sync", cause)),
        };
        FlushOutcome { up_to: self.up_to, generation: self.generation, result: result.map_err(Box::new) }
    }

    fn sync_all(&self) -> io::Result<()> {
        for file in &self.files {
            file.sync_data()?;
        }
        if let Some(partition_dir) = &self.names {
            partition_dir.sync_dir()?;
        }
        self.epochs.as_ref().map_or(Ok(()), UnsavedEpochs::save)
    }
}

impl PartitionLog {
    /// What is to be synced, if anything is and no other ticket is out.
    pub fn flush_ticket(&mut self) -> Option<FlushTicket> {
        self.ticket(PartitionLog::journal_entry)
    }

    fn ticket(&mut self, entry: fn(&mut PartitionLog) -> Option<PendingEntry>) -> Option<FlushTicket> {
        let clean = self.flushed_offset() == self.active.next_offset
            && self.unsynced.is_empty()
            && !self.names_unsynced
            && !self.epochs_unsaved;
        if clean || self.flushing || self.dir.is_offline() {
            return None;
        }
        let entry = entry(self).filter(|_| self.unsynced.is_empty() && !self.names_unsynced && !self.epochs_unsaved);
        self.size_at_flush = self.active.size;
        let mut files = std::mem::take(&mut self.unsynced);
        // It is open if it was written to: files of the active segment are never closed.
        files.extend(self.active.segment.pinned_log().ok());
        let names = std::mem::take(&mut self.names_unsynced).then(|| Arc::clone(&self.partition_dir));
        let epochs = std::mem::take(&mut self.epochs_unsaved).then(|| self.epoch_file.unsaved(self.epochs.clone()));
        self.flushing = true;
        let (up_to, generation) = (self.active.next_offset, self.generation);
        Some(FlushTicket {
            dir: Arc::clone(&self.dir),
            journal: Arc::clone(&self.journal),
            files,
            entry,
            epochs,
            names,
            up_to,
            generation,
        })
    }

    /// Begins to write the last `bytes` of the log to the disk, as far as they are in its last segment: a flush that comes much later
    /// then holds up nobody else's.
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
        self.flushing = false;
        if self.dir.is_offline() {
            return Err(LogError::LogDirOffline);
        }
        if let Err(error) = outcome.result {
            (self.names_unsynced, self.epochs_unsaved) = (true, true);
            return Err(*error);
        }
        if outcome.generation == self.generation && outcome.up_to > self.flushed_offset() {
            check!(InvariantId::Log3, outcome.up_to <= self.active.next_offset);
            self.view.publish_flushed(outcome.up_to);
        }
        Ok(self.flushed_offset())
    }

    /// Syncs everything here and now, also what a ticket that is out was to sync. Blocks for as long as the disk takes; returns the
    /// flushed offset, which is the log's end.
    ///
    /// # Errors
    /// [`LogError::LogDirOffline`].
    pub fn sync(&mut self) -> Result<Offset, LogError> {
        if self.dir.is_offline() {
            return Err(LogError::LogDirOffline);
        }
        let is_flushing = std::mem::take(&mut self.flushing);
        self.names_unsynced |= is_flushing;
        self.epochs_unsaved |= is_flushing;
        let outcome = self.ticket(|_| None).map(FlushTicket::sync);
        let flushed = outcome.map_or(Ok(self.flushed_offset()), |outcome| self.flushed(outcome));
        // The other one may save its older epochs yet: the next flush sees to that.
        self.epochs_unsaved |= is_flushing;
        self.flushing = is_flushing;
        flushed
    }

    /// Whether files of sealed segments are held open for the next flush.
    pub fn has_unsynced_roll(&self) -> bool {
        self.names_unsynced && !self.unsynced.is_empty()
    }
}
