//! A log's use of the journal.

use std::io;

use super::PartitionLog;
use crate::journal::ENTRY_BYTES_MAX;
use crate::journal::marker::{JournaledSegment, PendingEntry};

impl PartitionLog {
    /// The journal entry for the next flush, if it is small. The first such flush of a segment creates the marker instead.
    pub(crate) fn journal_entry(&mut self) -> Option<PendingEntry> {
        let range = self.size_at_flush.min(self.active.size)..self.active.size;
        if range.is_empty() || range.end - range.start > ENTRY_BYTES_MAX || !self.journal.exists() {
            return None;
        }
        if let Some(segment) = &self.journaled {
            return segment.entry(range);
        }
        // Without a marker the log goes on syncing its own segment.
        self.journaled = JournaledSegment::create(&self.journal, &self.active.segment).ok();
        self.names_unsynced |= self.journaled.is_some();
        None
    }

    /// Leaves the journal if the marker was removed from outside. The next small flush creates a new one.
    pub(crate) fn check_journal_marker(&mut self) -> io::Result<()> {
        match &self.journaled {
            Some(segment) if !segment.has_marker(&self.partition_dir)? => self.leave_journal(),
            _ => Ok(()),
        }
    }

    /// Syncs the active segment and cancels its journal entries, before it is sealed, truncated or closed.
    pub(crate) fn leave_journal(&mut self) -> io::Result<()> {
        if let Some(segment) = &self.journaled {
            segment.remove_marker(&self.journal, &self.partition_dir)?;
        }
        self.journaled = None;
        Ok(())
    }
}
