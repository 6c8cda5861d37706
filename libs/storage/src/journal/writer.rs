//! Appends frames to the journal's files. Each frame is synced before the next is written.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use thalweg_model::mutant;
use thalweg_world::disk::{DiskFile, OpenMode};

use super::compression::Compression;
use super::frame::{BLOCK_BYTES, Frame, Header};
use super::marker::{JournaledSegment, PendingEntry};
use super::schedule::Usage;
use crate::dir_state::DirState;

#[derive(Debug)]
pub(super) struct Writer {
    active: JournalFile,
    other: JournalFile,
    file_bytes_max: u64,
    next: Header,
    /// The sequence of the first frame in `active`.
    first_active: u64,
    /// The segments that have entries in `active`.
    segments: Vec<Arc<JournaledSegment>>,
    is_full: bool,
    is_other_missing: bool,
    frame: Frame,
    /// `Some` once `meta.properties` has the version of compressed frames.
    compression: Option<Compression>,
    /// What compression has saved in `active`. It counts as used, because a checkpoint and a replay must write these bytes too.
    saved_bytes: u64,
}

#[derive(Debug)]
struct JournalFile {
    file: Arc<dyn DiskFile>,
    path: PathBuf,
    /// Where the next frame goes.
    position: u64,
    len: u64,
}

impl Writer {
    /// Writes an empty frame and a block, so that a journal without a frame, or with an empty file, is known to be damaged.
    pub(super) fn create(dir: &DirState, journal_id: u64, bytes_max: u64) -> io::Result<Writer> {
        super::remove_files(&*dir.disk, &dir.path)?;
        let [active, other] = super::paths(&dir.path).map(|path| {
            dir.disk.open(&path, OpenMode::CreateNew).map(|file| JournalFile { file, path, position: 0, len: 0 })
        });
        let mut writer = Writer {
            active: active?,
            other: other?,
            file_bytes_max: bytes_max / 2 / BLOCK * BLOCK,
            next: Header { journal_id, sequence: 1, oldest_needed: 1, file_len: 0 },
            first_active: 1,
            segments: Vec::new(),
            is_full: false,
            is_other_missing: false,
            frame: Frame::default(),
            compression: None,
            saved_bytes: 0,
        };

        writer.other.file.write_at(&[0; BLOCK_BYTES], 0)?;
        writer.other.file.sync_data()?;
        writer.frame.clear();
        writer.write_frame(dir)?;
        dir.disk.sync_dir(&dir.path)?;
        Ok(writer)
    }

    pub(super) fn id(&self) -> u64 {
        self.next.journal_id
    }

    pub(super) fn can_compress(&self) -> bool {
        self.compression.is_some()
    }

    pub(super) fn allow_compression(&mut self) {
        self.compression.get_or_insert_default();
    }

    pub(super) fn usage(&self) -> Usage {
        Usage {
            bytes: self.active.position + self.saved_bytes,
            bytes_max: self.file_bytes_max,
            segment_count: self.segments.len(),
            is_full: self.is_full,
            can_shrink: self.active.len.max(self.other.len) > BLOCK,
        }
    }

    pub(super) fn into_segments(self) -> Vec<Arc<JournaledSegment>> {
        self.segments
    }

    /// Returns the bytes that compression saved.
    pub(super) fn commit(
        &mut self,
        dir: &DirState,
        entries: &mut [&mut Option<PendingEntry>],
        should_compress: bool,
    ) -> io::Result<u64> {
        let (mut included, saved_before) = (Vec::with_capacity(entries.len()), self.saved_bytes);
        self.frame.clear();
        for slot in entries {
            let Some(entry) = &**slot else { continue };
            if !self.frame.has_room(entry.range.len()) {
                self.finish_frame(dir, &mut included, should_compress)?;
            }
            if self.frame.push(entry.segment.token, &*entry.file, &entry.range)? {
                included.push(&mut **slot);
            }
        }
        self.finish_frame(dir, &mut included, should_compress)?;
        Ok(self.saved_bytes - saved_before)
    }

    fn finish_frame(
        &mut self,
        dir: &DirState,
        included: &mut Vec<&mut Option<PendingEntry>>,
        should_compress: bool,
    ) -> io::Result<()> {
        let plain_bytes = self.frame.padded_len() as u64;
        if let Some(compression) = self.compression.as_mut().filter(|_| should_compress && !included.is_empty()) {
            self.frame.compress(compression);
        }
        if !included.is_empty() && self.make_room(dir, plain_bytes)? {
            if !mutant!("journal-commit") {
                self.write_frame(dir)?;
            }
            self.saved_bytes += plain_bytes - self.frame.padded_len() as u64;
            for slot in included.iter_mut() {
                let segment = slot.take().map(|entry| entry.segment);
                self.segments.extend(segment.filter(|segment| segment.is_new_in(self.first_active)));
            }
        }
        included.clear();
        self.frame.clear();
        Ok(())
    }

    /// Whether the frame fits. The file grows ahead with zeros, because syncing an overwrite is about twice as fast as an append.
    fn make_room(&mut self, dir: &DirState, plain_bytes: u64) -> io::Result<bool> {
        // One block is kept for the frame that ends a checkpoint.
        if self.usage().bytes + plain_bytes + BLOCK > self.file_bytes_max {
            self.is_full = true;
            return Ok(false);
        }
        let end = self.active.position + self.frame.padded_len() as u64;
        if end + BLOCK <= self.active.len {
            return Ok(true);
        }

        let ahead = if plain_bytes * 4 < GROWTH_BYTES_MAX { end.min(GROWTH_BYTES_MAX) } else { BLOCK };
        let len = (end + ahead).min(self.file_bytes_max);
        self.is_full = dir.space.spare_bytes()? / SPARE_SPACE_DIVISOR < len;
        if !self.is_full {
            self.active.file.write_at(&vec![0; (len - end) as usize], end)?;
            self.active.len = len;
        }
        Ok(!self.is_full)
    }

    fn write_frame(&mut self, dir: &DirState) -> io::Result<()> {
        if dir.is_offline() {
            return Err(io::Error::other("the log dir is offline"));
        }

        let bytes = self.frame.seal(self.next);
        self.active.file.write_at(bytes, self.active.position)?;
        // Before the lock is released: no frame may follow one whose sync failed.
        self.active.file.sync_data().inspect_err(|cause| dir.fail("syncing the journal", cause))?;

        self.active.position += bytes.len() as u64;
        self.active.len = self.active.len.max(self.active.position);
        self.next.sequence += 1;
        self.next.file_len = self.active.len;
        Ok(())
    }

    /// Creates the released file again if it was removed from outside: frames in a file without a name would not be replayed.
    pub(super) fn restore_other(&mut self, dir: &DirState) -> io::Result<()> {
        let is_missing = |error: io::Error| error.kind() == io::ErrorKind::NotFound;
        self.is_other_missing |= dir.disk.open(&self.other.path, OpenMode::Read).is_err_and(is_missing);
        if self.is_other_missing {
            (self.other.file, self.other.len) = (dir.disk.open(&self.other.path, OpenMode::CreateOrWrite)?, 0);
            dir.disk.sync_dir(&dir.path)?;
            self.is_other_missing = false;
            tracing::warn!(path = %self.other.path.display(), "a journal file was removed; it has been created again");
        }
        Ok(())
    }

    /// Continues in the other file, which must have been released. Returns the segments to sync before the next release.
    pub(super) fn switch(&mut self) -> Vec<Arc<JournaledSegment>> {
        std::mem::swap(&mut self.active, &mut self.other);
        self.next.file_len = self.active.position.min(self.active.len);
        (self.active.position, self.first_active, self.is_full) = (0, self.next.sequence, false);
        // Frees the memory that a burst has left.
        self.frame = Frame::default();
        (self.compression, self.saved_bytes) = (self.compression.take().map(|_| Compression::default()), 0);
        std::mem::take(&mut self.segments)
    }

    /// Records that the other file is no longer needed. Returns it with a new length if much of it was unused.
    pub(super) fn release_other(&mut self, dir: &DirState) -> io::Result<Option<(Arc<dyn DiskFile>, u64)>> {
        self.next.oldest_needed = self.first_active;
        self.frame.clear();
        self.write_frame(dir)?;

        if self.other.len < 2 * self.other.position {
            return Ok(None);
        }
        self.other.len = self.other.position;
        Ok(Some((Arc::clone(&self.other.file), self.other.len)))
    }

    /// As [`Writer::release_other`], for a caller that cuts the file to one block.
    pub(super) fn release_whole(&mut self, dir: &DirState) -> io::Result<Arc<dyn DiskFile>> {
        self.release_other(dir)?;
        (self.other.position, self.other.len) = (BLOCK, BLOCK);
        Ok(Arc::clone(&self.other.file))
    }
}

const BLOCK: u64 = BLOCK_BYTES as u64;
const GROWTH_BYTES_MAX: u64 = 256 << 10;
/// A file grows to at most this fraction of the free space beyond the reserve.
const SPARE_SPACE_DIVISOR: u64 = 16;
