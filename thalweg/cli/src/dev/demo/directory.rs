//! The file that marks a data directory as the demo's. It lists the ids of the topics that the demo created.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use anyhow::{Context, Result, bail};
use thalweg_model::TopicId;
use thalweg_world::disk::create_dir_durable;

/// # Errors
/// The directory is neither empty nor marked.
pub(super) fn claim(data_dir: &Path) -> Result<()> {
    if data_dir.join(FILE).is_file() {
        return Ok(());
    }
    let unusable = || format!("cannot use the data directory {}", data_dir.display());
    create_dir_durable(data_dir).with_context(unusable)?;
    for entry in fs::read_dir(data_dir).with_context(unusable)? {
        // A new volume has this directory.
        if entry.with_context(unusable)?.file_name() != "lost+found" {
            bail!(
                "{} holds data that is not the demo's; choose a new or empty --data-dir, or leave out --demo",
                data_dir.display()
            );
        }
    }
    append(data_dir, "# The topics that `thalweg dev --demo` created. It writes to no others.").with_context(unusable)
}

pub(super) fn add_topic(data_dir: &Path, id: TopicId) -> Result<()> {
    append(data_dir, &id.to_string()).with_context(|| format!("cannot write {}", data_dir.join(FILE).display()))
}

pub(super) fn has_topic(data_dir: &Path, id: TopicId) -> Result<bool> {
    let (path, id) = (data_dir.join(FILE), id.to_string());
    let text = fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
    Ok(text.lines().any(|line| line == id))
}

fn append(data_dir: &Path, line: &str) -> io::Result<()> {
    let mut file = thalweg_world::fs::open_with(&data_dir.join(FILE), File::options().create(true).append(true))?;
    file.write_all(format!("{line}\n").as_bytes())?;
    file.sync_all()
}

const FILE: &str = "demo-topics";
