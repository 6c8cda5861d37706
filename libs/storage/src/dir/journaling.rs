//! Starts, maintains and closes the journal of a log dir.

use std::time::Duration;

use thalweg_model::MonoTime;

use super::LogDir;
use crate::error::OpenError;

impl LogDir {
    /// Starts the journal unless it runs or was closed. Until it is closed, Kafka and older releases refuse the directory.
    ///
    /// `id` must be random. The journal's files take at most `bytes_max` together.
    ///
    /// # Errors
    /// [`OpenError::LogDirOffline`], or a shortage. The logs work without a journal.
    pub fn start_journal(&self, id: u64, bytes_max: u64) -> Result<(), OpenError> {
        self.change("starting the journal", || self.journal.start(&self.state, &self.meta, id, bytes_max))
    }

    /// Lets a running journal compress its frames. Until it is closed, 0.7.0 and older releases refuse the directory.
    ///
    /// # Errors
    /// [`OpenError::LogDirOffline`], or a shortage. The journal works without compression.
    pub fn allow_journal_compression(&self) -> Result<(), OpenError> {
        self.change("allowing the journal to compress", || self.journal.allow_compression(&self.state, &self.meta))
    }

    /// Syncs segments so that the journal can be reused; returns when to call again. Blocks on the disk.
    ///
    /// # Errors
    /// [`OpenError::LogDirOffline`], or a shortage.
    pub fn maintain_journal(&self, now: MonoTime) -> Result<Duration, OpenError> {
        self.change("a checkpoint of the journal", || self.journal.maintain(&self.state, now))
    }

    /// Syncs the segments, and removes the records that were flushed before this call from the journal's files.
    ///
    /// # Errors
    /// [`OpenError::LogDirOffline`], or a shortage.
    pub fn clear_journal(&self) -> Result<(), OpenError> {
        self.change("clearing the journal", || self.journal.clear(&self.state))
    }

    /// Syncs the segments and removes the journal. Logs that are closed after this need fewer syncs.
    ///
    /// # Errors
    /// [`OpenError::LogDirOffline`], or a shortage.
    pub fn close_journal(&self) -> Result<(), OpenError> {
        self.change("closing the journal", || self.journal.close(&self.state, &self.meta))
    }
}
