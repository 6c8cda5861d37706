//! Refuses a restart that would drop a [`Safeguard`] because its setting is missing.
//!
//! Each log directory has an empty file for each safeguard. These need no coordinator or feature level, and outlast a restore of
//! the metadata. Releases before 0.6.0 wrote none, so the broker also checks the authorizer that the metadata has for it.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use thalweg_world::disk::{Disk, OpenMode};
use tracing::{info, warn};

use crate::api::services::Services;
use crate::config::safeguards::{Safeguard, Setting};
use crate::config::{BrokerConfig, ListenerConfig, Properties, security};
use crate::error::BrokerError;
use crate::partition::disk::log_dirs::LogDirs;

/// Compares the settings with the log directories, and changes nothing. A node calls it before it opens any port.
///
/// # Errors
/// The missing setting, with the remedy.
pub fn check_safeguards(
    disk: &dyn Disk,
    log_dirs: &[PathBuf],
    properties: &Properties,
    listeners: &[ListenerConfig],
) -> Result<(), String> {
    // The broker reports an unreadable directory when it opens it.
    let earlier = BTreeSet::from_iter(log_dirs.iter().flat_map(|dir| read(disk, dir).unwrap_or_default()));
    Safeguard::all(properties, listeners).into_iter().try_for_each(|safeguard| match safeguard.setting {
        Setting::Missing { refusal } if earlier.contains(&safeguard.name) => Err(refusal),
        Setting::Missing { .. } | Setting::On | Setting::Off => Ok(()),
    })
}

/// Must come before the first heartbeat, which replaces the stored settings and lets the broker serve.
pub(super) fn check_metadata(services: &Services) -> Result<(), BrokerError> {
    if let Some(obstacle) = security::replication_obstacle(&services.config) {
        if let Some(other) = services.next_image().brokers.keys().find(|id| **id != services.node_id()) {
            return Err(BrokerError::Refused {
                reason: format!("the cluster also has broker {other}, and {obstacle}"),
            });
        }
        info!("the inter-broker listener is secured, so no other broker can replicate from this one");
    }

    let had_authorizer = services.next_image().authorizers.contains(&services.node_id());
    match Safeguard::authorizer(&services.config.properties).setting {
        Setting::Missing { refusal } if had_authorizer => Err(BrokerError::Refused { reason: refusal }),
        Setting::Missing { .. } | Setting::On | Setting::Off => Ok(()),
    }
}

/// Records the safeguards that the broker is about to serve with. Blocks on disks.
pub(super) fn store(config: &BrokerConfig, dirs: &LogDirs) {
    let all = Safeguard::all(&config.properties, &config.listeners).into_iter();
    let names = BTreeSet::from_iter(all.filter(|one| matches!(one.setting, Setting::On)).map(|one| one.name));
    for dir in dirs.all().iter().filter(|dir| !dir.is_offline()) {
        if let Err(error) = write(dirs.disk(), dir.path(), &names) {
            warn!(%error, dir = %dir.path().display(), "the security settings cannot be recorded for the next start");
        }
    }
}

fn write(disk: &dyn Disk, dir: &Path, names: &BTreeSet<String>) -> io::Result<()> {
    let earlier = read(disk, dir)?;
    if earlier == *names {
        return Ok(());
    }

    let path = |name: &str| dir.join(format!("{PREFIX}{name}"));
    for name in names.difference(&earlier) {
        disk.open(&path(name), OpenMode::CreateOrWrite)?;
    }
    for name in earlier.difference(names) {
        disk.remove_file(&path(name))?;
    }
    disk.sync_dir(dir)
}

fn read(disk: &dyn Disk, dir: &Path) -> io::Result<BTreeSet<String>> {
    // A topic's name may have the same prefix.
    let files = disk.list(dir)?.into_iter().filter(|entry| !entry.is_dir);
    Ok(files.filter_map(|file| file.name.strip_prefix(PREFIX).map(str::to_owned)).collect())
}

const PREFIX: &str = "thalweg.safeguard.";
