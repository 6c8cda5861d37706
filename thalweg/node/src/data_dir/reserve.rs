//! Disk space set aside so that a node can start, and an operator can delete topics, on a disk that something else has filled.

use std::path::{Path, PathBuf};
use std::time::Duration;

use thalweg_world::disk::{Disk, RealDisk, preallocate};
use thalweg_world::fs;
use tracing::warn;

/// Gives the reserve in `dir` back to the file system if that is nearly full.
pub(crate) fn release_if_needed(dir: &Path) {
    if RealDisk.free_bytes(dir).is_ok_and(|free_bytes| free_bytes < BYTES) && fs::remove_file(&dir.join(NAME)).is_ok() {
        warn!(dir = %dir.display(), bytes = BYTES, "the disk is full; using the space that was set aside");
    }
}

/// Keeps a reserve in each of `dirs` whenever there is plenty of space. Runs until it is dropped.
pub(crate) async fn maintain(dirs: Vec<PathBuf>) {
    loop {
        let dirs = dirs.clone();
        // Cancelled only at shutdown.
        let _ = tokio::task::spawn_blocking(move || dirs.iter().for_each(|dir| restore(dir))).await;
        tokio::time::sleep(RESTORE_INTERVAL).await;
    }
}

fn restore(dir: &Path) {
    if RealDisk.free_bytes(dir).is_ok_and(|free_bytes| free_bytes > FREE_BYTES_MIN) {
        // Without a reserve, a start on a full disk waits for space.
        let _ = preallocate(&dir.join(NAME), BYTES);
    }
}

const NAME: &str = "reserved-space";
const BYTES: u64 = 8 << 20;
/// Well above the default of `log.dir.reserve.bytes`, so that restoring a reserve does not stop writes.
const FREE_BYTES_MIN: u64 = 96 << 20;
const RESTORE_INTERVAL: Duration = Duration::from_secs(30);
