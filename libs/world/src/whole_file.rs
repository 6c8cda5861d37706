//! Atomic and durable replacement of small files.
//!
//! The storage crate has its own routine, which also runs on a simulated disk.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use crate::fs::resolved;

/// The permissions of a new file, before the umask applies.
#[derive(Clone, Copy, Debug)]
pub enum Access {
    Owner = 0o600,
    Everyone = 0o666,
}

/// Creates or replaces `path`, and syncs the file and its directory.
///
/// Readers see one whole version, even after a crash or with concurrent writers. The new file inherits neither the owner
/// nor the mode of the old one. A symbolic link at `path` is replaced, not followed.
///
/// # Errors
/// Any I/O error. The old file remains, unless only the sync of the directory failed.
pub fn replace(path: &Path, bytes: &[u8], access: Access) -> io::Result<()> {
    path.file_name().ok_or(ErrorKind::IsADirectory)?;
    resolved(path, |path| replace_resolved(path, bytes, access))
}

fn replace_resolved(path: &Path, bytes: &[u8], access: Access) -> io::Result<()> {
    let dir = path.with_file_name(".");
    let _ = remove_resolved_leftovers(&dir);

    let temporary = dir.join(format!("{TEMPORARY_PREFIX}{:016x}", rand::random::<u64>()));
    let mut file = File::options().write(true).create_new(true).mode(access as u32).open(&temporary)?;
    // The lock protects the file from `remove_leftovers`, which removes nothing on a file system without locks.
    let _ = file.try_lock();
    let written = file.write_all(bytes).and_then(|()| file.sync_all()).and_then(|()| fs::rename(&temporary, path));
    drop(file);
    written.inspect_err(|_| drop(fs::remove_file(&temporary)))?;

    File::open(dir).and_then(|dir| dir.sync_all()).or_else(|cause| match cause.kind() {
        // A write-only directory cannot be synced, nor can a directory on some network file systems.
        ErrorKind::PermissionDenied | ErrorKind::InvalidInput | ErrorKind::Unsupported => Ok(()),
        _ => Err(cause),
    })
}

/// Tries to remove the temporary files of killed writers, since they may hold secrets.
pub fn remove_leftovers(dir: &Path) {
    let _ = resolved(dir, remove_resolved_leftovers);
}

fn remove_resolved_leftovers(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)?.flatten() {
        // An empty file may belong to a writer that is about to lock it.
        if entry.file_name().to_string_lossy().starts_with(TEMPORARY_PREFIX)
            && entry.metadata().is_ok_and(|found| found.is_file() && found.len() > 0)
            && File::open(entry.path()).is_ok_and(|file| file.try_lock_shared().is_ok())
        {
            let _ = fs::remove_file(entry.path());
        }
    }
    Ok(())
}

const TEMPORARY_PREFIX: &str = ".thalweg-next-";

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt, symlink};

    use super::*;

    #[test]
    fn a_secret_replaces_a_link_and_is_private() {
        let dir = tempfile::tempdir().unwrap();
        let (path, target) = (dir.path().join("n".repeat(255)), dir.path().join("target"));
        fs::write(&target, "old").unwrap();
        symlink(&target, &path).unwrap();

        replace(&path, b"new", Access::Owner).unwrap();

        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(fs::read(&target).unwrap(), b"old");
        assert_eq!(path.symlink_metadata().unwrap().mode() & 0o777, 0o600);
    }

    #[test]
    fn failed_and_killed_writers_leave_no_file() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(format!("{TEMPORARY_PREFIX}0")), "secret").unwrap();
        fs::create_dir(dir.path().join("taken")).unwrap();

        replace(&dir.path().join("taken"), b"new", Access::Owner).unwrap_err();

        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn concurrent_writers_all_succeed_with_whole_files() {
        let dir = tempfile::tempdir().unwrap();
        let path = &dir.path().join("file");
        std::thread::scope(|scope| {
            for byte in 0..4 {
                scope.spawn(move || {
                    for _ in 0..10 {
                        replace(path, &[byte; 100], Access::Everyone).unwrap();
                        let read = fs::read(path).unwrap();
                        assert_eq!(read, [read[0]; 100]);
                    }
                });
            }
        });
    }
}
