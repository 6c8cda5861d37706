//! The start of a log.
//!
//! The log start is the first offset that can be read from this disk; producer state and leader epochs are kept back to it. The files
//! begin at [`super::segments::SegmentList::first_base`], and deleting segments raises the log start. For a tiered partition this is
//! the local start: the broker reads older records from the bucket.

use std::io;
use std::sync::Arc;

use thalweg_model::Offset;
use thalweg_world::disk::OpenMode;

use crate::partition_dir::{LOG_START, PartitionDir};
use crate::view::ReadView;

/// Makes each move of the start durable before readers see it, unless it is an eviction.
#[derive(Debug)]
pub(super) struct LogStart {
    partition_dir: Arc<PartitionDir>,
    /// Holds the offset.
    view: Arc<ReadView>,
    /// See [`crate::partition_dir::start_marker`].
    marker: Option<Offset>,
    /// The offset that the marker had at its last sync by this log.
    synced: Option<Offset>,
}

impl LogStart {
    pub(super) fn new(marker: Option<Offset>, partition_dir: &Arc<PartitionDir>, view: &Arc<ReadView>) -> LogStart {
        LogStart { partition_dir: Arc::clone(partition_dir), view: Arc::clone(view), marker, synced: None }
    }

    /// For a synced copy of the folder.
    pub(super) fn relocate(&mut self, partition_dir: &Arc<PartitionDir>) {
        self.partition_dir = Arc::clone(partition_dir);
    }

    pub(super) fn offset(&self) -> Offset {
        self.view.log_start_offset()
    }

    pub(super) fn has_marker(&self) -> bool {
        self.marker.is_some()
    }

    /// Whether the marker is known to hold the start durably.
    pub(super) fn is_durable(&self) -> bool {
        self.marker == Some(self.offset()) && self.synced == self.marker
    }

    /// Does not sync: a log without a marker is valid.
    pub(super) fn create_marker(&mut self) -> io::Result<()> {
        if self.marker.is_none() {
            self.partition_dir.open(self.offset(), LOG_START, OpenMode::CreateOrWrite)?;
            self.marker = Some(self.offset());
        }
        Ok(())
    }

    /// Raises the start to at least `to`. Durable on return for a log with a marker.
    pub(super) fn raise(&mut self, to: Offset) -> io::Result<()> {
        if self.move_marker(to)? {
            self.partition_dir.sync_dir()?;
            self.synced = self.marker;
        }
        self.view.publish_log_start(self.offset().max(to));
        Ok(())
    }

    /// For an eviction. Durable with the next sync of the directory.
    pub(super) fn raise_unsynced(&mut self, to: Offset) -> io::Result<()> {
        self.move_marker(to)?;
        self.view.publish_log_start(self.offset().max(to));
        Ok(())
    }

    /// Returns whether the marker was lower.
    fn move_marker(&mut self, to: Offset) -> io::Result<bool> {
        let Some(from) = self.marker.filter(|from| *from < to) else { return Ok(false) };
        let path = |offset| self.partition_dir.file_path(offset, LOG_START);
        match self.partition_dir.disk.rename(&path(from), &path(to)) {
            Ok(()) => self.marker = Some(to),
            Err(error) if error.kind() == io::ErrorKind::NotFound => self.marker = None,
            Err(error) => return Err(error),
        }
        Ok(true)
    }

    /// For a log that is being emptied. Durable with the next sync of the directory.
    pub(super) fn remove_marker(&mut self) -> io::Result<()> {
        self.synced = None;
        self.marker.take().map_or(Ok(()), |offset| self.partition_dir.remove(offset, LOG_START).map(drop))
    }

    /// Takes the start that recovery found after a truncation, which may be lower.
    pub(super) fn reload(&mut self, offset: Offset) {
        self.view.publish_log_start(offset);
    }
}
