//! Undoes an append whose write ran out of space (REPLICATION G8).
//!
//! Readers never saw the batches. The log's end is restored at once; the file and the producer state need I/O, which may itself
//! be refused, so they are restored before the log is next changed.

use std::io;

use super::PartitionLog;
use super::active::Savepoint;
use crate::error::AppendError;
use crate::producers::ProducerState;

impl PartitionLog {
    /// The producer state. Call [`PartitionLog::restore_producers`] before it decides on an append.
    pub fn producers(&self) -> &ProducerState {
        &self.producers
    }

    /// Removes the batches of a refused write from the producer state, if that is still to be done.
    ///
    /// # Errors
    /// [`AppendError::LogDirOffline`], [`AppendError::DiskFull`].
    pub fn restore_producers(&mut self) -> Result<(), AppendError> {
        self.change(PartitionLog::finish_rollback).map_err(|error| self.dir.append_error(&error))
    }

    /// Returns to `before`, the state ahead of the first batch that was not written.
    pub(super) fn roll_back(&mut self, before: Savepoint) {
        self.active.restore(before);
        self.needs_rollback = true;
        // A failure leaves `needs_rollback` set, or takes the log dir offline.
        let _ = self.change(PartitionLog::finish_rollback);
    }

    pub(super) fn finish_rollback(&mut self) -> io::Result<()> {
        if !self.needs_rollback {
            return Ok(());
        }
        let file = self.active.segment.log()?;
        file.set_len(u64::from(self.active.size))?;
        // Else a crash could keep later batches with refused ones behind them.
        file.sync_data()?;
        let replayed = self.snapshots.replay(&self.segments, self.active.next_offset, &self.config)?;
        if replayed.damaged.is_some() {
            // This kind of error affects only this log.
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "a segment is damaged"));
        }
        let mut producers = replayed.state;
        // The replay does not know which markers the high watermark has passed.
        producers.restored_end = self.producers.restored_end;
        producers.completed.retain(|first_offset, _| self.producers.completed.contains_key(first_offset));
        self.producers = producers;
        self.needs_rollback = false;
        Ok(())
    }
}
