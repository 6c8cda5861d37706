//! Keeps the latest small appends of a log directory in memory, so that the journal, followers and consumers at the tail read them
//! without a system call.
//!
//! The buffer is a copy: every append still goes to its segment first. It wraps the open `.log` file, so a write or a truncation
//! through that file invalidates it, and a file that is replaced or opened again starts without buffered bytes.

use std::cell::Cell;
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use std::{fmt, iter};

use parking_lot::{Mutex, MutexGuard};
use thalweg_model::{MonoTime, Timestamp};
use thalweg_world::disk::DiskFile;

/// Takes nothing before [`TailBuffer::open`]. The oldest appends are evicted first.
#[derive(Default)]
pub(crate) struct TailBuffer {
    is_open: AtomicBool,
    /// Each file uses one of them, so that writers seldom wait for each other.
    shards: [Mutex<Shard>; SHARD_COUNT],
    next_shard: AtomicUsize,
    expired_at: Mutex<MonoTime>,
}

/// Appends are numbered from 1, and bytes from 0, for as long as the shard exists.
#[derive(Default)]
struct Shard {
    appends: VecDeque<Append>,
    bytes: VecDeque<u8>,
    evicted_count: u64,
    evicted_bytes: u64,
    /// The number of the newest append at the last expiry.
    expiry_mark: u64,
}

#[derive(Clone, Copy)]
struct Append {
    /// The number of the same file's append that ends where this one begins, or [`NONE`].
    previous: u64,
    /// In the file.
    position: u64,
    len: u64,
    /// The number of its first byte.
    first_byte: u64,
}

/// Has one writer at a time.
#[derive(Debug)]
struct BufferedFile {
    file: Arc<dyn DiskFile>,
    buffer: Arc<TailBuffer>,
    shard: usize,
    /// The number of the last buffered append, or [`NONE`].
    newest: AtomicU64,
    /// The file position after that append.
    end: AtomicU64,
}

thread_local! {
    static IS_BYPASSED: Cell<bool> = const { Cell::new(false) };
}

/// Runs `read` so that logs are read from their files, never from the in-memory copy of their latest appends. For verification.
pub fn without_tail_buffer<T>(read: impl FnOnce() -> T) -> T {
    struct Restore(bool);
    impl Drop for Restore {
        fn drop(&mut self) {
            IS_BYPASSED.set(self.0);
        }
    }
    let _restore = Restore(IS_BYPASSED.replace(true));
    read()
}

impl TailBuffer {
    pub(crate) fn open(&self) {
        self.is_open.store(true, Ordering::Relaxed);
    }

    /// Drops all appends and frees the memory.
    pub(crate) fn close(&self) {
        self.is_open.store(false, Ordering::Relaxed);
        self.shards.iter().for_each(|shard| shard.lock().evict_through(u64::MAX));
    }

    /// Drops the appends that were there at the last expiry, and frees the memory of idle shards. To be called periodically.
    pub(crate) fn expire(&self, now: MonoTime) {
        let mut expired_at = self.expired_at.lock();
        if now.since(*expired_at) < EXPIRY_PERIOD {
            return;
        }
        *expired_at = now;
        for mut shard in self.shards.iter().map(Mutex::lock) {
            let (old, newest) = (shard.expiry_mark, shard.newest());
            shard.evict_through(old);
            shard.expiry_mark = newest;
        }
    }

    /// The same file, whose small vectored writes are buffered.
    pub(crate) fn wrap(self: &Arc<Self>, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        let shard = self.next_shard.fetch_add(1, Ordering::Relaxed) % SHARD_COUNT;
        let (newest, end) = (AtomicU64::new(NONE), AtomicU64::new(0));
        Arc::new(BufferedFile { file, buffer: Arc::clone(self), shard, newest, end })
    }
}

impl fmt::Debug for TailBuffer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TailBuffer").field("is_open", &self.is_open).finish_non_exhaustive()
    }
}

impl Shard {
    fn newest(&self) -> u64 {
        self.evicted_count + self.appends.len() as u64
    }

    /// Returns the append's number. `parts` have `len` bytes.
    fn push(&mut self, previous: u64, position: u64, parts: &[IoSlice<'_>], len: usize) -> u64 {
        while self.bytes.len() + len > SHARD_BYTES || self.appends.len() == SHARD_APPENDS_MAX {
            self.evict_oldest();
        }
        // All at once, so that it never grows past the bound.
        self.bytes.reserve_exact(SHARD_BYTES - self.bytes.len());
        let first_byte = self.evicted_bytes + self.bytes.len() as u64;
        self.appends.push_back(Append { previous, position, len: len as u64, first_byte });
        parts.iter().for_each(|part| self.bytes.extend(&**part));
        self.newest()
    }

    fn evict_oldest(&mut self) {
        if let Some(oldest) = self.appends.pop_front() {
            self.bytes.drain(..oldest.len as usize);
            self.evicted_count += 1;
            self.evicted_bytes += oldest.len;
        }
    }

    fn evict_through(&mut self, number: u64) {
        while self.evicted_count < number.min(self.newest()) {
            self.evict_oldest();
        }
        if self.appends.is_empty() {
            (self.appends, self.bytes) = Default::default();
        }
    }

    /// Fills `out` from the append `newest` and those before it, if they have all of its bytes.
    fn read(&self, newest: u64, out: &mut [u8], position: u64) -> bool {
        let get = |number: u64| self.appends.get(usize::try_from(number.checked_sub(self.evicted_count + 1)?).ok()?);
        let chain = || iter::successors(get(newest), |append| get(append.previous)).take(CHAIN_MAX);
        let end = position.saturating_add(out.len() as u64);
        if get(newest).is_none_or(|last| last.position + last.len < end) {
            return false;
        }
        let Some(oldest) = chain().position(|append| append.position <= position) else { return false };
        for append in chain().take(oldest + 1).filter(|append| append.position < end) {
            let (from, to) = (append.position.max(position), (append.position + append.len).min(end));
            let at = append.first_byte - self.evicted_bytes + (from - append.position);
            self.copy(at as usize, &mut out[(from - position) as usize..(to - position) as usize]);
        }
        true
    }

    fn copy(&self, at: usize, out: &mut [u8]) {
        let (front, back) = self.bytes.as_slices();
        let (first, second) = (&front[at.min(front.len())..], &back[at.saturating_sub(front.len())..]);
        let (head, rest) = out.split_at_mut(first.len().min(out.len()));
        head.copy_from_slice(&first[..head.len()]);
        rest.copy_from_slice(&second[..rest.len()]);
    }
}

impl BufferedFile {
    fn shard(&self) -> MutexGuard<'_, Shard> {
        self.buffer.shards[self.shard].lock()
    }

    /// To be called before the bytes from `position` on change.
    fn invalidate_from(&self, position: u64) {
        if position < self.end.load(Ordering::Relaxed) {
            self.newest.store(NONE, Ordering::Release);
        }
    }

    fn remember(&self, parts: &[IoSlice<'_>], position: u64) {
        let len: usize = parts.iter().map(|part| part.len()).sum();
        if len > APPEND_BYTES_MAX {
            return;
        }
        let mut shard = self.shard();
        // Again under the lock, so that nothing is added after `close` has emptied the shard.
        if self.buffer.is_open.load(Ordering::Relaxed) {
            let is_adjacent = position == self.end.load(Ordering::Relaxed);
            let previous = if is_adjacent { self.newest.load(Ordering::Relaxed) } else { NONE };
            self.end.store(position + len as u64, Ordering::Relaxed);
            self.newest.store(shard.push(previous, position, parts, len), Ordering::Release);
        }
    }
}

impl DiskFile for BufferedFile {
    fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.invalidate_from(position);
        self.file.write_at(bytes, position)
    }

    fn write_vectored_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<()> {
        self.invalidate_from(position);
        self.file.write_vectored_at(parts, position)?;
        if self.buffer.is_open.load(Ordering::Relaxed) {
            self.remember(parts, position);
        }
        Ok(())
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let newest = self.newest.load(Ordering::Acquire);
        // Reads far from the tail take no lock.
        let is_near =
            || self.end.load(Ordering::Relaxed).wrapping_sub(position) <= (CHAIN_MAX * APPEND_BYTES_MAX) as u64;
        if newest != NONE && is_near() && !IS_BYPASSED.get() && self.shard().read(newest, buffer, position) {
            return Ok(buffer.len());
        }
        self.file.read_at(buffer, position)
    }

    fn is_just_written(&self, position: u64) -> bool {
        self.file.is_just_written(position)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn write_out(&self, position: u64, len: u64) {
        self.file.write_out(position, len);
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.invalidate_from(len);
        self.file.set_len(len)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn modified(&self) -> io::Result<Option<Timestamp>> {
        self.file.modified()
    }

    fn set_modified(&self, time: Timestamp) -> io::Result<()> {
        self.file.set_modified(time)
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        self.file.fd()
    }

    fn send_to(&self, socket: BorrowedFd<'_>, position: u64, len: usize) -> io::Result<usize> {
        self.file.send_to(socket, position, len)
    }
}

const NONE: u64 = 0;
const SHARD_COUNT: usize = 8;
const SHARD_BYTES: usize = 512 << 10;
const SHARD_APPENDS_MAX: usize = 4096;
/// Copying a larger append would cost about as much as the reads that it saves.
const APPEND_BYTES_MAX: usize = 8 << 10;
/// A read that reaches further back goes to the file: one system call then serves many appends.
const CHAIN_MAX: usize = 32;
const EXPIRY_PERIOD: Duration = Duration::from_millis(250);

#[cfg(test)]
mod tests {
    use std::path::Path;

    use proptest::prelude::*;
    use thalweg_world::disk::{Disk, OpenMode, SimDisk};

    use super::*;

    /// The buffer, and for each file its own handle and the buffered one.
    fn files(count: usize) -> (Arc<TailBuffer>, Vec<[Arc<dyn DiskFile>; 2]>) {
        let (disk, buffer) = (SimDisk::new(), Arc::new(TailBuffer::default()));
        buffer.open();
        disk.create_dir_all(Path::new("/d")).unwrap();
        let open = |number| disk.open(Path::new(&format!("/d/{number}")), OpenMode::CreateNew).unwrap();
        let files = (0..count).map(open).map(|file| [Arc::clone(&file), buffer.wrap(file)]).collect();
        (buffer, files)
    }

    fn append(file: &dyn DiskFile, len: usize, tag: usize) -> Vec<u8> {
        let bytes: Vec<u8> = (0..len).map(|at| ((at + tag) % 251) as u8).collect();
        let (head, rest) = bytes.split_at(len / 3);
        file.write_vectored_at(&[IoSlice::new(head), IoSlice::new(rest)], file.len().unwrap()).unwrap();
        bytes
    }

    fn read(file: &dyn DiskFile, position: u64, len: usize) -> Vec<u8> {
        let mut bytes = vec![0; len];
        let count = file.read_at(&mut bytes, position).unwrap();
        bytes.truncate(count);
        bytes
    }

    fn allocated_bytes(buffer: &TailBuffer) -> usize {
        buffer
            .shards
            .iter()
            .map(Mutex::lock)
            .map(|shard| shard.bytes.capacity() + shard.appends.capacity() * size_of::<Append>())
            .sum()
    }

    #[test]
    fn the_buffer_wraps_within_its_bound_and_is_freed_when_idle() {
        let (buffer, files) = files(1);
        let [plain, buffered] = &files[0];
        let mut last = Vec::new();
        for tag in 0..200 {
            let position = plain.len().unwrap();
            let bytes = append(&**buffered, 7001, tag);
            // Only the buffer still has these bytes.
            plain.write_at(&[0; 7001], position).unwrap();
            assert!(read(&**buffered, position - last.len() as u64, last.len() + 7001) == [&last[..], &bytes].concat());
            last = bytes;
        }
        assert!(allocated_bytes(&buffer) <= SHARD_BYTES + SHARD_APPENDS_MAX * size_of::<Append>());
        assert_eq!(read(&**buffered, 0, 100), [0; 100]);
        let position = plain.len().unwrap() - 7001;
        buffer.expire(MonoTime::ZERO.plus(EXPIRY_PERIOD));
        assert!(read(&**buffered, position, 7001) == last);
        buffer.expire(MonoTime::ZERO.plus(2 * EXPIRY_PERIOD));
        assert_eq!((allocated_bytes(&buffer), read(&**buffered, position, 100)), (0, vec![0; 100]));
        append(&**buffered, 100, 0);
        buffer.close();
        append(&**buffered, 100, 0);
        assert_eq!(allocated_bytes(&buffer), 0);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        /// The first and the last file share a shard.
        #[test]
        fn reads_equal_those_of_the_file(steps in prop::collection::vec((0..10u8, any::<bool>(), 1..9000usize, 0..20_000u64), 1..150)) {
            let (buffer, files) = files(SHARD_COUNT + 1);
            for (tag, (kind, is_last, len, back)) in steps.into_iter().enumerate() {
                let [plain, buffered] = &files[usize::from(is_last) * SHARD_COUNT];
                let earlier = plain.len().unwrap().saturating_sub(back / 4);
                match kind {
                    0 => buffered.set_len(earlier).unwrap(),
                    1 => buffered.write_at(&[255; 9], earlier).unwrap(),
                    2 => buffered.write_vectored_at(&[IoSlice::new(&[254; 9])], earlier).unwrap(),
                    3 => buffer.expire(MonoTime::ZERO.plus(EXPIRY_PERIOD * tag as u32)),
                    _ => drop(append(&**buffered, len, tag)),
                }
                for position in [earlier, plain.len().unwrap().saturating_sub(back)] {
                    for len in [1, len, back as usize] {
                        prop_assert!(read(&**buffered, position, len) == read(&**plain, position, len));
                    }
                }
            }
        }
    }
}
