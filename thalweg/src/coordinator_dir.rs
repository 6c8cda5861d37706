//! The coordinator's files in a data directory.
//!
//! The sync mark and the list of members lie outside the store's folder, so that they outlast its loss.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use thalweg_coordinator::{CoordinatorPeer, KvStore, MemStore};
use thalweg_coordinator_rocks::RocksStore;
use thalweg_storage::checkpoint;
use thalweg_world::Clock;
use thalweg_world::disk::RealDisk;
use tracing::warn;

/// The caller holds the lock of the data directory.
#[derive(Clone)]
pub struct CoordinatorDir {
    data_dir: PathBuf,
}

impl CoordinatorDir {
    pub fn new(data_dir: &Path) -> CoordinatorDir {
        CoordinatorDir { data_dir: data_dir.to_owned() }
    }

    pub fn store_path(&self) -> PathBuf {
        self.data_dir.join("coordinator")
    }

    /// # Errors
    /// `InvalidData` if the store is damaged, missing or outdated.
    pub fn open(&self) -> io::Result<RocksStore> {
        if let Ok(reason) = fs::read(self.store_path().join(OUTDATED)) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, String::from_utf8_lossy(&reason)));
        }
        open_private(&self.store_path(), &self.data_dir.join(MARK))
    }

    /// As [`thalweg_coordinator_rocks::salvage`].
    pub fn salvage(&self) -> io::Result<MemStore> {
        thalweg_coordinator_rocks::salvage(&self.store_path(), &self.data_dir.join(MARK))
    }

    /// Makes [`CoordinatorDir::open`] refuse this store from now on.
    pub fn mark_outdated(&self, reason: &str) -> io::Result<()> {
        checkpoint::replace(&RealDisk, &self.store_path().join(OUTDATED), reason.as_bytes())
    }

    /// Replaces the store by a new one that `fill` writes. Returns where the old store is kept, if there was one.
    ///
    /// The old mark goes last, so an interruption leaves a store that is refused and never one that passes for a first start.
    pub fn replace(&self, fill: impl FnOnce(&Arc<dyn KvStore>) -> io::Result<()>) -> io::Result<Option<PathBuf>> {
        let (path, next) = (self.store_path(), self.data_dir.join("coordinator.next"));
        if next.try_exists()? {
            fs::remove_dir_all(&next)?;
        }
        let store: Arc<dyn KvStore> = Arc::new(open_private(&next, &next.join(MARK))?);
        fill(&store)?;
        drop(store);
        let kept =
            path.try_exists()?.then(|| self.data_dir.join(format!("coordinator.replaced-{}", Clock::real().wall().0)));
        let rename =
            |from: &Path, to: &Path| fs::rename(from, to).and_then(|()| File::open(&self.data_dir)?.sync_all());
        if let Some(kept) = &kept {
            rename(&path, kept)?;
        }
        rename(&next, &path)?;
        rename(&path.join(MARK), &self.data_dir.join(MARK))?;
        Ok(kept)
    }

    /// The other members, as last recorded; none if the file is missing or damaged.
    pub fn members(&self) -> Vec<CoordinatorPeer> {
        let text = fs::read_to_string(self.data_dir.join(MEMBERS)).unwrap_or_default();
        text.lines().filter_map(|line| line.parse().ok()).collect()
    }

    pub fn write_members(&self, members: &[CoordinatorPeer]) -> io::Result<()> {
        let lines: Vec<String> = members.iter().map(|member| format!("{member}\n")).collect();
        checkpoint::replace(&RealDisk, &self.data_dir.join(MEMBERS), lines.concat().as_bytes())
    }
}

/// The store holds password hashes, so only the owner and the group keep access to its folder.
fn open_private(path: &Path, mark: &Path) -> io::Result<RocksStore> {
    let store = RocksStore::open_with_mark(path, mark)?;
    let mode = fs::metadata(path)?.permissions().mode();
    if mode & 0o007 != 0
        && let Err(error) = fs::set_permissions(path, fs::Permissions::from_mode(mode & 0o7770))
    {
        warn!(path = %path.display(), %error, "all users of this machine can read the coordinator's store; chmod o= it");
    }
    Ok(store)
}

const MARK: &str = "coordinator.synced";
const MEMBERS: &str = "coordinator.peers";
const OUTDATED: &str = "outdated";
