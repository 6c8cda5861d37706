//! The file `instance.toml` of a node that is started with `--instance`.

use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context, Error, Result};
use serde::{Deserialize, Serialize};
use thalweg_storage::checkpoint;
use thalweg_world::disk::RealDisk;
use thalweg_world::fs;

use super::CoordinatorSection;

#[derive(Clone, Debug, Default, Deserialize, Serialize, PartialEq, Eq)]
#[serde(default)]
pub(crate) struct InstanceFile {
    /// The last instance that was a member of the cluster in all its roles.
    pub member: Option<String>,
    /// What the cluster has refused since.
    pub removed: Option<Refused>,
    /// Added to the configured coordinator id, because a removed id is never used again.
    pub coordinator_id_offset: u64,
}

#[derive(Clone, Copy, Debug, Deserialize, Serialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Refused {
    Broker,
    Coordinator,
    /// The broker's certificate. The broker may still be registered and hold replicas.
    Certificate,
}

impl InstanceFile {
    /// # Errors
    /// The file exists and cannot be read.
    pub(crate) fn load(data_dir: &Path) -> Result<InstanceFile> {
        let path = data_dir.join(FILE);
        match fs::read_to_string(&path) {
            Err(cause) if cause.kind() == ErrorKind::NotFound => Ok(InstanceFile::default()),
            read => read.map_err(Error::from).and_then(|text| Ok(toml::from_str(&text)?)).with_context(|| {
                format!("cannot read {}; restore it, or start with an empty data directory", path.display())
            }),
        }
    }

    /// # Errors
    /// The disk's.
    pub(crate) fn store(&self, data_dir: &Path) -> Result<()> {
        let path = data_dir.join(FILE);
        checkpoint::replace(&RealDisk, &path, toml::to_string(self)?.as_bytes())
            .with_context(|| format!("cannot write {}", path.display()))
    }
}

/// Raises the coordinator's id, also in its own entry among the peers.
pub(crate) fn raise_coordinator_id(section: &mut CoordinatorSection, offset: u64) {
    let Some(old) = section.id.filter(|_| offset > 0) else { return };
    let new = old.saturating_add(offset);
    section.id = Some(new);
    change_peer_id(section, old, new);
}

pub(crate) fn change_peer_id(section: &mut CoordinatorSection, old: u64, new: u64) {
    for peer in &mut section.peers {
        if let Some(address) = peer.trim().strip_prefix(&format!("{old}@")) {
            *peer = format!("{new}@{address}");
        }
    }
}

const FILE: &str = "instance.toml";
