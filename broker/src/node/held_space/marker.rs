//! Keeps the capacity that a log directory waits for across restarts. It is the name of an empty file, which fits on a full disk.

use std::io;
use std::path::Path;

use thalweg_world::disk::{Disk, OpenMode};

pub(super) fn read(disk: &dyn Disk, dir: &Path) -> io::Result<Option<u64>> {
    Ok(all(disk, dir)?.into_iter().max())
}

/// Durable on return.
pub(super) fn write(disk: &dyn Disk, dir: &Path, awaited_bytes: Option<u64>) -> io::Result<()> {
    let path = |bytes: u64| dir.join(format!("{PREFIX}{bytes}"));
    if let Some(bytes) = awaited_bytes {
        disk.open(&path(bytes), OpenMode::CreateOrWrite)?;
    }
    for old in all(disk, dir)?.into_iter().filter(|bytes| Some(*bytes) != awaited_bytes) {
        disk.remove_file(&path(old))?;
    }
    disk.sync_dir(dir)
}

fn all(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<u64>> {
    Ok(disk.list(dir)?.iter().filter_map(|entry| entry.name.strip_prefix(PREFIX)?.parse().ok()).collect())
}

const PREFIX: &str = "thalweg.awaited-space.";
