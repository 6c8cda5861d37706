//! Segment files whose descriptors are closed and reopened on demand, so that a log may have any number of segments.
//!
//! Files of an active segment stay open. Those of sealed segments are in one queue for the whole process, as the descriptor
//! limit is the process's; the oldest are closed when the queue outgrows its share of the budget.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::sync::{Arc, OnceLock, Weak};

use arc_swap::ArcSwapOption;
use parking_lot::{Mutex, MutexGuard};
use thalweg_model::{Offset, Timestamp};
use thalweg_world::Shortage;
use thalweg_world::descriptors::{Budget, Purpose};
use thalweg_world::disk::{DiskFile, OpenMode};

use crate::partition_dir::PartitionDir;

/// A segment's file, opened at its first use.
#[derive(Debug)]
pub(crate) struct SegmentFile {
    /// See [`PartitionDir::check_not_replaced`].
    version: u64,
    file: OnceLock<(Arc<Evictable>, Arc<dyn DiskFile>)>,
}

#[derive(Debug)]
struct Evictable {
    this: Weak<Evictable>,
    partition_dir: Arc<PartitionDir>,
    base_offset: Offset,
    suffix: &'static str,
    version: u64,
    open: ArcSwapOption<Arc<dyn DiskFile>>,
}

impl SegmentFile {
    pub(crate) fn unopened(partition_dir: &PartitionDir) -> SegmentFile {
        SegmentFile { version: partition_dir.version(), file: OnceLock::new() }
    }

    /// Takes an open file that does not have its final name yet. It stays open until [`SegmentFile::release`].
    pub(crate) fn adopt(
        &self,
        partition_dir: &Arc<PartitionDir>,
        base_offset: Offset,
        suffix: &'static str,
        open: Arc<dyn DiskFile>,
    ) {
        let file = self.evictable(partition_dir, base_offset, suffix);
        file.open.store(Some(Arc::new(open)));
        self.file.get_or_init(|| (Arc::clone(&file), file));
    }

    /// A handle that reopens the file if it was closed meanwhile. It has no [`DiskFile::fd`].
    pub(crate) fn handle(
        &self,
        partition_dir: &Arc<PartitionDir>,
        base_offset: Offset,
        suffix: &'static str,
        mode: OpenMode,
    ) -> io::Result<&Arc<dyn DiskFile>> {
        if let Some((_, handle)) = self.file.get() {
            return Ok(handle);
        }
        let file = self.evictable(partition_dir, base_offset, suffix);
        file.open(mode)?;
        Ok(&self.file.get_or_init(|| (Arc::clone(&file), file)).1)
    }

    /// The file itself, which stays open as long as it is held. [`SegmentFile::handle`] must have succeeded before.
    pub(crate) fn pinned(&self) -> io::Result<Arc<dyn DiskFile>> {
        self.file.get().ok_or(io::ErrorKind::NotFound)?.0.with(|file| Ok(Arc::clone(file)))
    }

    /// The file itself, if it is open now.
    pub(crate) fn opened(&self) -> Option<Arc<dyn DiskFile>> {
        self.file.get()?.0.open.load().as_deref().cloned()
    }

    /// Lets the file be closed, after its segment was sealed.
    pub(crate) fn release(&self) {
        if let (Some((evictable, _)), Some(file)) = (self.file.get(), self.opened()) {
            evictable.enqueue(&*file);
        }
    }

    fn evictable(
        &self,
        partition_dir: &Arc<PartitionDir>,
        base_offset: Offset,
        suffix: &'static str,
    ) -> Arc<Evictable> {
        let (partition_dir, version, open) = (Arc::clone(partition_dir), self.version, ArcSwapOption::empty());
        Arc::new_cyclic(|this| Evictable { this: Weak::clone(this), partition_dir, base_offset, suffix, version, open })
    }
}

impl Evictable {
    fn with<T>(&self, operation: impl FnOnce(&Arc<dyn DiskFile>) -> io::Result<T>) -> io::Result<T> {
        if let Some(file) = self.open.load().as_deref() {
            return operation(file);
        }
        if self.partition_dir.is_closed() {
            self.partition_dir.check_not_replaced(self.base_offset, self.version)?;
            // The path may belong to another log by now.
            return Err(io::ErrorKind::NotFound.into());
        }
        operation(&self.open(OpenMode::Write)?)
    }

    fn open(&self, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let open = || self.partition_dir.open(self.base_offset, self.suffix, mode);
        let file = match open() {
            Err(error) if Shortage::of(&error) == Some(Shortage::Descriptors) => {
                evict(0);
                open()
            }
            other => other,
        };
        // After the open, because a swap is noted before its renames. Also if it failed: a missing index would pass for empty.
        self.partition_dir.check_not_replaced(self.base_offset, self.version)?;
        let file = self.partition_dir.buffered(file?, self.suffix);
        self.open.store(Some(Arc::new(Arc::clone(&file))));
        self.enqueue(&*file);
        Ok(file)
    }

    fn enqueue(&self, file: &dyn DiskFile) {
        let Some(fd) = file.fd().filter(|_| !self.partition_dir.is_active(self.base_offset)) else { return };
        let budget = Budget::current();
        let mut kept_count = budget.share(Purpose::SealedSegment).min(OPEN_COUNT_MAX);
        if !budget.admits(Purpose::SealedSegment, fd) {
            kept_count /= SCARCITY_DIVISOR;
        }
        queue().push_back(Weak::clone(&self.this));
        evict(kept_count as usize);
    }
}

/// Closes the oldest files of sealed segments. An operation or a slice that uses one keeps it open until it ends.
fn evict(kept_count: usize) {
    let mut queue = queue();
    let excess = queue.len().saturating_sub(kept_count);
    let oldest: Vec<_> = queue.drain(..excess).collect();
    drop(queue);
    for file in oldest.iter().filter_map(Weak::upgrade).filter(|file| !file.partition_dir.is_active(file.base_offset)) {
        file.open.store(None);
    }
}

fn queue() -> MutexGuard<'static, VecDeque<Weak<Evictable>>> {
    static QUEUE: Mutex<VecDeque<Weak<Evictable>>> = Mutex::new(VecDeque::new());
    QUEUE.lock()
}

impl DiskFile for Evictable {
    fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.with(|file| file.write_at(bytes, position))
    }

    fn write_vectored_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<()> {
        self.with(|file| file.write_vectored_at(parts, position))
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.with(|file| file.read_at(buffer, position))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.with(|file| file.sync_data())
    }

    fn write_out(&self, position: u64, len: u64) {
        if let Some(file) = self.open.load().as_deref() {
            file.write_out(position, len);
        }
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.with(|file| file.set_len(len))
    }

    fn len(&self) -> io::Result<u64> {
        self.with(|file| file.len())
    }

    fn modified(&self) -> io::Result<Option<Timestamp>> {
        self.with(|file| file.modified())
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }
}

const OPEN_COUNT_MAX: u64 = 16_384;
/// Sealed segments keep this fraction of their share while more than half of all descriptors are in use.
const SCARCITY_DIVISOR: u64 = 16;
