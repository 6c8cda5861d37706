//! The journal marker: an empty file `<base offset>.<token>.journal` beside a segment whose appends go through the journal.
//!
//! Journal entries name only the token, and replay applies them only where it finds the marker (REPLICATION J2). Removing the marker
//! therefore cancels all of a segment's entries, and needs neither free space nor the journal.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use thalweg_model::{Offset, mutant};
use thalweg_world::disk::{DiskFile, OpenMode};

use super::{Journal, found};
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
    /// [`JournaledSegment::leave`] has begun.
    is_leaving: AtomicBool,
    has_left: AtomicBool,
}

/// The bytes that a flush adds to those that are durable already.
#[derive(Debug)]
pub(crate) struct PendingEntry {
    pub segment: Arc<JournaledSegment>,
    pub file: Arc<dyn DiskFile>,
    pub range: Range<u32>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Marker {
    pub base_offset: Offset,
    pub token: u64,
}

impl JournaledSegment {
    /// `log`: the pinned `.log` file of the active segment, through which it is written.
    pub(crate) fn new(Marker { base_offset, token }: Marker, log: Arc<dyn DiskFile>) -> Arc<JournaledSegment> {
        let (file, (last_round, is_leaving, has_left)) = (Mutex::new(Some(log)), Default::default());
        Arc::new(JournaledSegment { token, base_offset, file, last_round, is_leaving, has_left })
    }

    /// `None` once [`JournaledSegment::remove_marker`] or [`JournaledSegment::leave`] has begun.
    pub(crate) fn entry(self: &Arc<Self>, range: Range<u32>) -> Option<PendingEntry> {
        let file = self.file.lock().clone().filter(|_| !self.is_leaving.load(Ordering::SeqCst))?;
        Some(PendingEntry { segment: Arc::clone(self), file, range })
    }

    /// `false` if the marker was removed from outside.
    pub(crate) fn has_marker(&self, partition_dir: &PartitionDir) -> io::Result<bool> {
        Ok(found(partition_dir.disk.open(&partition_dir.path.join(self.marker_name()), OpenMode::Read))?.is_some())
    }

    /// Syncs the segment and cancels its entries. Durable on return. Returns whether this call synced the segment: the sync of an
    /// earlier call covers every entry, but not what was appended since.
    pub(crate) fn remove_marker(&self, journal: &Journal, partition_dir: &PartitionDir) -> io::Result<bool> {
        // Closing the journal has synced the segment, and nothing will be replayed.
        let has_journal = journal.exists();
        let file = self.file.lock().clone().filter(|_| has_journal);
        if let Some(file) = &file {
            file.sync_data()?;
        }
        *self.file.lock() = None;
        if !mutant!("journal-marker-removal") {
            partition_dir.remove_named(&self.marker_name())?;
        }
        if has_journal {
            partition_dir.sync_dir()?;
        }
        Ok(file.is_some())
    }

    /// As [`JournaledSegment::remove_marker`], on another thread than the writer. The sync covers the bytes of every entry, because no
    /// entry is made from here on.
    pub(crate) fn leave(&self, journal: &Journal, partition_dir: &PartitionDir) -> io::Result<()> {
        self.is_leaving.store(true, Ordering::SeqCst);
        self.remove_marker(journal, partition_dir)?;
        self.has_left.store(true, Ordering::SeqCst);
        Ok(())
    }

    pub(crate) fn has_left(&self) -> bool {
        self.has_left.load(Ordering::SeqCst)
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        let file = self.file.lock().clone();
        file.map_or(Ok(()), |file| file.sync_data())
    }

    /// Starts the write-out that [`JournaledSegment::sync`] waits for.
    pub(super) fn write_out(&self) {
        let file = self.file.lock().clone();
        if let Some(file) = file {
            file.write_out(0, u64::from(u32::MAX));
        }
    }

    fn marker_name(&self) -> String {
        Marker { base_offset: self.base_offset, token: self.token }.name()
    }

    pub(super) fn is_new_in(&self, round: u64) -> bool {
        self.last_round.swap(round, Ordering::Relaxed) != round
    }
}

impl Marker {
    /// Durable with the next sync of the directory. `None` without a journal, or if the file cannot be created: the log then syncs its
    /// own segment.
    pub(crate) fn create(journal: &Journal, partition_dir: &PartitionDir, base_offset: Offset) -> Option<Marker> {
        let token = journal.exists().then(|| journal.next_token.fetch_add(1, Ordering::Relaxed))?;
        let marker = Marker { base_offset, token };
        partition_dir.disk.open(&partition_dir.path.join(marker.name()), OpenMode::CreateNew).ok().map(|_| marker)
    }

    pub(super) fn parse(name: &str) -> Option<Marker> {
        let (base, token) = name.strip_suffix(SUFFIX)?.split_once('.')?;
        let marker =
            Marker { base_offset: partition_dir::offset_of(base, "")?, token: u64::from_str_radix(token, 16).ok()? };
        (marker.name() == name).then_some(marker)
    }

    fn name(self) -> String {
        partition_dir::file_name(self.base_offset, &format!(".{:016x}{SUFFIX}", self.token))
    }

    /// For a log that is not open. Durable on return.
    pub(super) fn remove(self, partition_dir: &PartitionDir) -> io::Result<()> {
        if let Some(file) = found(partition_dir.open(self.base_offset, LOG, OpenMode::Read))? {
            file.sync_data()?;
        }
        if !mutant!("journal-marker-removal") {
            partition_dir.remove_named(&self.name())?;
        }
        partition_dir.sync_dir()
    }
}

/// Removes the markers among these files of a log that is not open, before its segments are changed.
pub(crate) fn remove_all<'a>(partition_dir: &PartitionDir, names: impl Iterator<Item = &'a String>) -> io::Result<()> {
    names.filter_map(|name| Marker::parse(name)).try_for_each(|marker| marker.remove(partition_dir))
}

pub(crate) const SUFFIX: &str = ".journal";
