//! The machine's file system.

use std::fs::{File, OpenOptions};
use std::io::{self, IoSlice, IoSliceMut};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use parking_lot::{Mutex, MutexGuard};
use rustix::fs::{FallocateFlags, FlockOperation, OFlags, StatVfs};
use rustix::io::{Errno, ReadWriteFlags};
use rustix::mm;
use thalweg_model::Timestamp;

use super::recent_writes::RecentWrites;
use super::waiting::may_wait;
use super::{DirEntry, Disk, DiskFile, DiskLock, OpenMode};
use crate::fs::{self, PinnedDir};
use crate::shortage::sync_failure;

/// Plain files through the kernel's page cache.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealDisk;

impl Disk for RealDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let mut options = OpenOptions::new();
        options.read(true);
        match mode {
            OpenMode::Read => {}
            OpenMode::Write => {
                options.write(true);
            }
            OpenMode::CreateOrWrite => {
                options.write(true).create(true);
            }
            OpenMode::CreateNew => {
                options.write(true).create_new(true);
            }
        }
        let file = fs::open_with(path, &options)?;
        // With relatime, each read after an append would update the inode. Only the file's owner may set this.
        let _ = rustix::fs::fcntl_setfl(&file, OFlags::NOATIME);
        Ok(Arc::new(RealFile { file, has_sync_failed: Mutex::new(false), recent_writes: Mutex::default() }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::create_dir_all(path)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        match fs::resolved(path, |path| std::fs::create_dir(path)) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists && fs::is_dir(path) => Ok(()),
            created => created,
        }
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        fs::open(path)?.sync_all().map_err(sync_failure)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        fs::resolved(path, list)
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        let stat = statvfs(path)?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }

    fn total_bytes(&self, path: &Path) -> io::Result<u64> {
        let stat = statvfs(path)?;
        Ok(stat.f_blocks.saturating_mul(stat.f_frsize))
    }

    fn pin(&self, path: &Path) -> io::Result<Option<PinnedDir>> {
        PinnedDir::open(path).map(Some)
    }

    fn check_pinned(&self, path: &Path) -> io::Result<()> {
        fs::check_pinned(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        let file = fs::open_with(path, OpenOptions::new().read(true).write(true).create(true).truncate(false))?;
        let flock = |operation| rustix::fs::flock(&file, operation);
        match take_locks(flock, |operation| rustix::fs::fcntl_lock(&file, operation)) {
            Ok(()) => Ok(Box::new(RealLock(file))),
            Err(Errno::ACCESS) => Err(io::ErrorKind::WouldBlock.into()),
            Err(error) => Err(error.into()),
        }
    }
}

fn list(resolved: &Path) -> io::Result<Vec<DirEntry>> {
    let mut entries = Vec::new();
    for entry in std::fs::read_dir(resolved)? {
        let entry = entry?;
        let Ok(name) = entry.file_name().into_string() else { continue };
        // A file may be deleted between the listing and this look.
        let metadata = match entry.metadata() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            other => other?,
        };
        let len = if metadata.is_dir() { 0 } else { metadata.len() };
        entries.push(DirEntry { name, is_dir: metadata.is_dir(), len });
    }
    entries.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(entries)
}

fn statvfs(path: &Path) -> io::Result<StatVfs> {
    fs::resolved(path, |path| Ok(rustix::fs::statvfs(path)?))
}

/// flock keeps out a second holder in this process as well. The record lock is the one that the JVM takes, so that a Kafka broker
/// and we keep out of each other's directories.
fn take_locks(
    flock: impl Fn(FlockOperation) -> Result<(), Errno>,
    record_lock: impl Fn(FlockOperation) -> Result<(), Errno>,
) -> Result<(), Errno> {
    let (take, release) = (FlockOperation::NonBlockingLockExclusive, FlockOperation::NonBlockingUnlock);
    flock(take)?;
    match record_lock(take) {
        // On NFS and SMB, a flock is a record lock of another owner (flock(2)). If ours was the only obstacle, it does both jobs.
        Err(Errno::ACCESS | Errno::AGAIN) => {
            flock(release)?;
            record_lock(take)?;
            record_lock(release)?;
            flock(take)
        }
        other => other,
    }
}

#[derive(Debug)]
struct RealFile {
    file: File,
    /// Held during a sync. The kernel reports a failed writeback once per descriptor, and each thread that syncs must see it.
    has_sync_failed: Mutex<bool>,
    recent_writes: Mutex<RecentWrites>,
}

impl RealFile {
    /// Reads what is in memory; `WouldBlock` or 0 if nothing at `position` is.
    fn read_cached(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        match rustix::io::preadv2(&self.file, &mut [IoSliceMut::new(buffer)], position, ReadWriteFlags::NOWAIT) {
            // overlayfs and ZFS, among others.
            Err(Errno::OPNOTSUPP | Errno::NOSYS) => {
                let is_recent = self.recent_writes().is_cached(position, Instant::now());
                if !is_recent && is_resident(&self.file, position) == Some(false) {
                    return Ok(0);
                }
                self.file.read_at(buffer, position)
            }
            other => Ok(other?),
        }
    }

    fn syncing(&self, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let mut has_failed = self.has_sync_failed.lock();
        if *has_failed {
            return Err(io::Error::other("an earlier sync of this file failed"));
        }
        sync().inspect_err(|_| *has_failed = true).map_err(sync_failure)
    }

    fn recent_writes(&self) -> MutexGuard<'_, RecentWrites> {
        self.recent_writes.lock()
    }
}

impl DiskFile for RealFile {
    fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.recent_writes().note(position, Instant::now());
        self.file.write_all_at(bytes, position)
    }

    fn write_vectored_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<()> {
        self.recent_writes().note(position, Instant::now());
        let mut at = position;
        for chunk in parts.chunks(IOV_MAX) {
            write_chunk(&self.file, chunk, at)?;
            at += chunk.iter().map(|part| part.len() as u64).sum::<u64>();
        }
        Ok(())
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let read = |buffer: &mut [u8], position| match may_wait() {
            true => self.file.read_at(buffer, position),
            false => self.read_cached(buffer, position),
        };
        fill(buffer, position, read, || self.len())
            .inspect_err(|_| self.recent_writes().note_miss(position, Instant::now()))
    }

    fn is_just_written(&self, position: u64) -> bool {
        self.recent_writes().is_just_written(position, Instant::now())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.syncing(|| self.file.sync_data())
    }

    fn write_out(&self, position: u64, len: u64) {
        // An error comes again with the next sync.
        let _ = sync_file_range(&self.file, position, len, false);
    }

    fn finish_write_out(&self, position: u64, len: u64) -> io::Result<()> {
        // Some sandboxes refuse the call. Only the form that waits takes the report of a failed writeback from the next sync.
        if sync_file_range(&self.file, position, len, false).is_err() {
            return Ok(());
        }
        self.syncing(|| sync_file_range(&self.file, position, len, true))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn modified(&self) -> io::Result<Option<Timestamp>> {
        let since = self.file.metadata()?.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
        Ok(i64::try_from(since.as_millis()).ok().map(Timestamp))
    }

    fn set_modified(&self, time: Timestamp) -> io::Result<()> {
        self.file.set_modified(UNIX_EPOCH + Duration::from_millis(u64::try_from(time.0).unwrap_or(0)))
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        Some(self.file.as_fd())
    }
}

#[expect(
    unsafe_code,
    reason = "no crate we have wraps this call; it takes numbers only, and touches no memory of ours"
)]
fn sync_file_range(file: &File, position: u64, len: u64, waits: bool) -> io::Result<()> {
    let (Ok(position), Ok(len)) = (i64::try_from(position), i64::try_from(len)) else { return Ok(()) };
    let flags = if waits { libc::SYNC_FILE_RANGE_WAIT_AFTER } else { libc::SYNC_FILE_RANGE_WRITE };
    match unsafe { libc::sync_file_range(file.as_raw_fd(), position, len, flags) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// The file keeps its locks until it is closed.
#[derive(Debug)]
struct RealLock(#[expect(dead_code, reason = "held, never read")] File);

impl DiskLock for RealLock {}

/// Repeats `read` until `buffer` is full or the file ends. Only the file's length proves its end: on Linux 5.9 and 5.10, a read
/// with `RWF_NOWAIT` may return 0 before it (readv(2), BUGS).
fn fill(
    buffer: &mut [u8],
    position: u64,
    mut read: impl FnMut(&mut [u8], u64) -> io::Result<usize>,
    file_len: impl Fn() -> io::Result<u64>,
) -> io::Result<usize> {
    let (mut filled, mut retry_count) = (0, 0);
    while filled < buffer.len() {
        let at = position + filled as u64;
        match read(&mut buffer[filled..], at) {
            Ok(0) if at >= file_len()? => break,
            Ok(0) if !may_wait() => return Err(io::ErrorKind::WouldBlock.into()),
            // The file may have grown since the read.
            Ok(0) if retry_count < RETRY_COUNT_MAX => retry_count += 1,
            Ok(0) => return Err(io::Error::other("the file system returns no bytes before the end of the file")),
            Ok(count) => (filled, retry_count) = (filled + count, 0),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(filled)
}

/// Whether the page at `position` is in the page cache; `None` if the kernel cannot tell.
#[expect(unsafe_code, reason = "mincore needs a mapping; this one is private to the function and never accessed")]
fn is_resident(file: &File, position: u64) -> Option<bool> {
    let page = rustix::param::page_size();
    let start = position - position % page as u64;
    let mut state = 0;
    // SAFETY: the kernel picks the address, and mincore writes one byte for the one page.
    let result = unsafe {
        let mapping =
            mm::mmap(std::ptr::null_mut(), page, mm::ProtFlags::empty(), mm::MapFlags::PRIVATE, file, start).ok()?;
        let result = libc::mincore(mapping, page, &raw mut state);
        mm::munmap(mapping, page).ok()?;
        result
    };
    (result == 0).then_some(state & 1 == 1)
}

/// Writes up to [`IOV_MAX`] parts; the rest of a short write goes out part by part.
fn write_chunk(file: &File, parts: &[IoSlice<'_>], position: u64) -> io::Result<()> {
    let mut written = loop {
        match rustix::io::pwritev(file, parts, position) {
            Ok(count) => break count,
            Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    };
    let mut at = position + written as u64;
    for part in parts {
        if written >= part.len() {
            written -= part.len();
            continue;
        }
        file.write_all_at(&part[written..], at)?;
        at += (part.len() - written) as u64;
        written = 0;
    }
    Ok(())
}

/// What Linux takes in one call.
const IOV_MAX: usize = 1024;
const RETRY_COUNT_MAX: u32 = 3;

/// Makes a directory and those above it that are missing. When this returns, the names of all of them survive a loss of
/// power.
///
/// A directory that was there may be one whose maker died before its name was synced, so it is synced again.
///
/// # Errors
/// What the file system says. An existing directory above which we may not look is taken as it is.
pub fn create_dir_durable(path: &Path) -> io::Result<()> {
    let parent = match path.parent() {
        Some(parent) if parent.as_os_str().is_empty() => Path::new("."),
        Some(parent) => parent,
        None => return Ok(()),
    };
    let was_there = fs::is_dir(path);
    if !was_there {
        if !fs::is_dir(parent) {
            create_dir_durable(parent)?;
        }
        // Another process may be faster.
        fs::create_dir_all(path)?;
    }
    match fs::sync_dir(parent) {
        Err(error) if was_there && error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        other => other,
    }
}

/// Makes an empty file that occupies `bytes` on the disk, so that removing it frees them.
///
/// # Errors
/// There is no space, or the file system has no `fallocate`.
pub fn preallocate(path: &Path, bytes: u64) -> io::Result<()> {
    let file = fs::open_with(path, OpenOptions::new().write(true).create(true).truncate(false))?;
    Ok(rustix::fs::fallocate(&file, FallocateFlags::KEEP_SIZE, 0, bytes)?)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::disk::without_waiting;

    /// Method: the reads of a file of 6 bytes return the given counts, and then 0.
    #[test]
    fn only_its_length_ends_a_file() {
        let filled = |counts: &[usize]| {
            let mut counts = counts.iter().copied();
            fill(&mut [0; 8], 0, |_, _| Ok(counts.next().unwrap_or(0)), || Ok(6)).map_err(|error| error.kind())
        };
        assert_eq!(filled(&[0, 2, 0, 4]), Ok(6));
        assert_eq!(filled(&[2]), Err(io::ErrorKind::Other));
        assert_eq!(without_waiting(|| filled(&[2, 4])), Ok(6));
        assert_eq!(without_waiting(|| filled(&[2, 0, 4])), Err(io::ErrorKind::WouldBlock));
    }

    /// Method: both kinds of lock compete for one place, as on NFS.
    #[test]
    fn only_the_lock_of_another_process_is_an_obstacle() {
        let holder = &Cell::new(None);
        let lock = |owner: &'static str| {
            move |operation: FlockOperation| {
                if holder.get().is_some_and(|other| other != owner) {
                    return Err(Errno::AGAIN);
                }
                holder.set((operation == FlockOperation::NonBlockingLockExclusive).then_some(owner));
                Ok(())
            }
        };
        assert_eq!(take_locks(lock("flock"), lock("record")), Ok(()));
        assert_eq!(holder.get(), Some("flock"));

        holder.set(Some("kafka"));
        assert_eq!(take_locks(lock("flock"), lock("record")), Err(Errno::AGAIN));
        assert_eq!(take_locks(|_| Ok(()), lock("record")), Err(Errno::AGAIN), "on a local file system");
    }

    #[test]
    fn a_failed_sync_is_not_tried_again() {
        // A character device cannot be synced.
        let file = RealDisk.open(Path::new("/dev/null"), OpenMode::Write).unwrap();
        file.sync_data().unwrap_err();
        assert_eq!(file.sync_data().unwrap_err().to_string(), "an earlier sync of this file failed");
    }

    #[test]
    fn residency_is_known_without_reading() {
        let file = tempfile::tempfile().unwrap();
        file.write_all_at(b"cached", 0).unwrap();
        file.set_len(1 << 30).unwrap();
        assert_eq!((is_resident(&file, 3), is_resident(&file, 1 << 29)), (Some(true), Some(false)));
    }
}
