//! Copies the files of an open log into another log dir, in rounds, while its writer goes on (REPLICATION M1).
//!
//! A round copies what the writer can only extend: the `.log` files, and the other files of sealed segments. The writer reports
//! each truncation and each swap of the cleaner, and the next round copies those segments again.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use thalweg_model::{Offset, mutant};
use thalweg_world::Shortage;
use thalweg_world::disk::{DiskFile, OpenMode};

use super::PartitionLog;
use crate::checkpoint::TEMPORARY_SUFFIX;
use crate::dir_state::DirState;
use crate::error::{LogError, OpenError};
use crate::journal::marker::SUFFIX as JOURNAL_MARKER;
use crate::partition_dir::{self, CLEANED, DELETED, LOG, PartitionDir};

/// A partial copy of a log. It is no part of the log, and is worth nothing after a restart.
#[derive(Debug)]
pub struct LogCopy {
    source: Arc<PartitionDir>,
    pub(super) target: Arc<DirState>,
    pub(super) path: PathBuf,
    /// The lowest offset whose files were rewritten since the round began. The log holds it weakly.
    rewritten_from: Arc<AtomicI64>,
    /// The base offset of the active segment when the round began, and the lengths of its files that hold published bytes.
    /// [`Offset::MAX`] for a closed log.
    active: (Offset, Vec<(&'static str, u64)>),
    /// The valid bytes of each file of the copy.
    copied: BTreeMap<String, u64>,
    /// The files that this round has yet to extend, with their lengths. `None` until it has listed them.
    pending: Option<VecDeque<(String, u64)>>,
    unsynced: BTreeMap<String, Arc<dyn DiskFile>>,
    unsynced_bytes: u64,
}

impl PartitionLog {
    pub(crate) fn begin_copy(&mut self, target: &Arc<DirState>, path: PathBuf) -> Result<LogCopy, LogError> {
        let mut copy = LogCopy::new(Arc::clone(&self.partition_dir), target, path);
        self.rewritten_from = Arc::downgrade(&copy.rewritten_from);
        self.begin_round(&mut copy).map(|()| copy)
    }

    /// Lets `copy` go on to the log's present end.
    ///
    /// # Errors
    /// A [`LogError::shortage`], or [`LogError::LogDirOffline`]. [`OpenError::NotFound`]: it is not the latest copy of this log.
    pub fn begin_round(&mut self, copy: &mut LogCopy) -> Result<(), LogError> {
        if self.rewritten_from.as_ptr() != Arc::as_ptr(&copy.rewritten_from) {
            return Err(OpenError::NotFound { partition: self.tp.clone() }.into());
        }
        let lens = self.change(|log| {
            let active = &log.active.segment;
            let indexes = [active.offset_index.file(), active.time_index.file(), active.txn_index.file()];
            let lens = indexes.into_iter().map(|index| index.count().map(|_| index.known_len()));
            lens.chain([Ok((LOG, u64::from(active.end().size)))]).collect::<io::Result<Vec<_>>>()
        })?;

        let from = Offset(copy.rewritten_from.swap(i64::MAX, Ordering::Relaxed));
        copy.copied.retain(|name, _| offset_in(name).is_some_and(|offset| offset < from));
        (copy.active, copy.pending) = ((self.active.segment.base_offset, lens), None);
        Ok(())
    }

    /// Comes before the files of the segment that holds `offset`, or of later ones, are shortened or replaced.
    pub(super) fn note_rewrite(&self, offset: Offset) {
        if let Some(from) = self.rewritten_from.upgrade().filter(|_| !mutant!("move-recopies")) {
            let holder = self.segments.iter().rev().find(|segment| segment.base_offset <= offset);
            from.fetch_min(holder.map_or(0, |segment| segment.base_offset.0), Ordering::Relaxed);
        }
    }

    pub(super) fn is_being_copied(&self) -> bool {
        self.rewritten_from.strong_count() > 0
    }

    /// The bytes of segments that `copy` lacks.
    pub fn uncopied_bytes(&self, copy: &LogCopy) -> u64 {
        let from = Offset(copy.rewritten_from.load(Ordering::Relaxed));
        let copied =
            |base| copy.copied.get(&partition_dir::file_name(base, LOG)).filter(|_| base < from).map_or(0, |len| *len);
        self.segments.iter().map(|segment| u64::from(segment.end().size).abs_diff(copied(segment.base_offset))).sum()
    }
}

impl LogCopy {
    /// For a closed log, until a writer begins a round.
    pub(crate) fn new(source: Arc<PartitionDir>, target: &Arc<DirState>, path: PathBuf) -> LogCopy {
        LogCopy {
            source,
            target: Arc::clone(target),
            path,
            rewritten_from: Arc::new(AtomicI64::new(i64::MAX)),
            active: (Offset::MAX, Vec::new()),
            copied: BTreeMap::new(),
            pending: None,
            unsynced: BTreeMap::new(),
            unsynced_bytes: 0,
        }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Copies up to `bytes_max` of the round, and returns how many. Blocks on both disks.
    ///
    /// # Errors
    /// After a [`OpenError::shortage`] the call may be repeated. The copy never takes the target's reserve.
    pub fn step(&mut self, bytes_max: u64) -> Result<u64, OpenError> {
        self.advance(bytes_max, self.active.0 == Offset::MAX)
    }

    /// Whether the round has ended, and all that it has copied is synced.
    pub fn is_round_over(&self) -> bool {
        self.pending.as_ref().is_some_and(VecDeque::is_empty) && self.unsynced.is_empty()
    }

    /// The bytes of the copied segments.
    pub fn size_bytes(&self) -> u64 {
        self.copied.iter().filter(|(name, _)| name.ends_with(LOG)).map(|(_, len)| len).sum()
    }

    /// `is_last`: the writer waits or the log is closed, so no file changes, and the round takes them all.
    pub(super) fn advance(&mut self, bytes_max: u64, is_last: bool) -> Result<u64, OpenError> {
        if self.target.is_offline() {
            return Err(OpenError::LogDirOffline);
        }
        if self.pending.is_none() {
            self.sync()?;
            self.pending = Some(self.plan(is_last)?);
        }

        let mut bytes = 0;
        while bytes < bytes_max
            && let Some((name, len)) = self.pending.as_ref().and_then(VecDeque::front).cloned()
        {
            let is_done = match self.extend(&name, len, bytes_max - bytes) {
                Ok(count) => {
                    bytes += count;
                    self.copied.get(&name) == Some(&len)
                }
                // The log has deleted or shortened the file since the listing.
                Err(OpenError::Io { source, .. })
                    if !is_last && matches!(source.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof) =>
                {
                    self.copied.remove(&name);
                    true
                }
                Err(error) => return Err(error),
            };
            if is_done {
                self.pending.as_mut().and_then(VecDeque::pop_front);
            }
            if self.unsynced_bytes >= UNSYNCED_BYTES_MAX || self.unsynced.len() >= UNSYNCED_FILES_MAX {
                self.sync()?;
            }
        }
        if self.pending.as_ref().is_some_and(VecDeque::is_empty) {
            self.sync()?;
        }
        Ok(bytes)
    }

    /// Removes what is invalid from the copy, and returns the files that it lacks in whole or in part.
    fn plan(&mut self, is_last: bool) -> Result<VecDeque<(String, u64)>, OpenError> {
        let (disk, (active_base, active_lens)) = (&self.source.disk, &self.active);
        let mut wanted = BTreeMap::new();
        for entry in disk.list(&self.source.path).map_err(|source| self.unreadable("", source))? {
            let offset = offset_in(&entry.name);
            let is_sealed = offset.is_some_and(|offset| offset < *active_base);
            let is_stable = is_sealed || entry.name == partition_dir::file_name(*active_base, LOG);
            let is_needed = !entry.is_dir && !UNNEEDED.iter().any(|suffix| entry.name.ends_with(suffix));
            if is_needed && (is_stable || is_last) {
                // A write that a shortage refused may have left more.
                let published = active_lens.iter().find(|(suffix, _)| !is_sealed && entry.name.ends_with(suffix));
                let len = published.map_or(entry.len, |(_, len)| entry.len.min(*len));
                wanted.insert(entry.name, len);
            }
        }

        self.copied.retain(|name, len| wanted.get(name).is_some_and(|wanted| wanted >= len));
        self.on_target(|| {
            let found = self.target.disk.list(&self.path)?.into_iter();
            let mut invalid = found.filter(|entry| !self.copied.contains_key(&entry.name));
            invalid.try_for_each(|entry| self.target.disk.remove_file(&self.path.join(entry.name)))
        })?;
        Ok(wanted.into_iter().filter(|(name, len)| self.copied.get(name) != Some(len)).collect())
    }

    /// Copies the next piece of a file that is to have `len` bytes. Returns the size of the piece.
    fn extend(&mut self, name: &str, len: u64, bytes_max: u64) -> Result<u64, OpenError> {
        let position = self.copied.get(name).copied().unwrap_or(0);
        let count = (len - position).min(bytes_max).min(PIECE_BYTES_MAX);
        if self.target.space.room_in(self.on_target(|| self.target.disk.free_bytes(&self.target.path))?) < count {
            return Err(OpenError::Io { path: self.path.clone(), source: Shortage::Space.into() });
        }

        let mut piece = vec![0; count as usize];
        let read = self.source.disk.open(&self.source.path.join(name), OpenMode::Read).and_then(|file| {
            file.read_exact_at(&mut piece, position)?;
            file.modified()
        });
        let modified = read.map_err(|source| self.unreadable(name, source))?;
        let file = self.on_target(|| {
            let file = self.target.disk.open(&self.path.join(name), OpenMode::CreateOrWrite)?;
            file.write_at(&piece, position)?;
            // The cleaner dates records without a timestamp by it. A later time only keeps them longer.
            let _ = modified.map(|time| file.set_modified(time));
            Ok(file)
        })?;

        self.copied.insert(name.to_owned(), position + count);
        if count > 0 {
            // The first handle stays, because it learns of every failed writeback.
            self.unsynced.entry(name.to_owned()).or_insert(file);
        }
        self.unsynced_bytes += count;
        Ok(count)
    }

    fn sync(&mut self) -> Result<(), OpenError> {
        self.on_target(|| self.unsynced.values().try_for_each(|file| file.sync_data()))?;
        (self.unsynced, self.unsynced_bytes) = (BTreeMap::new(), 0);
        Ok(())
    }

    /// An error other than a shortage takes the target offline (G2).
    pub(super) fn on_target<T>(&self, operation: impl FnOnce() -> io::Result<T>) -> Result<T, OpenError> {
        operation().map_err(|cause| self.target.open_error("copying a log", cause))
    }

    pub(super) fn unreadable(&self, name: &str, source: io::Error) -> OpenError {
        OpenError::Io { path: self.source.path.join(name), source }
    }
}

/// The offset that a file's name begins with.
fn offset_in(name: &str) -> Option<Offset> {
    partition_dir::offset_of(name.split_once('.')?.0, "")
}

const UNNEEDED: [&str; 4] = [DELETED, CLEANED, TEMPORARY_SUFFIX, JOURNAL_MARKER];
const PIECE_BYTES_MAX: u64 = 1 << 20;
/// More would delay the syncs that producers wait for.
const UNSYNCED_BYTES_MAX: u64 = 8 << 20;
const UNSYNCED_FILES_MAX: usize = 16;
