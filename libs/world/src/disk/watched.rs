//! Times the operations of a disk, and keeps those on paths from holding up a runtime. A disk that hangs returns no error, so only
//! an observer can tell.
//!
//! Time is what the observer passes to [`Watch::advance`]. An operation therefore reads no clock, and does not age while the whole
//! process is paused.

use std::io::{self, IoSlice};
use std::ops::Deref;
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use thalweg_model::Timestamp;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::block_in_place;

use super::{DirEntry, Disk, DiskFile, DiskLock, OpenMode};

use crate::fs::PinnedDir;

/// Records each operation in the [`Watch`] of the directory that it concerns.
#[derive(Debug)]
pub struct WatchedDisk {
    disk: Arc<dyn Disk>,
    watches: Vec<Arc<Watch>>,
}

/// The operations under way below one directory.
#[derive(Debug)]
pub struct Watch {
    root: PathBuf,
    now_ms: AtomicU64,
    shards: [Shard; SHARD_COUNT],
    written_bytes: AtomicU64,
    sync_count: AtomicU64,
}

/// Each thread uses one shard, so that reads and writes on many cores share no lock.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Shard(Mutex<Vec<Started>>);

/// When an operation began, and its name.
type Started = (u64, &'static str);

impl WatchedDisk {
    pub fn new(disk: Arc<dyn Disk>, roots: &[PathBuf]) -> WatchedDisk {
        let watch = |root: &PathBuf| {
            let (now_ms, shards, written_bytes, sync_count) = Default::default();
            Watch { root: root.clone(), now_ms, shards, written_bytes, sync_count }
        };
        WatchedDisk { disk, watches: roots.iter().map(watch).map(Arc::new).collect() }
    }

    pub fn watches(&self) -> &[Arc<Watch>] {
        &self.watches
    }

    fn watch(&self, path: &Path) -> Option<&Arc<Watch>> {
        let above = self.watches.iter().filter(|watch| path.starts_with(&watch.root));
        above.max_by_key(|watch| watch.root.as_os_str().len())
    }

    fn timed<T>(&self, path: &Path, operation: &'static str, run: impl FnOnce() -> T) -> T {
        let _pending = self.watch(path).map(|watch| Pending::begin(&**watch, operation));
        run()
    }
}

impl Watch {
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// The bytes that syncs have brought to the disk, in whole pages. The file system's own writes are not included.
    pub fn written_bytes(&self) -> u64 {
        self.written_bytes.load(Ordering::Relaxed)
    }

    /// The syncs of files that had something to write.
    pub fn sync_count(&self) -> u64 {
        self.sync_count.load(Ordering::Relaxed)
    }

    /// Returns the name of the oldest operation and how long it has lasted at least. The next call must come `step` later or more.
    pub fn advance(&self, step: Duration) -> Option<(&'static str, Duration)> {
        let now_ms = self.now_ms.fetch_add(u64::try_from(step.as_millis()).unwrap_or(0), Ordering::Relaxed);
        let (began_ms, operation) = self.shards.iter().filter_map(|shard| shard.lock().iter().min().copied()).min()?;
        Some((operation, Duration::from_millis(now_ms.saturating_sub(began_ms))))
    }
}

impl Shard {
    fn lock(&self) -> MutexGuard<'_, Vec<Started>> {
        self.0.lock()
    }
}

/// An operation, until this is dropped.
#[derive(Debug)]
struct Pending<W: Deref<Target = Watch>> {
    watch: W,
    shard: usize,
    started: Started,
}

impl<W: Deref<Target = Watch>> Pending<W> {
    fn begin(watch: W, operation: &'static str) -> Pending<W> {
        let (shard, started) = (SHARD.with(|shard| *shard), (watch.now_ms.load(Ordering::Relaxed), operation));
        watch.shards[shard].lock().push(started);
        Pending { watch, shard, started }
    }
}

impl<W: Deref<Target = Watch>> Drop for Pending<W> {
    fn drop(&mut self) {
        let mut all = self.watch.shards[self.shard].lock();
        if let Some(index) = all.iter().position(|started| *started == self.started) {
            all.swap_remove(index);
        }
    }
}

impl Disk for WatchedDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        yielding(|| -> io::Result<Arc<dyn DiskFile>> {
            let Some(watch) = self.watch(path) else { return self.disk.open(path, mode) };
            let _pending = Pending::begin(&**watch, "open");
            Ok(Arc::new(WatchedFile {
                file: self.disk.open(path, mode)?,
                watch: Arc::clone(watch),
                dirty_start: AtomicU64::new(u64::MAX),
                dirty_end: AtomicU64::new(0),
                unsynced_bytes: AtomicU64::new(0),
                _closing: None,
            }))
        })
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        yielding(|| self.timed(path, "mkdir", || self.disk.create_dir_all(path)))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        yielding(|| self.timed(path, "mkdir", || self.disk.create_dir(path)))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        yielding(|| self.timed(to, "rename", || self.disk.rename(from, to)))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        yielding(|| self.timed(path, "delete", || self.disk.remove_file(path)))
    }

    /// Counts as one operation, so callers first remove the files of a large directory one by one.
    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        yielding(|| self.timed(path, "delete", || self.disk.remove_dir_all(path)))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        yielding(|| self.timed(path, "sync", || self.disk.sync_dir(path)))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        yielding(|| self.timed(path, "listing", || self.disk.list(path)))
    }

    /// Does not yield, because a frozen file system answers this.
    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        self.timed(path, "statfs", || self.disk.free_bytes(path))
    }

    fn total_bytes(&self, path: &Path) -> io::Result<u64> {
        self.timed(path, "statfs", || self.disk.total_bytes(path))
    }

    fn pin(&self, path: &Path) -> io::Result<Option<PinnedDir>> {
        yielding(|| self.timed(path, "open", || self.disk.pin(path)))
    }

    fn check_pinned(&self, path: &Path) -> io::Result<()> {
        yielding(|| self.timed(path, "stat", || self.disk.check_pinned(path)))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        yielding(|| self.timed(path, "lock", || self.disk.lock(path)))
    }
}

/// Fetches open segments and indexes on network threads, and a frozen file system blocks that. The other tasks of such a thread
/// move to a new one first, so heartbeats and health reports go on. That is too costly for each read and write of an open file.
fn yielding<T>(operation: impl FnOnce() -> T) -> T {
    let can_yield = Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread);
    if can_yield { block_in_place(operation) } else { operation() }
}

#[derive(Debug)]
struct WatchedFile {
    file: Arc<dyn DiskFile>,
    watch: Arc<Watch>,
    /// The positions written since the last sync. Only a hint: a sync always covers the whole file.
    dirty_start: AtomicU64,
    dirty_end: AtomicU64,
    unsynced_bytes: AtomicU64,
    /// Must be declared after `file`, so that it is dropped later. Closing a deleted file writes to the disk.
    _closing: Option<Box<Pending<Arc<Watch>>>>,
}

impl WatchedFile {
    fn timed<T>(&self, operation: &'static str, run: impl FnOnce() -> T) -> T {
        let _pending = Pending::begin(&*self.watch, operation);
        run()
    }

    fn note_write(&self, position: u64, len: usize) {
        if position < self.dirty_start.load(Ordering::Relaxed) {
            self.dirty_start.store(position, Ordering::Relaxed);
        }
        self.dirty_end.store(position.saturating_add(len as u64), Ordering::Relaxed);
        self.unsynced_bytes.fetch_add(len as u64, Ordering::Relaxed);
    }

    /// Writes a large range out as many short operations, so that a disk that makes progress never looks stuck.
    fn write_out_in_pieces(&self) -> io::Result<()> {
        let (end, mut begun) = (self.dirty_end.load(Ordering::Relaxed), 0);
        loop {
            // Read anew, because another thread may be syncing this file too.
            let start = self.dirty_start.load(Ordering::Relaxed);
            if end.saturating_sub(start) <= 2 * PIECE_BYTES {
                self.dirty_start.store(end, Ordering::Relaxed);
                return Ok(());
            }

            begun = start.max(begun);
            while begun < end.min(start + AHEAD_BYTES) {
                self.write_out(begun, PIECE_BYTES);
                begun += PIECE_BYTES;
            }
            self.timed("sync", || self.file.finish_write_out(start, PIECE_BYTES))?;
            self.dirty_start.fetch_max(start + PIECE_BYTES, Ordering::Relaxed);
        }
    }
}

impl Drop for WatchedFile {
    fn drop(&mut self) {
        self._closing = Some(Box::new(Pending::begin(Arc::clone(&self.watch), "close")));
    }
}

impl DiskFile for WatchedFile {
    fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.note_write(position, bytes.len());
        self.timed("write", || self.file.write_at(bytes, position))
    }

    fn write_vectored_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<()> {
        self.note_write(position, parts.iter().map(|part| part.len()).sum());
        self.timed("write", || self.file.write_vectored_at(parts, position))
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.timed("read", || self.file.read_at(buffer, position))
    }

    fn is_just_written(&self, position: u64) -> bool {
        self.file.is_just_written(position)
    }

    fn sync_data(&self) -> io::Result<()> {
        let bytes = self.unsynced_bytes.swap(0, Ordering::Relaxed);
        let page_position = self.dirty_start.load(Ordering::Relaxed) % PAGE_BYTES;
        self.write_out_in_pieces()?;
        self.timed("sync", || self.file.sync_data())?;
        if bytes > 0 {
            self.watch.written_bytes.fetch_add((page_position + bytes).next_multiple_of(PAGE_BYTES), Ordering::Relaxed);
            self.watch.sync_count.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }

    fn write_out(&self, position: u64, len: u64) {
        self.timed("write", || self.file.write_out(position, len));
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.timed("truncate", || self.file.set_len(len))
    }

    fn len(&self) -> io::Result<u64> {
        self.timed("stat", || self.file.len())
    }

    fn modified(&self) -> io::Result<Option<Timestamp>> {
        self.timed("stat", || self.file.modified())
    }

    fn set_modified(&self, time: Timestamp) -> io::Result<()> {
        self.timed("write", || self.file.set_modified(time))
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        self.file.fd()
    }

    fn send_to(&self, socket: BorrowedFd<'_>, position: u64, len: usize) -> io::Result<usize> {
        self.timed("read", || self.file.send_to(socket, position, len))
    }
}

thread_local! {
    static SHARD: usize = THREAD_COUNT.fetch_add(1, Ordering::Relaxed) % SHARD_COUNT;
}

static THREAD_COUNT: AtomicUsize = AtomicUsize::new(0);
const PAGE_BYTES: u64 = 4096;
const SHARD_COUNT: usize = 32;
const PIECE_BYTES: u64 = 1 << 20;
/// Submitted beyond the piece that is waited for, to keep a fast disk busy.
const AHEAD_BYTES: u64 = 16 << 20;

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::os::fd::AsFd;
    use std::os::unix::net::UnixStream;

    use super::*;
    use crate::disk::{RealDisk, SimDisk};

    /// A blocking socket that is full holds the call, as a disk would.
    #[test]
    fn a_sendfile_is_timed() {
        let dir = tempfile::tempdir().unwrap();
        let disk = WatchedDisk::new(Arc::new(RealDisk), &[dir.path().to_owned()]);
        let file = disk.open(&dir.path().join("f"), OpenMode::CreateNew).unwrap();
        file.set_len(1 << 30).unwrap();
        let (socket, mut reader) = UnixStream::pair().unwrap();
        let sending = std::thread::spawn(move || drop(file.send_to(socket.as_fd(), 0, 1 << 30)));
        reader.read_exact(&mut [0]).unwrap();
        assert_eq!(disk.watches()[0].advance(Duration::ZERO), Some(("read", Duration::ZERO)));
        drop(reader);
        sending.join().unwrap();
    }

    #[test]
    fn the_oldest_operation_ages_in_its_own_directory_until_it_ends() {
        let disk = WatchedDisk::new(Arc::new(SimDisk::new()), &["/a/b".into(), "/a".into()]);
        let step = Duration::from_secs(1);
        let advance = || Vec::from_iter(disk.watches().iter().map(|watch| watch.advance(step)));
        disk.timed(Path::new("/a/b/f"), "write", || {
            assert_eq!(advance(), [Some(("write", Duration::ZERO)), None]);
            assert_eq!(disk.timed(Path::new("/a/b/g"), "read", advance), [Some(("write", step)), None]);
            assert_eq!(advance(), [Some(("write", step * 2)), None]);
        });
        assert_eq!(advance(), [None, None]);
    }
}
