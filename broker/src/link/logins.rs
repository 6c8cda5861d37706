//! The files in which a broker keeps its logins for the sources of links.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use thalweg_inspect::link::LinkLogin;
use thalweg_proto::v1;
use thalweg_world::fs;
use thalweg_world::whole_file::{self, Access};
use tokio::sync::{Mutex, Notify};
use tracing::warn;

use crate::cluster::context::ClusterContext;
use crate::partition::manager::ReplicaManager;

/// Each log directory has a copy, so that the loss of one does not stop a link.
pub(crate) struct Logins {
    manager: Arc<ReplicaManager>,
    /// Held while files are written or removed.
    changing: Mutex<()>,
    has_new_file: AtomicBool,
    stored: Notify,
}

impl Logins {
    pub(super) fn new(manager: Arc<ReplicaManager>) -> Logins {
        Logins { manager, changing: Mutex::new(()), has_new_file: AtomicBool::new(false), stored: Notify::new() }
    }

    /// `None` unless a directory has the link's current login.
    pub(super) async fn read(&self, link: &v1::LinkRecord) -> Option<LinkLogin> {
        let (dirs, name) = (self.dirs(), file_name(link));
        let read = move || dirs.iter().find_map(|dir| serde_json::from_slice(&fs::read(&dir.join(&name)).ok()?).ok());
        tokio::task::spawn_blocking(read).await.ok()?
    }

    /// `link` must come from this broker's image.
    ///
    /// # Errors
    /// No directory takes the file.
    pub(crate) async fn store(&self, link: &v1::LinkRecord, login: &LinkLogin) -> io::Result<()> {
        let _changing = self.changing.lock().await;
        let (dirs, name, bytes) = (self.dirs(), file_name(link), serde_json::to_vec(login)?);
        let write_in = move |dir: &PathBuf| whole_file::replace(&dir.join(&name), &bytes, Access::Owner);
        let write = move || dirs.iter().map(write_in).reduce(Result::or);
        let written = tokio::task::spawn_blocking(write).await?.unwrap_or_else(|| Err(io::ErrorKind::NotFound.into()));
        self.has_new_file.store(true, Ordering::Release);
        self.stored.notify_one();
        written
    }

    /// Removes the logins that were replaced and those of deleted links. Sleeps while there is no file. Never returns.
    pub(super) async fn remove_unused(&self, cluster: &ClusterContext) {
        let mut checked: Option<Vec<String>> = None;
        loop {
            let changing = self.changing.lock().await;
            let used: Vec<String> =
                cluster.image().links().filter(|link| link.has_login).map(|link| file_name(link)).collect();
            if self.has_new_file.swap(false, Ordering::AcqRel) || checked.as_ref() != Some(&used) {
                let (dirs, kept) = (self.dirs(), used.clone());
                let update = move || {
                    dirs.iter().for_each(|dir| remove_others(dir, &kept));
                    kept.iter().for_each(|name| copy_to_all(&dirs, name));
                };
                let _ = tokio::task::spawn_blocking(update).await;
            }
            drop(changing);
            if checked.insert(used).is_empty() {
                self.stored.notified().await;
            } else {
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        }
    }

    /// Only the directories that the broker has opened. The path of another may come to name any disk.
    fn dirs(&self) -> Vec<PathBuf> {
        self.manager.dirs().map(|dirs| dirs.paths()).unwrap_or_default()
    }
}

fn file_name(link: &v1::LinkRecord) -> String {
    format!("{PREFIX}{}.{}", data_encoding::HEXLOWER.encode(&link.link_id), link.login_version)
}

/// A directory that was added later needs the login too, because the others may be retired.
fn copy_to_all(dirs: &[PathBuf], name: &str) {
    let Some(bytes) = dirs.iter().find_map(|dir| fs::read(&dir.join(name)).ok()) else { return };
    for path in dirs.iter().map(|dir| dir.join(name)).filter(|path| fs::exists(path).is_ok_and(|exists| !exists)) {
        if let Err(error) = whole_file::replace(&path, &bytes, Access::Owner) {
            warn!(%error, file = %path.display(), "cannot copy the login of a link");
        }
    }
}

fn remove_others(dir: &Path, kept: &[String]) {
    whole_file::remove_leftovers(dir);
    for name in fs::names(dir).unwrap_or_default() {
        let (path, name) = (dir.join(&name), name.to_string_lossy().into_owned());
        // A partition's directory may have the same prefix.
        if name.starts_with(PREFIX)
            && !kept.contains(&name)
            && fs::metadata(&path).is_ok_and(|found| found.is_file())
            && let Err(error) = fs::remove_file(&path)
        {
            warn!(%error, file = %path.display(), "cannot remove the unused login of a link");
        }
    }
}

const PREFIX: &str = "thalweg.link.";
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
