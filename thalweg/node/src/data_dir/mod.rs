//! The data directory: its lock, its permissions, the coordinator's files and the reserved space.

pub mod coordinator;
pub mod kafka;
pub(crate) mod mounts;
pub mod privacy;
pub(crate) mod reserve;
pub(crate) mod watch;

use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use thalweg_world::disk::create_dir_durable;
use thalweg_world::fs::{self, PinnedDir};
use tracing::warn;

/// Held for the lifetime of the process; the kernel lets go of it however the process ends.
#[derive(Debug)]
pub struct DataDirLock {
    _lock: File,
    _pin: PinnedDir,
}

/// From now on, all operations below `path` act on the directory that is locked (REPLICATION G12).
pub fn lock_data_dir(path: &Path) -> Result<DataDirLock> {
    mounts::check(path, LOCK_FILE)?;
    create_dir_durable(path).with_context(|| format!("cannot make the data directory {}", path.display()))?;
    let pin = PinnedDir::open(path).with_context(|| format!("cannot open the data directory {}", path.display()))?;
    if !pin.is_stable() {
        warn!(
            "/proc is not mounted, so the node cannot protect a disk that is mounted over its directories while it runs"
        );
    }
    let lock_path: PathBuf = path.join(LOCK_FILE);
    let lock = fs::open_with(&lock_path, File::options().create(true).truncate(false).write(true))
        .with_context(|| format!("cannot write to the data directory {}", path.display()))?;
    match lock.try_lock() {
        Ok(()) => Ok(DataDirLock { _lock: lock, _pin: pin }),
        Err(TryLockError::WouldBlock) => bail!(
            "another thalweg process uses the data directory {}; stop it, or choose another directory",
            path.display()
        ),
        Err(TryLockError::Error(error)) => Err(error).with_context(|| format!("cannot lock {}", lock_path.display())),
    }
}

const LOCK_FILE: &str = ".lock";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_data_directory_has_one_user_at_a_time() {
        let folder = tempfile::tempdir().unwrap();
        let held = lock_data_dir(folder.path()).unwrap();
        let refused = lock_data_dir(folder.path()).unwrap_err().to_string();
        assert!(refused.contains("another thalweg process"), "{refused}");
        drop(held);
        lock_data_dir(folder.path()).unwrap();
    }
}
