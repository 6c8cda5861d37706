//! The journal of a log dir: one sync makes small appends to many logs durable (REPLICATION J1 to J5, J8).
//!
//! Records are written to their segments as usual. A flush copies the new bytes into a frame of the journal and syncs only that.
//! The journal has two files. While one takes frames, a checkpoint syncs the segments named in the other, which is then reused.
//! The directory's tail buffer is open while the journal runs, and the journal's maintenance expires it.

mod clearing;
mod compression;
mod frame;
pub(crate) mod marker;
pub(crate) mod replay;
mod schedule;
mod writer;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_model::MonoTime;
use thalweg_world::disk::Disk;

use self::marker::{JournaledSegment, PendingEntry};
use self::writer::Writer;
use crate::dir_state::DirState;
use crate::dir_state::identity;
use crate::dir_state::meta_properties::{JournalName, MetaProperties};

/// A flush of more bytes syncs its segment, because writing them twice would cost more than the sync that it saves.
/// Below this size, the ticket's holder chooses between the journal and the segment.
pub(crate) const ENTRY_BYTES_MAX: u32 = 128 << 10;

/// Segments that a checkpoint writes at a time. More would delay the syncs of the journal.
const WRITE_OUT_COUNT: usize = 8;

#[derive(Debug, Default)]
pub(crate) struct Journal {
    /// Held during each write and sync. `None` while the journal takes no frames.
    writer: Mutex<Option<Writer>>,
    /// Locked before `writer`.
    checkpoint: Mutex<Checkpoint>,
    /// A restart would replay the journal.
    exists: AtomicBool,
    next_token: AtomicU64,
    /// A log was dropped, and the journal may be keeping its file open.
    is_checkpoint_wanted: AtomicBool,
}

#[derive(Debug, Default)]
struct Checkpoint {
    /// When the last checkpoint began.
    began: Option<MonoTime>,
    is_running: bool,
    is_urgent: bool,
    unsynced: Vec<Arc<JournaledSegment>>,
    segment_count: usize,
    /// The journal is not started again after a clean shutdown has begun.
    is_closed: bool,
}

impl Journal {
    pub(crate) fn exists(&self) -> bool {
        self.exists.load(Ordering::Acquire)
    }

    pub(crate) fn want_checkpoint(&self) {
        self.is_checkpoint_wanted.store(true, Ordering::Relaxed);
    }

    /// Creates the files, then names the journal in `meta.properties`.
    pub(crate) fn start(&self, dir: &DirState, meta: &MetaProperties, id: u64, bytes_max: u64) -> io::Result<()> {
        let checkpoint = self.checkpoint.lock();
        if self.exists() || checkpoint.is_closed {
            return Ok(());
        }

        let writer = Writer::create(dir, id, bytes_max)?;
        identity::write_meta(&*dir.disk, &dir.path, meta, Some(JournalName { id, may_compress: false }))?;
        *self.writer.lock() = Some(writer);

        // The id is random, so markers from other journals match no token of this one.
        self.next_token.store(id, Ordering::Relaxed);
        self.exists.store(true, Ordering::Release);
        dir.tail_buffer.open();
        Ok(())
    }

    /// Gives `meta.properties` the version of compressed frames, before the first is written. Does nothing without a journal.
    pub(crate) fn allow_compression(&self, dir: &DirState, meta: &MetaProperties) -> io::Result<()> {
        // Keeps the journal from being closed meanwhile.
        let _checkpoint = self.checkpoint.lock();
        let id = self.writer.lock().as_ref().filter(|writer| !writer.can_compress()).map(Writer::id);
        if let Some(id) = id {
            identity::write_meta(&*dir.disk, &dir.path, meta, Some(JournalName { id, may_compress: true }))?;
            self.writer.lock().iter_mut().for_each(Writer::allow_compression);
        }
        Ok(())
    }

    /// Syncs every segment that depends on the journal, then removes it.
    pub(crate) fn close(&self, dir: &DirState, meta: &MetaProperties) -> io::Result<()> {
        let mut checkpoint = self.checkpoint.lock();
        checkpoint.is_closed = true;
        dir.tail_buffer.close();

        checkpoint.unsynced.extend(self.writer.lock().take().into_iter().flat_map(Writer::into_segments));
        sync_segments(dir, &mut checkpoint.unsynced, 0)?;

        if identity::journal_name(&*dir.disk, &dir.path)?.is_some() || self.exists() {
            identity::write_meta(&*dir.disk, &dir.path, meta, None)?;
            self.exists.store(false, Ordering::Release);
            remove_files(&*dir.disk, &dir.path)?;
        }
        Ok(())
    }

    /// Makes as many entries durable as fit in the journal, and sets those to `None`. Returns the bytes that compression saved.
    pub(crate) fn commit(
        &self,
        dir: &DirState,
        entries: &mut [&mut Option<PendingEntry>],
        should_compress: bool,
    ) -> io::Result<u64> {
        self.writer.lock().as_mut().map_or(Ok(0), |writer| writer.commit(dir, entries, should_compress))
    }

    /// Does the checkpoint work that is due; returns when to call again.
    pub(crate) fn maintain(&self, dir: &DirState, now: MonoTime) -> io::Result<Duration> {
        dir.tail_buffer.expire(now);
        let mut checkpoint = self.checkpoint.lock();
        let mut locked = self.writer.lock();
        let Some(writer) = locked.as_mut() else { return Ok(schedule::IDLE_PERIOD) };

        let mut age = now.since(*checkpoint.began.get_or_insert(now));
        if !checkpoint.is_running {
            checkpoint.is_urgent = self.is_checkpoint_wanted.swap(false, Ordering::Relaxed);
            if !checkpoint.is_urgent && !schedule::is_due(writer.usage(), age) {
                return Ok(schedule::period(writer.usage()));
            }
            writer.restore_other(dir)?;
            checkpoint.unsynced = writer.switch();
            checkpoint.segment_count = checkpoint.unsynced.len();
            (checkpoint.began, checkpoint.is_running, age) = (Some(now), true, Duration::ZERO);
        }

        let is_urgent = checkpoint.is_urgent || self.is_checkpoint_wanted.load(Ordering::Relaxed);
        let left_count = if is_urgent { 0 } else { schedule::left(writer.usage(), checkpoint.segment_count, age) };
        drop(locked);
        sync_segments(dir, &mut checkpoint.unsynced, left_count)?;

        if checkpoint.unsynced.is_empty() {
            let excess = self.writer.lock().as_mut().map(|writer| writer.release_other(dir)).transpose()?.flatten();
            checkpoint.is_running = false;
            // Outside the lock: freeing blocks can take long.
            if let Some((file, len)) = excess {
                file.set_len(len)?;
            }
        }
        Ok(schedule::STEP_PERIOD)
    }
}

fn sync_segments(dir: &DirState, segments: &mut Vec<Arc<JournaledSegment>>, left_count: usize) -> io::Result<()> {
    while segments.len() > left_count {
        let first = segments.len().saturating_sub(WRITE_OUT_COUNT).max(left_count);
        // The disk writes the others while this thread waits for the last.
        segments[first..segments.len() - 1].iter().for_each(|segment| segment.write_out());
        while segments.len() > first {
            segments[segments.len() - 1].sync()?;
            segments.pop();
        }
    }
    // The kernel reports a failed writeback once, perhaps to another thread (G2).
    if dir.is_offline() { Err(io::Error::other("the log dir is offline")) } else { Ok(()) }
}

fn paths(dir: &Path) -> [PathBuf; 2] {
    ["thalweg.journal.0", "thalweg.journal.1"].map(|name| dir.join(name))
}

fn remove_files(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    paths(dir).iter().try_for_each(|path| found(disk.remove_file(path)).map(drop))
}

/// `None` in place of `NotFound`.
fn found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}
