//! Files and directories, real and simulated.
//!
//! The shape is what a log needs and no more: positioned writes, explicit syncs of data and of
//! directories, and a file descriptor for sendfile. Nothing is durable before it is synced: neither
//! bytes ([`DiskFile::sync_data`]) nor names ([`Disk::sync_dir`]).
//!
//! Callers retry what fails with a [`crate::Shortage`], so a sync that was attempted must never fail with one.

use std::fmt;
use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::Arc;

use thalweg_model::Timestamp;

use crate::fs::PinnedDir;

pub mod blocks;
mod real;
mod recent_writes;
mod sim;
mod waiting;
mod watched;

pub use real::{RealDisk, create_dir_durable, preallocate};
pub use sim::{Fault, Operation, PendingOp, SimDisk, Survival};
pub use waiting::{may_wait, without_waiting};
pub use watched::{Watch, WatchedDisk};

/// A file system.
pub trait Disk: fmt::Debug + Send + Sync {
    /// # Errors
    /// `NotFound`, `AlreadyExists` (for [`OpenMode::CreateNew`]), and whatever the file system says.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>>;

    /// Creates a directory and its missing parents; fine if it exists. Durable once the parents are synced.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;

    /// As [`Disk::create_dir_all`], but creates no parent.
    ///
    /// # Errors
    /// `NotFound` if the parent is missing, and whatever the file system says.
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        path.parent().map(|parent| self.list(parent)).transpose()?;
        self.create_dir_all(path)
    }

    /// Replaces `to` if it exists. Atomic; durable once the directory is synced.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// The file stays readable through handles that are open.
    fn remove_file(&self, path: &Path) -> io::Result<()>;

    /// Removes a directory with all that it contains.
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;

    /// Makes the names in a directory durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;

    /// What a directory holds, in the order of names. Names that are no UTF-8 are left out.
    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>>;

    /// Bytes that an unprivileged process can still write on the file system of `path`.
    fn free_bytes(&self, path: &Path) -> io::Result<u64>;

    /// Bytes of the file system of `path`, free or not.
    fn total_bytes(&self, path: &Path) -> io::Result<u64>;

    /// Keeps all operations below `path` on the directory that is there now, until the answer is dropped. `None` on a disk without
    /// mounts.
    fn pin(&self, _path: &Path) -> io::Result<Option<PinnedDir>> {
        Ok(None)
    }

    /// As [`crate::fs::check_pinned`].
    fn check_pinned(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }

    /// Locks a file, created if missing, until the answer is dropped.
    ///
    /// # Errors
    /// `WouldBlock` if another process, or another holder in this one, has it.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>>;
}

/// An open file. All positions are absolute, so that one handle serves many threads.
pub trait DiskFile: fmt::Debug + Send + Sync {
    /// Writes all of `bytes`, or fails having written any part of them.
    fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()>;

    /// As [`DiskFile::write_at`], for the concatenation of `parts`.
    fn write_vectored_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<()>;

    /// Fills `buffer` as far as the file goes; returns how many bytes that were.
    ///
    /// # Errors
    /// `WouldBlock` within [`without_waiting`] only.
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize>;

    /// Fills all of `buffer`, for bytes that are known to be there.
    ///
    /// # Errors
    /// `UnexpectedEof` if the file was shortened, and those of [`DiskFile::read_at`].
    fn read_exact_at(&self, buffer: &mut [u8], position: u64) -> io::Result<()> {
        if self.read_at(buffer, position)? < buffer.len() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(())
    }

    /// Whether the bytes from `position` on were appended through this handle in the last second or two, and no read has missed them in
    /// the page cache. Any other bytes may have come back from the disk, even if they are cached now.
    fn is_just_written(&self, _position: u64) -> bool {
        false
    }

    /// Makes the file's bytes and length durable.
    fn sync_data(&self) -> io::Result<()>;

    /// Begins to write `len` bytes to the disk without waiting, so that a later sync has less to do: a hint.
    fn write_out(&self, _position: u64, _len: u64) {}

    /// As [`DiskFile::write_out`], and waits until the disk has taken the bytes. They are not durable yet. An error is that of a
    /// sync.
    fn finish_write_out(&self, _position: u64, _len: u64) -> io::Result<()> {
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()>;

    fn len(&self) -> io::Result<u64>;

    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// When the file was last written, by the wall clock; `None` if that is not known.
    fn modified(&self) -> io::Result<Option<Timestamp>>;

    /// Sets what [`DiskFile::modified`] returns until the next write.
    fn set_modified(&self, _time: Timestamp) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// For sendfile; `None` if the kernel does not know this file.
    fn fd(&self) -> Option<BorrowedFd<'_>>;

    /// One sendfile of at most `len` bytes. Returns how many were sent.
    ///
    /// # Errors
    /// `Unsupported` without a [`DiskFile::fd`], and those of the disk and the socket.
    fn send_to(&self, socket: BorrowedFd<'_>, mut position: u64, len: usize) -> io::Result<usize> {
        let fd = self.fd().ok_or(io::ErrorKind::Unsupported)?;
        Ok(rustix::fs::sendfile(socket, fd, Some(&mut position), len)?)
    }
}

/// Holds a lock until dropped.
pub trait DiskLock: fmt::Debug + Send + Sync {}

/// How to open a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    Read,
    /// For reading and writing; the file must exist.
    Write,
    /// For reading and writing; created if missing.
    CreateOrWrite,
    /// For reading and writing; must not exist yet.
    CreateNew,
}

/// One name in a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirEntry {
    pub name: String,
    pub is_dir: bool,
    /// Bytes; 0 for a directory.
    pub len: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: code that runs on one disk runs on the other. Method: one walk through the trait on both.
    fn walk(disk: &dyn Disk, root: &Path) {
        let dir = root.join("a/b");
        disk.create_dir_all(&dir).unwrap();
        let path = dir.join("f");
        assert_eq!(disk.open(&path, OpenMode::Read).unwrap_err().kind(), io::ErrorKind::NotFound);
        let file = disk.open(&path, OpenMode::CreateNew).unwrap();
        assert_eq!(disk.open(&path, OpenMode::CreateNew).unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        file.write_at(b"0123", 0).unwrap();
        let parts: Vec<[u8; 2]> = (0..1500u16).map(u16::to_be_bytes).collect();
        let slices: Vec<IoSlice<'_>> = parts.iter().map(|part| IoSlice::new(part)).collect();
        file.write_vectored_at(&slices, 4).unwrap();
        assert_eq!(file.len().unwrap(), 4 + 3000);
        let mut buffer = [0; 6];
        assert_eq!(file.read_at(&mut buffer, 4 + 2 * 1497).unwrap(), 6);
        assert_eq!(buffer, [5, 0xd9, 5, 0xda, 5, 0xdb]);
        assert_eq!(file.read_at(&mut buffer, 3002).unwrap(), 2);
        file.set_len(4).unwrap();
        file.sync_data().unwrap();
        disk.sync_dir(&dir).unwrap();
        disk.rename(&path, &dir.join("g")).unwrap();
        disk.create_dir_all(&dir.join("z")).unwrap();
        let entries = disk.list(&dir).unwrap();
        let f = DirEntry { name: "g".into(), is_dir: false, len: 4 };
        assert_eq!(entries, [f, DirEntry { name: "z".into(), is_dir: true, len: 0 }]);
        let free_bytes = disk.free_bytes(root).unwrap();
        assert!(free_bytes > 0 && disk.total_bytes(root).unwrap() >= free_bytes);

        let lock = disk.lock(&root.join("lock")).unwrap();
        assert_eq!(disk.lock(&root.join("lock")).unwrap_err().kind(), io::ErrorKind::WouldBlock);
        drop(lock);
        disk.lock(&root.join("lock")).unwrap();

        disk.remove_file(&dir.join("g")).unwrap();
        disk.remove_dir_all(&root.join("a")).unwrap();
        assert_eq!(disk.list(&dir).unwrap_err().kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn both_disks_behave_alike() {
        let root = tempfile::tempdir().unwrap();
        walk(&RealDisk, root.path());
        walk(&SimDisk::new(), Path::new("/"));
        walk(&WatchedDisk::new(Arc::new(SimDisk::new()), &["/a".into()]), Path::new("/"));
    }

    #[test]
    fn a_real_file_has_a_descriptor_and_a_time() {
        let root = tempfile::tempdir().unwrap();
        let file = RealDisk.open(&root.path().join("f"), OpenMode::CreateNew).unwrap();
        assert!(file.fd().is_some());
        assert!(file.modified().unwrap().unwrap().0 > 1_700_000_000_000);
        file.set_modified(Timestamp(5000)).unwrap();
        assert_eq!(file.modified().unwrap(), Some(Timestamp(5000)));
    }
}
