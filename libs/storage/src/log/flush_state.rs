//! Tracks the unsynced files of a log, its flush in flight and its journal marker.

use std::io;
use std::sync::Arc;

use smallvec::SmallVec;
use thalweg_world::disk::DiskFile;

use super::active::ActiveSegment;
use crate::journal::marker::{JournaledSegment, Marker, PendingEntry};
use crate::journal::{ENTRY_BYTES_MAX, Journal};
use crate::partition_dir::PartitionDir;
use crate::segment::{Segment, SegmentEnd};

#[derive(Debug)]
pub(super) struct FlushState {
    journal: Arc<Journal>,
    /// Set while the active segment has a journal marker.
    journaled: Option<Arc<JournaledSegment>>,
    /// Written since the last flush began, besides the active `.log`.
    files: Vec<Arc<dyn DiskFile>>,
    are_names_unsynced: bool,
    /// The size of the active segment when the last flush began.
    size_at_flush: u32,
    is_in_flight: bool,
    generation: u64,
}

/// The files and names that one flush makes durable.
#[derive(Debug)]
pub(super) struct FlushWork {
    pub files: SmallVec<Arc<dyn DiskFile>, 1>,
    /// Set when the journal can stand in for the sync of `files`.
    pub entry: Option<PendingEntry>,
    /// Set when names were added or removed.
    pub names: Option<Arc<PartitionDir>>,
    /// The active segment when the flush began.
    pub segment: Arc<Segment>,
    /// The position of its first unflushed byte.
    pub start: u32,
    /// The end of what the flush covers in it.
    pub end: SegmentEnd,
}

impl FlushWork {
    /// Takes in what the segment has gained. Those bytes are written already, so a later sync or journal entry covers them.
    pub(super) fn extend(&mut self) {
        let end = self.segment.end();
        if end.size <= self.end.size || self.files.is_empty() {
            return;
        }
        self.end = end;
        // A new entry, because an entry must not gain bytes once its marker is being removed (J2).
        let fits = end.size - self.start <= ENTRY_BYTES_MAX;
        self.entry = self.entry.take().filter(|_| fits).and_then(|entry| entry.segment.entry(self.start..end.size));
    }
}

impl FlushState {
    /// For a log that is synced, with its `marker`.
    pub(super) fn new(journal: Arc<Journal>, active: &ActiveSegment, marker: Option<Marker>) -> FlushState {
        let journaled =
            marker.and_then(|marker| Some(JournaledSegment::new(marker, active.segment.pinned_log().ok()?)));
        FlushState {
            journal,
            journaled,
            files: Vec::new(),
            are_names_unsynced: false,
            size_at_flush: active.size,
            is_in_flight: false,
            generation: 0,
        }
    }

    /// For a synced copy of the log in the log dir of `journal`.
    pub(super) fn relocate(&mut self, journal: Arc<Journal>, active: &ActiveSegment) {
        self.close();
        *self = FlushState { generation: self.generation + 1, ..FlushState::new(journal, active, None) };
    }

    pub(super) fn journal(&self) -> &Arc<Journal> {
        &self.journal
    }

    pub(super) fn is_journaled(&self) -> bool {
        self.journaled().is_some()
    }

    /// An eviction may have removed the marker.
    pub(super) fn journaled(&self) -> Option<&Arc<JournaledSegment>> {
        self.journaled.as_ref().filter(|segment| !segment.has_left())
    }

    pub(super) fn is_in_flight(&self) -> bool {
        self.is_in_flight
    }

    /// Rises with each truncation and move. Flushes and findings of damage from an earlier generation no longer apply.
    pub(super) fn generation(&self) -> u64 {
        self.generation
    }

    /// Whether anything but the active `.log` needs a sync.
    pub(super) fn has_metadata(&self) -> bool {
        self.are_names_unsynced || !self.files.is_empty()
    }

    /// Whether files of sealed segments are held open for the next flush.
    pub(super) fn has_unsynced_roll(&self) -> bool {
        self.are_names_unsynced && !self.files.is_empty()
    }

    /// The next flush syncs these files.
    pub(super) fn add_files(&mut self, files: impl IntoIterator<Item = Arc<dyn DiskFile>>) {
        self.files.extend(files);
    }

    /// The next flush syncs the directory.
    pub(super) fn names_changed(&mut self) {
        self.are_names_unsynced = true;
    }

    /// A new segment has begun. `files` are the derived files of the one before it.
    pub(super) fn rolled(&mut self, files: impl IntoIterator<Item = Arc<dyn DiskFile>>) {
        self.files.extend(files);
        (self.are_names_unsynced, self.size_at_flush) = (true, 0);
    }

    /// A truncation begins.
    pub(super) fn next_generation(&mut self) {
        self.generation += 1;
    }

    /// Recovery has reopened and synced the log after a truncation.
    pub(super) fn reload(&mut self, active: &ActiveSegment) {
        self.size_at_flush = active.size;
        self.files.clear();
    }

    /// Begins a flush of everything that was written. With `may_journal`, a small one gets a journal entry.
    pub(super) fn begin(&mut self, active: &ActiveSegment, may_journal: bool) -> FlushWork {
        let entry = if may_journal { self.journal_entry(active).filter(|_| !self.has_metadata()) } else { None };
        let start = self.size_at_flush.min(active.size);
        (self.size_at_flush, self.is_in_flight) = (active.size, true);
        let mut files = SmallVec::from_vec(std::mem::take(&mut self.files));
        // It is open if it was written to: files of the active segment are never closed.
        files.extend(active.segment.pinned_log().ok());
        let names = std::mem::take(&mut self.are_names_unsynced).then(|| Arc::clone(&active.segment.partition_dir));
        let end = SegmentEnd { next_offset: active.next_offset, size: active.size };
        FlushWork { files, entry, names, segment: Arc::clone(&active.segment), start, end }
    }

    /// The bytes of the active segment that no flush has begun with or been extended to.
    pub(super) fn unclaimed_bytes(&self, active: &ActiveSegment) -> u32 {
        active.size.saturating_sub(self.size_at_flush)
    }

    /// The flush that has ended was extended to this size of the active segment.
    pub(super) fn extended(&mut self, size: u32) {
        self.size_at_flush = self.size_at_flush.max(size);
    }

    pub(super) fn finish(&mut self) {
        self.is_in_flight = false;
    }

    /// Lets an inline flush overtake the one in flight, and repeat its sync of the directory. Returns whether there is one; it goes
    /// to [`FlushState::resume`] afterwards.
    pub(super) fn suspend(&mut self) -> bool {
        self.are_names_unsynced |= self.is_in_flight;
        std::mem::take(&mut self.is_in_flight)
    }

    pub(super) fn resume(&mut self, was_in_flight: bool) {
        self.is_in_flight = was_in_flight;
    }

    /// Leaves the journal if the marker was removed from outside. The next small flush creates a new one.
    pub(super) fn check_journal_marker(&mut self, partition_dir: &PartitionDir) -> io::Result<()> {
        match self.journaled() {
            Some(segment) if !segment.has_marker(partition_dir)? => self.leave_journal(partition_dir).map(drop),
            _ => Ok(()),
        }
    }

    /// Syncs the active segment and cancels its journal entries, before it is sealed, truncated or closed.
    /// Returns whether it synced all that was appended.
    pub(super) fn leave_journal(&mut self, partition_dir: &PartitionDir) -> io::Result<bool> {
        let is_synced =
            self.journaled().map_or(Ok(false), |segment| segment.remove_marker(&self.journal, partition_dir))?;
        self.journaled = None;
        Ok(is_synced)
    }

    /// The log is being dropped, and the journal may be keeping its file open.
    pub(super) fn close(&self) {
        if self.is_journaled() && self.size_at_flush > 0 {
            self.journal.want_checkpoint();
        }
    }

    /// The first small flush of a segment that has no marker creates one instead.
    fn journal_entry(&mut self, active: &ActiveSegment) -> Option<PendingEntry> {
        let range = self.size_at_flush.min(active.size)..active.size;
        if range.is_empty() || range.end - range.start > ENTRY_BYTES_MAX || !self.journal.exists() {
            return None;
        }
        if let Some(segment) = self.journaled() {
            return segment.entry(range);
        }
        let (segment, log) = (&active.segment, active.segment.pinned_log().ok()?);
        let marker = Marker::create(&self.journal, &segment.partition_dir, segment.base_offset)?;
        (self.journaled, self.are_names_unsynced) = (Some(JournaledSegment::new(marker, log)), true);
        None
    }
}
