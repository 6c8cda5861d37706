//! The broker id of a node that was restored from a bucket, for the case that its certificate needs one and nothing else gives it.

use std::io;
use std::path::Path;

use thalweg_storage::checkpoint;
use thalweg_world::disk::RealDisk;
use thalweg_world::fs;

pub fn write(data_dir: &Path, id: i32) -> io::Result<()> {
    checkpoint::replace(&RealDisk, &data_dir.join(FILE), format!("{id}\n").as_bytes())
}

/// `None` if the file is missing or damaged.
pub fn read(data_dir: &Path) -> Option<i32> {
    fs::read_to_string(&data_dir.join(FILE)).ok()?.trim().parse().ok().filter(|id| *id >= 0)
}

const FILE: &str = "restored-broker-id";
