//! The start of a log.

use std::io;

use thalweg_model::Offset;
use thalweg_world::disk::OpenMode;

use super::PartitionLog;
use crate::partition_dir::LOG_START;

impl PartitionLog {
    /// Creates the log start marker if there is none. It is not synced: a log without a marker is valid.
    ///
    /// # Errors
    /// The file cannot be created. The log works without it.
    pub fn mark_log_start(&mut self) -> io::Result<()> {
        if self.start_marker.is_none() && !self.dir.is_offline() {
            self.partition_dir.open(self.log_start_offset(), LOG_START, OpenMode::CreateOrWrite)?;
            self.start_marker = Some(self.log_start_offset());
        }
        Ok(())
    }

    /// Durable on return. Does nothing for a log without a marker.
    pub(crate) fn raise_start_marker(&mut self, to: Offset) -> io::Result<()> {
        let Some(from) = self.start_marker.filter(|from| *from < to) else { return Ok(()) };
        match self
            .partition_dir
            .disk
            .rename(&self.partition_dir.file_path(from, LOG_START), &self.partition_dir.file_path(to, LOG_START))
        {
            Ok(()) => self.start_marker = Some(to),
            Err(error) if error.kind() == io::ErrorKind::NotFound => self.start_marker = None,
            Err(error) => return Err(error),
        }
        self.partition_dir.sync_dir()
    }

    /// Durable with the next sync of the directory.
    pub(crate) fn remove_start_marker(&mut self) -> io::Result<()> {
        self.start_marker.take().map_or(Ok(()), |offset| self.partition_dir.remove(offset, LOG_START).map(drop))
    }
}
