//! A partition's directory: the names of its files, and operations on them.

pub(crate) mod segment_file;
pub(crate) mod start_marker;
pub(crate) mod tail_buffer;

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use parking_lot::Mutex;
use thalweg_model::Offset;
use thalweg_world::disk::{Disk, DiskFile, OpenMode};

use self::tail_buffer::TailBuffer;

#[derive(Debug)]
pub(crate) struct PartitionDir {
    pub disk: Arc<dyn Disk>,
    pub path: PathBuf,
    /// Set for an open log.
    tail_buffer: Option<Arc<TailBuffer>>,
    /// The log has been dropped: from now on the directory may be renamed and deleted.
    closed: AtomicBool,
    /// The log goes on in another log dir, and its view has the segments there.
    moved: AtomicBool,
    /// The base offset of the active segment; -1 during recovery.
    active_base: AtomicI64,
    /// Held by [`PartitionDir::while_open`].
    closing: Mutex<()>,
    /// Counts the cleaner's swaps. A segment remembers the value at its creation.
    version: AtomicU64,
    /// Offsets whose files were replaced, with the version of the swap.
    replaced: Mutex<Vec<(Range<Offset>, u64)>>,
}

impl PartitionDir {
    pub(crate) fn new(disk: Arc<dyn Disk>, path: PathBuf) -> PartitionDir {
        let (closed, moved, closing, version, replaced) = Default::default();
        PartitionDir {
            disk,
            path,
            tail_buffer: None,
            closed,
            moved,
            active_base: AtomicI64::new(-1),
            closing,
            version,
            replaced,
        }
    }

    pub(crate) fn with_tail_buffer(self, buffer: &Arc<TailBuffer>) -> PartitionDir {
        PartitionDir { tail_buffer: Some(Arc::clone(buffer)), ..self }
    }

    /// Puts an open `.log` file behind the tail buffer. Other files are returned as they are.
    fn buffered(&self, file: Arc<dyn DiskFile>, suffix: &str) -> Arc<dyn DiskFile> {
        match &self.tail_buffer {
            Some(buffer) if suffix == LOG => buffer.wrap(file),
            _ => file,
        }
    }

    pub(crate) fn close(&self) {
        let _closing = self.closing.lock();
        self.closed.store(true, Ordering::Release);
    }

    /// To be set before the folder is renamed.
    pub(crate) fn set_moved(&self, is_moved: bool) {
        self.moved.store(is_moved, Ordering::SeqCst);
    }

    /// Lets another thread than the writer change a name, unless the directory may belong to another log by now.
    pub(crate) fn while_open<T>(&self, change: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let _closing = self.closing.lock();
        if self.is_closed() { Err(io::ErrorKind::NotFound.into()) } else { change() }
    }

    pub(crate) fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    pub(crate) fn next_version(&self) -> u64 {
        self.version.fetch_add(1, Ordering::AcqRel) + 1
    }

    /// To be called before the files of the segments in `offsets` are renamed. Forgets swaps below the log's `first_base`.
    pub(crate) fn mark_replaced(&self, offsets: Range<Offset>, version: u64, first_base: Offset) {
        let mut replaced = self.replaced.lock();
        replaced.retain(|(old, _)| old.end > first_base && (old.start < offsets.start || old.end > offsets.end));
        replaced.push((offsets, version));
    }

    /// Fails with `Interrupted` if the file names of a segment that was created at `version` no longer refer to its files.
    pub(crate) fn check_not_replaced(&self, base_offset: Offset, version: u64) -> io::Result<()> {
        if self.moved.load(Ordering::SeqCst) {
            return Err(io::Error::new(io::ErrorKind::Interrupted, "the log has moved to another directory"));
        }
        let replaced = self.replaced.lock();
        if replaced.iter().any(|(offsets, swapped)| *swapped > version && offsets.contains(&base_offset)) {
            return Err(io::Error::new(io::ErrorKind::Interrupted, "the cleaner has replaced the segment"));
        }
        Ok(())
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    pub(crate) fn set_active(&self, base_offset: Offset) {
        self.active_base.store(base_offset.0, Ordering::Release);
    }

    pub(crate) fn is_active(&self, base_offset: Offset) -> bool {
        self.active_base.load(Ordering::Acquire) == base_offset.0
    }

    pub(crate) fn file_path(&self, base_offset: Offset, suffix: &str) -> PathBuf {
        self.path.join(file_name(base_offset, suffix))
    }

    pub(crate) fn open(&self, base_offset: Offset, suffix: &str, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.open(&self.file_path(base_offset, suffix), mode)
    }

    /// Removes a file; returns whether it was there.
    pub(crate) fn remove(&self, base_offset: Offset, suffix: &str) -> io::Result<bool> {
        self.remove_named(&file_name(base_offset, suffix))
    }

    pub(crate) fn remove_named(&self, name: &str) -> io::Result<bool> {
        match self.disk.remove_file(&self.path.join(name)) {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Removes a segment's files, the `.log` last, and makes that durable: no crash leaves a hole behind it.
    pub(crate) fn remove_segment(&self, base_offset: Offset) -> io::Result<()> {
        for suffix in DERIVED {
            self.remove(base_offset, suffix)?;
        }
        self.remove(base_offset, LOG)?;
        self.sync_dir()
    }

    /// As [`PartitionDir::remove_segment`], but the `.log` stays, under a name by which it is no part of the log:
    /// removing a large file takes long. Returns its path, if it existed. The caller syncs the directory.
    pub(crate) fn retire_segment(&self, base_offset: Offset) -> io::Result<Option<PathBuf>> {
        for suffix in DERIVED {
            self.remove(base_offset, suffix)?;
        }
        let retired = self.path.join(file_name(base_offset, LOG) + DELETED);
        let found = match self.disk.rename(&self.file_path(base_offset, LOG), &retired) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            other => other.map(|()| Some(retired))?,
        };
        Ok(found)
    }

    /// Replaces a segment's `.log` by a new file that `write` fills. Readers of the old file keep its bytes. Durable on return.
    pub(crate) fn replace_log(
        &self,
        base_offset: Offset,
        write: impl FnOnce(&dyn DiskFile) -> io::Result<()>,
    ) -> io::Result<()> {
        let temporary = format!("{LOG}{}", crate::checkpoint::TEMPORARY_SUFFIX);
        self.remove(base_offset, &temporary)?;
        let file = self.open(base_offset, &temporary, OpenMode::CreateNew)?;
        if let Err(error) = write(&*file).and_then(|()| file.sync_data()) {
            // Frees the space now. If this fails too, recovery removes the file.
            let _ = self.remove(base_offset, &temporary);
            return Err(error);
        }
        self.disk.rename(&self.file_path(base_offset, &temporary), &self.file_path(base_offset, LOG))?;
        self.sync_dir()
    }

    /// Makes the names in the directory durable. A flush may outlast its log, and a deleted partition has no names to keep.
    pub(crate) fn sync_dir(&self) -> io::Result<()> {
        match self.disk.sync_dir(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && self.is_closed() => Ok(()),
            other => other,
        }
    }
}

/// `00000000000000000042.log`
pub(crate) fn file_name(base_offset: Offset, suffix: &str) -> String {
    format!("{:020}{suffix}", base_offset.0)
}

/// Reads what [`file_name`] writes; `None` for any other name.
pub(crate) fn offset_of(name: &str, suffix: &str) -> Option<Offset> {
    let digits = name.strip_suffix(suffix)?;
    if digits.len() != 20 || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    digits.parse().ok().map(Offset)
}

pub(crate) const LOG: &str = ".log";
pub(crate) const OFFSET_INDEX: &str = ".index";
pub(crate) const TIME_INDEX: &str = ".timeindex";
pub(crate) const TXN_INDEX: &str = ".txnindex";
pub(crate) const SNAPSHOT: &str = ".snapshot";
/// See [`crate::partition_dir::start_marker`].
pub(crate) const LOG_START: &str = ".start";
/// See [`crate::segment::gaps`].
pub(crate) const GAPS: &str = ".gaps";
/// See [`crate::dir_state::cleaner_checkpoint`].
pub(crate) const CLEAN_MARKER: &str = ".compacted";
/// The bytes that a salvage removed from a segment.
pub(crate) const LOST: &str = ".lost";
/// An empty file: the log was found damaged while it was open.
pub(crate) const DAMAGE_MARKER: &str = "thalweg.damaged";
/// An empty file: a salvage has lost records of this compacted log, which a backup may still have.
pub(crate) const SALVAGE_MARKER: &str = "thalweg.salvaged";
/// Ends the name of a directory that was set aside.
pub(crate) const STRAY_DIR_SUFFIX: &str = "-stray";
/// What Kafka appends to a segment's files before it deletes them.
pub(crate) const DELETED: &str = ".deleted";
/// What Kafka appends to a file that compaction is writing.
pub(crate) const CLEANED: &str = ".cleaned";
/// What Kafka appends to a finished file of compaction that is to take its place.
pub(crate) const SWAP: &str = ".swap";

/// The files that belong to one segment and can be rebuilt from its `.log`.
pub(crate) const DERIVED: [&str; 3] = [OFFSET_INDEX, TIME_INDEX, TXN_INDEX];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_have_twenty_digits() {
        assert_eq!(file_name(Offset(42), LOG), "00000000000000000042.log");
        assert_eq!(offset_of("00000000000000000042.log", LOG), Some(Offset(42)));
        for name in
            ["42.log", "0000000000000000004x.log", "00000000000000000042.log.deleted", "99999999999999999999.log"]
        {
            assert_eq!(offset_of(name, LOG), None, "{name}");
        }
    }
}
