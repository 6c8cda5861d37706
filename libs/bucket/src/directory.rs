//! The listings and the upkeep of a `file://` bucket.

mod write;

use std::fs::{self, DirBuilder, File, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Once;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use object_store::local::LocalFileSystem;
use object_store::path::PathPart;
use object_store::{PutMode, PutPayload};
use tracing::warn;

use crate::Listed;
use crate::layout::{METADATA, OWNERS, TOPICS};

pub(crate) struct Directory {
    root: PathBuf,
    /// `root` without symbolic links, as `object_store` reads and deletes below it.
    resolved_root: PathBuf,
    /// A process that only reads must leave the directory as it is.
    was_changed: AtomicBool,
}

/// What lies directly in a folder, in any order.
#[derive(Default)]
pub(crate) struct Children {
    pub objects: Vec<Listed>,
    /// Whole keys.
    pub folders: Vec<String>,
}

impl Directory {
    /// Does nothing if the directory exists.
    pub(crate) fn create(root: &Path) -> io::Result<()> {
        // Metadata backups hold password hashes.
        create_durably(root, 0o700)
    }

    pub(crate) fn open(root: &Path) -> io::Result<(Directory, LocalFileSystem)> {
        match fs::metadata(root) {
            Ok(metadata) if metadata.is_dir() => {}
            Ok(_) => return Err(not_a_directory(root)),
            Err(cause) if cause.kind() == io::ErrorKind::NotFound => {
                return Err(io::Error::other("the directory does not exist; check the path, and that it is mounted"));
            }
            Err(cause) => return Err(cause),
        }
        let resolved_root = root.canonicalize()?;
        let store = LocalFileSystem::new_with_prefix(&resolved_root)?.with_fsync(true).with_automatic_cleanup(true);
        Ok((Directory { root: root.to_owned(), resolved_root, was_changed: AtomicBool::new(false) }, store))
    }

    /// Without this check, a directory on a lost mount would look empty.
    pub(crate) async fn check_present(&self) -> io::Result<()> {
        let found = tokio::fs::metadata(&self.root).await;
        found.map(drop).map_err(|cause| io::Error::new(cause.kind(), format!("{}: {cause}", self.root.display())))
    }

    /// Leaves out the objects with keys up to `after`, and names that are no valid keys, at which `object_store` ends its listing.
    pub(crate) fn children(
        &self,
        folder: String,
        after: Option<String>,
    ) -> impl Future<Output = io::Result<Children>> + use<> {
        let path = self.root.join(&folder);
        async move { tokio::task::spawn_blocking(move || children(&path, &folder, after.as_deref())).await? }
    }

    /// All objects below `folder` with keys above `after`, in order. `wait` is the time limit for each folder.
    pub(crate) async fn list(&self, folder: String, after: Option<String>, wait: Duration) -> io::Result<Vec<Listed>> {
        let (mut all, mut pending) = (Vec::new(), vec![folder]);
        while let Some(folder) = pending.pop() {
            let found = tokio::time::timeout(wait, self.children(folder, after.clone())).await??;
            all.extend(found.objects);
            pending.extend(found.folders);
        }
        all.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        Ok(all)
    }

    /// Stores the object durably. With [`PutMode::Create`], a conflict is no error.
    pub(crate) async fn write(
        &self,
        key: &object_store::path::Path,
        payload: PutPayload,
        mode: PutMode,
    ) -> io::Result<()> {
        if key.filename().is_none_or(is_staging) {
            return Err(io::Error::other("a directory cannot hold an object of this name"));
        }
        self.note_change();

        let (root, key) = (self.resolved_root.clone(), PathBuf::from(key.as_ref()));
        tokio::task::spawn_blocking(move || {
            // A root that the operator made may be open to all users, and so may the folders of an earlier release.
            if let Some(own) = [METADATA, OWNERS, TOPICS].into_iter().find(|folder| key.starts_with(folder)) {
                write::create_folder(&root, &root.join(own))?;
                [METADATA, OWNERS, TOPICS].into_iter().try_for_each(|folder| close_to_others(&root.join(folder)))?;
            }
            write::store(&root, &root.join(key), &payload, &mode)
        })
        .await?
    }

    pub(crate) fn note_change(&self) {
        self.was_changed.store(true, Relaxed);
    }

    /// Removes what killed writers left below `folder`. Listings do not show it, so garbage collection cannot.
    pub(crate) async fn sweep(&self, folder: &str) {
        if self.was_changed.load(Relaxed) {
            let (root, folder) = (self.root.clone(), self.root.join(folder));
            // The next listing tries again.
            let _ = tokio::task::spawn_blocking(move || sweep(&root, &folder, is_abandoned)).await;
        }
    }

    /// As [`Directory::sweep`], whatever their age. A write that is running there fails.
    pub(crate) async fn remove_staging(&self, folder: &str) -> io::Result<()> {
        let (root, folder) = (self.root.clone(), self.root.join(folder));
        tokio::task::spawn_blocking(move || sweep(&root, &folder, |_| true)).await?
    }
}

fn children(path: &Path, folder: &str, after: Option<&str>) -> io::Result<Children> {
    let mut found = Children::default();
    for entry in unless_absent(fs::read_dir(path))?.into_iter().flatten() {
        let entry = entry?;
        let name = entry.file_name();
        let Some(name) = name.to_str().filter(|name| PathPart::parse(name).is_ok()) else { continue };
        let key = if folder.is_empty() { name.to_owned() } else { format!("{folder}/{name}") };
        let is_wanted = Some(key.as_str()) > after && !is_staging(name);
        let Some(kind) = unless_absent(entry.file_type())?.filter(|kind| is_wanted || !kind.is_file()) else {
            continue;
        };
        let Some(target) = unless_absent(fs::metadata(entry.path()))? else { continue };
        if target.is_file() && is_wanted {
            found.objects.push(Listed { key, bytes: target.len(), written_at: target.modified()? });
        } else if target.is_dir() && !(kind.is_symlink() && leads_back(&entry.path())?) {
            found.folders.push(key);
        }
    }
    Ok(found)
}

fn leads_back(link: &Path) -> io::Result<bool> {
    let target = link.canonicalize()?;
    Ok(link.ancestors().skip(1).any(|folder| folder.canonicalize().is_ok_and(|folder| folder.starts_with(&target))))
}

/// Deletions run beside a listing, and remove the folders that they empty.
fn unless_absent<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => Ok(None),
        result => result.map(Some),
    }
}

fn create_durably(path: &Path, mode: u32) -> io::Result<()> {
    let Some(parent) = path.parent().filter(|_| !path.is_dir()) else { return Ok(()) };
    create_durably(parent, 0o777)?;
    match DirBuilder::new().mode(mode).create(path) {
        Err(error) if !path.is_dir() => Err(if path.exists() { not_a_directory(path) } else { error }),
        _ => File::open(parent)?.sync_all(),
    }
}

/// Leaves access to the owner and the group. Where that is not possible, the brokers still write.
fn close_to_others(folder: &Path) -> io::Result<()> {
    static WARNING: Once = Once::new();

    let Some(found) = unless_absent(fs::metadata(folder))? else { return Ok(()) };
    let mode = found.permissions().mode();
    // Brokers without a common group depend on a folder that all users can write to.
    if mode & 0o007 != 0 && mode & 0o002 == 0 {
        // Only the owner may do this, and some file systems ignore it, so the mode is read again.
        let _ = fs::set_permissions(folder, Permissions::from_mode(mode & 0o7770));
    }

    if unless_absent(fs::metadata(folder))?.is_some_and(|found| found.permissions().mode() & 0o007 != 0) {
        WARNING.call_once(|| {
            warn!(
                path = %folder.display(),
                "a folder of the bucket, which holds records and password hashes, is open to all users; \
                 give it a group that all brokers are in, and chmod o= it"
            );
        });
    }
    Ok(())
}

fn not_a_directory(path: &Path) -> io::Error {
    io::Error::other(format!("{} is not a directory", path.display()))
}

/// A folder that fails does not hold up the others.
fn sweep(root: &Path, folder: &Path, is_due: fn(&Path) -> bool) -> io::Result<()> {
    let mut outcome = Ok(());
    for entry in unless_absent(fs::read_dir(folder))?.into_iter().flatten() {
        let entry = entry?;
        if unless_absent(entry.file_type())?.is_some_and(|kind| kind.is_dir()) {
            outcome = outcome.and(sweep(root, &entry.path(), is_due));
        } else if entry.file_name().to_str().is_some_and(is_staging) && is_due(&entry.path()) {
            unless_absent(fs::remove_file(entry.path()))?;
            // Removing a folder fails unless it is empty.
            let _ = folder.ancestors().take_while(|folder| *folder != root).try_for_each(fs::remove_dir);
        }
    }
    outcome
}

/// A write goes to `NAME#NUMBER`, and then renames the file.
fn is_staging(name: &str) -> bool {
    name.split_once('#').is_some_and(|(_, number)| number.parse::<u32>().is_ok())
}

/// A wrong clock only makes a running write fail.
fn is_abandoned(path: &Path) -> bool {
    let modified = fs::metadata(path).and_then(|metadata| metadata.modified());
    modified.is_ok_and(|modified| modified.elapsed().is_ok_and(|age| age > ABANDONED_AFTER))
}

const ABANDONED_AFTER: Duration = Duration::from_secs(15 * 60);
