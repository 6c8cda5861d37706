//! The functions of `std::fs` that a node uses. Below a [`PinnedDir`], they act on the directory that was opened.
//!
//! `tests/tidy` keeps the code of a node from using those of `std`, which follow a path to whatever it names now.

mod pinned;

use std::ffi::OsString;
use std::fs::{self, File, Metadata, OpenOptions, Permissions};
use std::io;
use std::path::Path;

pub use pinned::{PinnedDir, check_pinned, keep_pinned_until_exit, resolved, with_given_paths};

pub fn open(path: &Path) -> io::Result<File> {
    resolved(path, |path| File::open(path))
}

pub fn open_with(path: &Path, options: &OpenOptions) -> io::Result<File> {
    resolved(path, |path| options.open(path))
}

pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    resolved(path, |path| fs::read(path))
}

pub fn read_to_string(path: &Path) -> io::Result<String> {
    resolved(path, |path| fs::read_to_string(path))
}

/// Neither atomic nor durable; see [`crate::whole_file`].
pub fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    resolved(path, |path| fs::write(path, bytes))
}

pub fn metadata(path: &Path) -> io::Result<Metadata> {
    resolved(path, |path| fs::metadata(path))
}

pub fn symlink_metadata(path: &Path) -> io::Result<Metadata> {
    resolved(path, |path| fs::symlink_metadata(path))
}

pub fn exists(path: &Path) -> io::Result<bool> {
    resolved(path, |path| fs::exists(path))
}

pub fn is_dir(path: &Path) -> bool {
    metadata(path).is_ok_and(|found| found.is_dir())
}

pub fn set_permissions(path: &Path, permissions: Permissions) -> io::Result<()> {
    resolved(path, |path| fs::set_permissions(path, permissions))
}

/// The names in a directory, in any order.
pub fn names(path: &Path) -> io::Result<Vec<OsString>> {
    resolved(path, |path| fs::read_dir(path)?.map(|entry| Ok(entry?.file_name())).collect())
}

pub fn create_dir_all(path: &Path) -> io::Result<()> {
    resolved(path, |path| fs::create_dir_all(path))
}

/// Makes the names in a directory durable.
pub fn sync_dir(path: &Path) -> io::Result<()> {
    open(path)?.sync_all()
}

pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    resolved(from, |from| resolved(to, |to| fs::rename(from, to)))
}

pub fn remove_file(path: &Path) -> io::Result<()> {
    resolved(path, |path| fs::remove_file(path))
}

pub fn remove_dir_all(path: &Path) -> io::Result<()> {
    resolved(path, |path| fs::remove_dir_all(path))
}
