//! Keeps file operations on the directories that the process opened, whatever their paths name later (REPLICATION G12).
//!
//! A path below a pinned directory is resolved through the link `/proc/self/fd/N`. The kernel follows that link to the open directory
//! itself, also after a rename, a lazy unmount or a mount on top of it (symlink(7), "Magic links"). Unlike `openat`, this also serves
//! libraries that take only paths. Everything else, messages included, keeps the path that the operator gave.
//!
//! The table belongs to the process, as descriptors do, so no caller can miss a pin for lack of a handle.

use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard, Weak};

/// An open directory. Its path leads to it for as long as any clone or other pin of that path lives.
#[derive(Clone, Debug)]
pub struct PinnedDir(Arc<Pin>);

#[derive(Debug)]
struct Pin {
    path: PathBuf,
    dir: File,
    /// `None` without `/proc`. Each operation then checks the path first, which leaves a short race.
    link: Option<PathBuf>,
}

struct Table {
    /// The path is repeated here, so that a search holds only the pin that it finds.
    pins: Vec<(PathBuf, Weak<Pin>)>,
    /// `Some` after [`keep_pinned_until_exit`].
    kept: Option<Vec<Arc<Pin>>>,
}

impl PinnedDir {
    /// Opens the directory, through the pins at or above `path`.
    ///
    /// # Errors
    /// It is missing, is no directory, or cannot be read.
    pub fn open(path: &Path) -> io::Result<PinnedDir> {
        if let Some(pin) = nearest(path).filter(|pin| pin.path == path) {
            return Ok(PinnedDir(pin));
        }
        // With the dot, a FIFO fails instead of blocking.
        let dir = resolved(path, |path| File::open(path.join(".")))?;
        let (link, opened) = (PathBuf::from(format!("{LINKS}{}", dir.as_raw_fd())), dir.metadata()?);
        let has_link = fs::metadata(link.join(".")).is_ok_and(|linked| is_same(&linked, &opened));
        let pin = Arc::new(Pin { path: path.to_owned(), dir, link: has_link.then_some(link) });

        let mut table = table_mut();
        table.pins.retain(|(_, pin)| pin.strong_count() > 0);
        table.pins.push((path.to_owned(), Arc::downgrade(&pin)));
        if let Some(kept) = &mut table.kept {
            kept.push(Arc::clone(&pin));
        }
        Ok(PinnedDir(pin))
    }

    /// For a library that takes only paths. Names the directory only while this pin lives, and is not for messages.
    pub fn stable_path(&self) -> &Path {
        self.0.link.as_ref().unwrap_or(&self.0.path)
    }

    /// Whether [`PinnedDir::stable_path`] is independent of the given path. That needs `/proc`.
    pub fn is_stable(&self) -> bool {
        self.0.link.is_some()
    }
}

impl Pin {
    /// Both sides are read now, because some file systems change inode numbers. The open descriptor keeps its number from being reused.
    fn check(&self) -> io::Result<()> {
        let problem = match self.dir.metadata().and_then(|opened| Ok(is_same(&opened, &fs::metadata(&self.path)?))) {
            Ok(true) => return Ok(()),
            Ok(false) => "now names another directory than the one that was opened".to_owned(),
            Err(cause) if LOST_PATH.contains(&cause.kind()) => {
                format!("no longer leads to the directory that was opened ({cause})")
            }
            // No evidence. A disk that fails does so in other operations too.
            Err(_) => return Ok(()),
        };
        let path = self.path.display();
        Err(io::Error::other(format!(
            "{path} {problem}, as after a mount, an unmount or a move; start the node again once its disk is in place"
        )))
    }
}

/// Calls `operation` with a path that leads to `path` within the nearest pinned directory, or with `path` itself if there is none.
/// That path must not be kept.
pub fn resolved<T>(path: &Path, operation: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    let Some(pin) = nearest(path) else { return operation(path) };
    match (&pin.link, path.strip_prefix(&pin.path)) {
        // The dot keeps the operation from acting on the link itself.
        (Some(link), Ok(rest)) => operation(&link.join(".").join(rest)),
        _ => pin.check().and_then(|()| operation(path)),
    }
}

/// Blocks on the disk.
///
/// # Errors
/// A directory is pinned as `path`, and that path no longer leads to it. The message has the remedy.
pub fn check_pinned(path: &Path) -> io::Result<()> {
    nearest(path).filter(|pin| pin.path == path).map_or(Ok(()), |pin| pin.check())
}

/// Keeps every present and later pin, for threads that outlive a directory's owner and for owners that open it again. Afterwards
/// the process must not rename or replace a pinned directory.
pub fn keep_pinned_until_exit() {
    let mut table = table_mut();
    table.kept = Some(table.pins.iter().filter_map(|(_, pin)| pin.upgrade()).collect());
}

/// Replaces each [`PinnedDir::stable_path`] in a library's message by the path that was given.
pub fn with_given_paths(text: &str) -> String {
    let pins: Vec<Arc<Pin>> = table().pins.iter().filter_map(|(_, pin)| pin.upgrade()).collect();
    let mut parts = text.split(LINKS);
    let mut result = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let rest = part.trim_start_matches(|next: char| next.is_ascii_digit());
        let number = part[..part.len() - rest.len()].parse().ok();
        let without_dot = if rest.starts_with("/./") { &rest[2..] } else { rest };
        match pins.iter().find(|pin| Some(pin.dir.as_raw_fd()) == number) {
            Some(pin) => result.extend([&*pin.path.to_string_lossy(), without_dot]),
            None => result.extend([LINKS, part]),
        }
    }
    result
}

fn nearest(path: &Path) -> Option<Arc<Pin>> {
    let table = table();
    let above = table.pins.iter().filter(|(root, pin)| path.starts_with(root) && pin.strong_count() > 0);
    above.max_by_key(|(root, _)| root.components().count())?.1.upgrade()
}

fn is_same(one: &Metadata, other: &Metadata) -> bool {
    (one.dev(), one.ino()) == (other.dev(), other.ino())
}

fn table() -> RwLockReadGuard<'static, Table> {
    TABLE.read().unwrap_or_else(PoisonError::into_inner)
}

fn table_mut() -> RwLockWriteGuard<'static, Table> {
    TABLE.write().unwrap_or_else(PoisonError::into_inner)
}

/// Never held during I/O, so one disk that hangs blocks no other.
static TABLE: RwLock<Table> = RwLock::new(Table { pins: Vec::new(), kept: None });
const LINKS: &str = "/proc/self/fd/";
const LOST_PATH: [ErrorKind; 4] =
    [ErrorKind::NotFound, ErrorKind::NotADirectory, ErrorKind::PermissionDenied, ErrorKind::StaleNetworkFileHandle];

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::fs::{create_dir_all, names, read, remove_file, write};

    #[test]
    fn operations_stay_in_a_directory_that_another_has_replaced() {
        let root = tempfile::tempdir().unwrap();
        let (path, moved) = (root.path().join("dir"), root.path().join("moved"));
        fs::create_dir(&path).unwrap();
        let pin = PinnedDir::open(&path).unwrap();
        check_pinned(&path).unwrap();
        fs::rename(&path, &moved).unwrap();
        assert!(check_pinned(&path).unwrap_err().to_string().contains("no longer leads"));
        fs::create_dir(&path).unwrap();
        fs::write(path.join("theirs"), "kept").unwrap();

        write(&path.join("ours"), b"new").unwrap();

        assert_eq!(remove_file(&path.join("theirs")).unwrap_err().kind(), ErrorKind::NotFound);
        assert_eq!(names(&path).unwrap(), ["ours"]);
        assert_eq!(fs::read(moved.join("ours")).unwrap(), b"new");
        assert!(check_pinned(&path).unwrap_err().to_string().starts_with(&format!("{} now names", path.display())));

        drop(pin);
        assert_eq!(names(&path).unwrap(), ["theirs"]);
    }

    #[test]
    fn the_nearest_pin_counts_and_a_similar_name_does_not() {
        let root = tempfile::tempdir().unwrap();
        let [inner, similar, first, second] = ["in", "inn", "first", "second"].map(|name| root.path().join(name));
        [&similar, &first, &second].iter().for_each(|dir| fs::create_dir(dir).unwrap());
        symlink(&first, &inner).unwrap();
        let _pins = [PinnedDir::open(root.path()).unwrap(), PinnedDir::open(&inner).unwrap()];
        fs::remove_file(&inner).unwrap();
        symlink(&second, &inner).unwrap();

        write(&inner.join("file"), b"inner").unwrap();
        write(&similar.join("file"), b"similar").unwrap();

        assert_eq!(read(&first.join("file")).unwrap(), b"inner");
        assert_eq!(read(&similar.join("file")).unwrap(), b"similar");
        assert!(check_pinned(root.path()).is_ok() && check_pinned(&inner).is_err());
    }

    #[test]
    fn a_removed_directory_is_not_created_again() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("dir");
        fs::create_dir(&path).unwrap();
        let _pin = PinnedDir::open(&path).unwrap();
        fs::remove_dir(&path).unwrap();

        assert!(create_dir_all(&path.join("a/b")).is_err());
        assert!(!path.exists());
    }

    #[test]
    fn messages_get_the_given_path_back() {
        let root = tempfile::tempdir().unwrap();
        let pin = PinnedDir::open(root.path()).unwrap();
        let (stable, given) = (pin.stable_path().display(), root.path().display());

        let text = with_given_paths(&format!("{stable}/./LOCK, {stable}00000/a and {stable}"));

        assert_eq!(text, format!("{given}/LOCK, {stable}00000/a and {given}"));
    }
}
