//! The journal marker: an empty file `<base offset>.<token>.journal` beside a segment whose appends go through the journal.
//!
//! Journal entries name only the token, and replay applies them only where it finds the marker (REPLICATION J2). Removing the marker
//! therefore cancels all of a segment's entries, and needs neither free space nor the journal.

use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use thalweg_model::Offset;
use thalweg_world::disk::{DiskFile, OpenMode};

use super::{ENTRY_BYTES_MAX, found, lock};
use crate::log::PartitionLog;
use crate::partition_dir::{self, LOG, PartitionDir};

/// An active segment with a marker. Shared by its log and the journal.
#[derive(Debug)]
pub(crate) struct JournaledSegment {
    pub(super) token: u64,
    base_offset: Offset,
    /// `None` once the log has synced it and stopped using the token.
    file: Mutex<Option<Arc<dyn DiskFile>>>,
    /// The first sequence of the last journal file that has an entry of this segment.
    last_round: AtomicU64,
}

/// The bytes that a flush adds to those that are durable already.
#[derive(Debug)]
pub(crate) struct PendingEntry {
    pub segment: Arc<JournaledSegment>,
    pub range: Range<u32>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Marker {
    pub base_offset: Offset,
    pub token: u64,
}

impl JournaledSegment {
    pub(super) fn sync(&self) -> io::Result<()> {
        let file = lock(&self.file).clone();
        file.map_or(Ok(()), |file| file.sync_data())
    }

    fn marker_name(&self) -> String {
        Marker { base_offset: self.base_offset, token: self.token }.name()
    }

    pub(super) fn is_new_in(&self, round: u64) -> bool {
        self.last_round.swap(round, Ordering::Relaxed) != round
    }
}

impl Marker {
    pub fn parse(name: &str) -> Option<Marker> {
        let (base, token) = name.strip_suffix(SUFFIX)?.split_once('.')?;
        let marker =
            Marker { base_offset: partition_dir::offset_of(base, "")?, token: u64::from_str_radix(token, 16).ok()? };
        (marker.name() == name).then_some(marker)
    }

    fn name(self) -> String {
        partition_dir::file_name(self.base_offset, &format!(".{:016x}{SUFFIX}", self.token))
    }

    /// For a log that is not open. Durable on return.
    pub fn remove(self, partition_dir: &PartitionDir) -> io::Result<()> {
        if let Some(file) = found(partition_dir.open(self.base_offset, LOG, OpenMode::Read))? {
            file.sync_data()?;
        }
        partition_dir.remove_named(&self.name())?;
        partition_dir.sync_dir()
    }
}

/// Removes the markers among these files of a log that is not open, before its segments are changed.
pub(crate) fn remove_all<'a>(partition_dir: &PartitionDir, names: impl Iterator<Item = &'a String>) -> io::Result<()> {
    names.filter_map(|name| Marker::parse(name)).try_for_each(|marker| marker.remove(partition_dir))
}

impl PartitionLog {
    /// The journal entry for the next flush, if it is small. The first such flush of a segment creates the marker instead.
    pub(crate) fn journal_entry(&mut self) -> Option<PendingEntry> {
        let range = self.size_at_flush.min(self.active.size)..self.active.size;
        if range.is_empty() || range.end - range.start > ENTRY_BYTES_MAX || !self.dir.journal.exists() {
            return None;
        }
        match &self.journaled {
            Some(segment) => {
                lock(&segment.file).is_some().then(|| PendingEntry { segment: Arc::clone(segment), range })
            }
            None => {
                // Without a marker the log goes on syncing its own segment.
                self.journaled = self.create_marker().ok();
                None
            }
        }
    }

    fn create_marker(&mut self) -> io::Result<Arc<JournaledSegment>> {
        let base_offset = self.active.segment.base_offset;
        let token = self.dir.journal.next_token.fetch_add(1, Ordering::Relaxed);
        let file = Mutex::new(Some(self.active.segment.pinned_log()?));
        self.partition_dir
            .disk
            .open(&self.partition_dir.path.join(Marker { base_offset, token }.name()), OpenMode::CreateNew)?;
        self.names_unsynced = true;
        Ok(Arc::new(JournaledSegment { token, base_offset, file, last_round: AtomicU64::new(0) }))
    }

    /// Leaves the journal if the marker was removed from outside. The next small flush creates a new one.
    pub(crate) fn check_journal_marker(&mut self) -> io::Result<()> {
        let Some(segment) = &self.journaled else { return Ok(()) };
        match found(self.partition_dir.disk.open(&self.partition_dir.path.join(segment.marker_name()), OpenMode::Read))?
        {
            Some(_) => Ok(()),
            None => self.leave_journal(),
        }
    }

    /// Syncs the active segment and cancels its journal entries, before it is sealed, truncated or closed.
    pub(crate) fn leave_journal(&mut self) -> io::Result<()> {
        let Some(segment) = &self.journaled else { return Ok(()) };
        // Closing the journal has synced the segment, and nothing will be replayed.
        let has_journal = self.dir.journal.exists();
        if has_journal {
            segment.sync()?;
        }
        *lock(&segment.file) = None;
        self.partition_dir.remove_named(&segment.marker_name())?;
        if has_journal {
            self.partition_dir.sync_dir()?;
        }
        self.journaled = None;
        Ok(())
    }
}

const SUFFIX: &str = ".journal";
