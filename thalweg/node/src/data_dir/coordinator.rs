//! The coordinator's files in a data directory.
//!
//! The sync mark and the list of members lie outside the store's folder, so that they outlast its loss.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use thalweg_coordinator::{CoordinatorPeer, KvStore, MemStore};
use thalweg_coordinator_rocks::RocksStore;
use thalweg_storage::checkpoint;
use thalweg_world::disk::RealDisk;
use thalweg_world::{Clock, fs};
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

    /// The folders that an open store pins.
    pub(crate) fn pinned_paths(&self) -> [PathBuf; 2] {
        [self.store_path(), self.store_path().join("db")]
    }

    /// # Errors
    /// `InvalidData` if the store is damaged, missing or outdated.
    pub fn open(&self, memory_bytes: usize) -> io::Result<RocksStore> {
        if let Ok(reason) = fs::read(&self.store_path().join(OUTDATED)) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, String::from_utf8_lossy(&reason)));
        }
        open_private(&self.store_path(), &self.data_dir.join(MARK), memory_bytes)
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
        if fs::exists(&next)? {
            fs::remove_dir_all(&next)?;
        }
        let store: Arc<dyn KvStore> = Arc::new(open_private(&next, &next.join(MARK), FILL_MEMORY_BYTES)?);
        fill(&store)?;
        drop(store);
        let kept = fs::exists(&path)?.then(|| self.next_replaced()).transpose()?;
        let rename = |from: &Path, to: &Path| fs::rename(from, to).and_then(|()| fs::sync_dir(&self.data_dir));
        if let Some(kept) = &kept {
            rename(&path, kept)?;
        }
        rename(&next, &path)?;
        rename(&path.join(MARK), &self.data_dir.join(MARK))?;
        if let Some(Err(error)) = kept.as_deref().map(|latest| self.prune_replaced(latest)) {
            warn!(%error, "cannot remove earlier {REPLACED}* directories; delete them by hand");
        }
        Ok(kept)
    }

    /// The number in the name is the wall time in milliseconds, but above that of every earlier store. So the names
    /// give the order of the replacements, even if the clock is or was wrong.
    fn next_replaced(&self) -> io::Result<PathBuf> {
        let least = self.replaced()?.last().map_or(0, |(number, _)| number.saturating_add(1));
        Ok(self.data_dir.join(format!("{REPLACED}{}", Clock::real().wall().0.max(least))))
    }

    /// The replaced stores with their numbers, oldest first.
    fn replaced(&self) -> io::Result<Vec<(i64, PathBuf)>> {
        let mut stores = Vec::new();
        for name in fs::names(&self.data_dir)? {
            let number = name.to_str().and_then(|name| name.strip_prefix(REPLACED)?.parse::<i64>().ok());
            stores.extend(number.map(|number| (number, self.data_dir.join(name))));
        }
        stores.sort_unstable();
        Ok(stores)
    }

    /// Keeps three replaced stores: `latest`, the one before it, and the oldest, which predates all attempts at a recovery.
    fn prune_replaced(&self, latest: &Path) -> io::Result<()> {
        let mut earlier = self.replaced()?;
        earlier.retain(|(_, path)| path != latest);
        earlier.pop();
        earlier.iter().skip(1).try_for_each(|(_, path)| fs::remove_dir_all(path))
    }

    /// The other members, as last recorded; none if the file is missing or damaged.
    pub fn members(&self) -> Vec<CoordinatorPeer> {
        let text = fs::read_to_string(&self.data_dir.join(MEMBERS)).unwrap_or_default();
        text.lines().filter_map(|line| line.parse().ok()).collect()
    }

    pub fn write_members(&self, members: &[CoordinatorPeer]) -> io::Result<()> {
        let lines: Vec<String> = members.iter().map(|member| format!("{member}\n")).collect();
        checkpoint::replace(&RealDisk, &self.data_dir.join(MEMBERS), lines.concat().as_bytes())
    }
}

/// The store holds password hashes, so only the owner and the group keep access to its folder.
fn open_private(path: &Path, mark: &Path, memory_bytes: usize) -> io::Result<RocksStore> {
    let store = RocksStore::open(path, mark, memory_bytes)?;
    super::privacy::close_all([path.to_owned()]);
    Ok(store)
}

const MARK: &str = "coordinator.synced";
const MEMBERS: &str = "coordinator.peers";
const OUTDATED: &str = "outdated";
const REPLACED: &str = "coordinator.replaced-";
/// For a store that is only written once, and then opened again.
const FILL_MEMORY_BYTES: usize = 16 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_and_the_last_two_replaced_stores_are_kept() {
        let data_dir = tempfile::tempdir().unwrap();
        let named = |suffix: &str| data_dir.path().join(format!("{REPLACED}{suffix}"));
        let suffixes = ["9", "10", "11", "12", "10.saved"];
        suffixes.iter().for_each(|suffix| std::fs::create_dir(named(suffix)).unwrap());
        let dir = CoordinatorDir::new(data_dir.path());
        drop(dir.open(FILL_MEMORY_BYTES).unwrap());
        assert!(dir.replace(|_| Ok(())).unwrap().unwrap().exists());
        assert_eq!(suffixes.map(|suffix| named(suffix).exists()), [true, false, false, true, true]);
    }

    /// Goal: pruning follows the order of the replacements. Method: the first store was replaced in the year 3000.
    #[test]
    fn a_clock_that_was_ahead_does_not_change_which_stores_are_kept() {
        let data_dir = tempfile::tempdir().unwrap();
        let first = data_dir.path().join(format!("{REPLACED}32503680000000"));
        std::fs::create_dir(&first).unwrap();
        let dir = CoordinatorDir::new(data_dir.path());
        drop(dir.open(FILL_MEMORY_BYTES).unwrap());
        let later = [(); 3].map(|()| dir.replace(|_| Ok(())).unwrap().unwrap());
        assert!(first.exists());
        assert_eq!(later.map(|path| path.exists()), [false, true, true]);
    }
}
