//! The health requests of the Inspect API: the coordinators' state, this broker's state, and its stray directories.

use std::path::Path;
use std::sync::Arc;

use thalweg_inspect::health::{BrokerHealth, QuorumReport, Stray, VoterRack};
use thalweg_inspect::obstacles::{Obstacles, Slowness};
use thalweg_model::{ErrorCode, PartitionIndex, Refusal};
use thalweg_proto::v1::SlowStage;
use thalweg_storage::KeptLog;
use tracing::info;

use crate::api::access::Access;
use crate::api::admin_calls;
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::cluster::quorum_probe;
use crate::config::keys;
use crate::partition::disk::log_dirs::LogDirs;

pub(super) async fn quorum(services: &Services) -> QuorumReport {
    let cluster_id = Arc::clone(&services.image().cluster_id);
    quorum_probe::survey(services.coordinators.addresses(), &cluster_id, services.node_tls()).await
}

pub(super) async fn voter_racks(services: &Services) -> Result<Vec<VoterRack>, Refusal> {
    let view = admin_calls::describe_coordinators(services).await?;
    Ok(quorum_probe::voter_racks(&view, services.node_tls()).await)
}

pub(super) async fn broker(services: &Services) -> BrokerHealth {
    BrokerHealth {
        coordinator_id: services.local_coordinator.get().copied(),
        is_cut_off: !services.may_lead(),
        reserve_bytes: services.config.properties.read(keys::LOG_DIR_RESERVE_BYTES),
        shortage: services.resources.shortage(),
        strays: on_disks(services, strays).await.unwrap_or_default(),
    }
}

/// Must not touch a disk or wait for another node.
pub(super) fn obstacles(services: &Services, cx: &RequestContext) -> Obstacles {
    let image = services.image();
    let fenced = image.brokers.iter().filter(|(_, broker)| broker.fenced);
    let fenced = fenced
        .filter_map(|(id, broker)| Some((id.0, cx.connection.advertised_address(services, *id, broker)?.to_string())));

    let mut refusals = services.refusals.recent_requests(services);
    let mut conversions = services.refusals.recent_conversions(services);
    if let Some(access) = Access::of(services, cx) {
        access.filter_refusals(&mut refusals);
        access.filter_refusals(&mut conversions);
    }

    Obstacles {
        refusals,
        conversions,
        disks: services.disks.delays(),
        writes: services.disks.writes.lock().clone(),
        usage: services.limit_usage.report(services),
        overruled_settings: services.overruled_settings(),
        node_id: services.node_id().0,
        fenced_addresses: fenced.collect(),
        unreached: services.reach().unreached().iter().map(|peer| peer.broker_id).collect(),
        coordinator_id: services.local_coordinator.get().copied(),
        limits: services.refusals.recent(services),
        saturated: services.saturation.report(),
        token_keys: Some(services.token_validators().iter().map(|tokens| tokens.report(&services.clock)).collect()),
        lagging_brokers: Some(services.partitions.connectivity.lagging_brokers(services.clock.mono())),
        slowness: image.slow_mark_of(services.node_id()).map(|mark| Slowness {
            median_ms: mark.median_ms,
            peers_median_ms: mark.peers_median_ms,
            is_excluded: mark.stage() == SlowStage::Excluded,
        }),
    }
}

/// Deletes one stray directory. `name` is only compared with the listing; it never becomes a path by itself.
///
/// # Errors
/// No stray directory has this name, its partition has no leader, no coordinator confirms that it has one, or the disk fails.
pub(super) async fn delete_stray(services: &Services, name: String) -> Result<(), Refusal> {
    services.catch_up.require().await?;
    if let Some((topic, index)) = partition_of(&name)
        && services.image().partition(topic, index).is_some_and(|partition| partition.leader.is_none())
    {
        let message =
            format!("{topic}-{index} has no leader, so {name} may hold its last copy; recover the partition first");
        return Err(Refusal::new(ErrorCode::PolicyViolation, message));
    }
    let delete = move |dirs: &LogDirs| {
        let stray = strays(dirs).into_iter().find(|stray| stray.name == name);
        let stray = stray
            .ok_or_else(|| Refusal::new(ErrorCode::InvalidRequest, format!("there is no stray directory {name}")))?;
        let path = Path::new(&stray.log_dir).join(&stray.name);
        let failed =
            |error| Refusal::new(ErrorCode::KafkaStorageError, format!("cannot delete {}: {error}", path.display()));
        // One by one, because a single long operation would count as a stuck disk.
        for file in dirs.disk().list(&path).map_err(failed)?.iter().filter(|entry| !entry.is_dir) {
            dirs.disk().remove_file(&path.join(&file.name)).map_err(failed)?;
        }
        dirs.disk().remove_dir_all(&path).map_err(failed)?;
        info!(path = %path.display(), size_bytes = stray.size_bytes, "stray directory deleted on request");
        Ok(())
    };
    on_disks(services, delete)
        .await
        .unwrap_or_else(|| Err(Refusal::new(ErrorCode::KafkaStorageError, "the broker is shutting down")))
}

/// `None` before the directories are open, and at shutdown.
pub(super) async fn on_disks<T: Send + 'static>(
    services: &Services,
    work: impl FnOnce(&LogDirs) -> T + Send + 'static,
) -> Option<T> {
    let dirs = Arc::clone(services.dirs()?);
    tokio::task::spawn_blocking(move || work(&dirs)).await.ok()
}

/// Leaves out offline log directories, the logs of restorable topics, and the damaged copies that a repair removes by itself.
fn strays(dirs: &LogDirs) -> Vec<Stray> {
    let list = |path: &Path| dirs.disk().list(path).unwrap_or_default();
    let mut strays = Vec::new();
    for dir in dirs.all().iter().filter(|dir| !dir.is_offline()) {
        for entry in list(dir.path()) {
            let is_managed = entry.name.ends_with("-damaged-stray") || KeptLog::is_name(&entry.name);
            if entry.is_dir && entry.name.ends_with("-stray") && !is_managed {
                let size_bytes = list(&dir.path().join(&entry.name)).iter().map(|file| file.len).sum();
                strays.push(Stray { log_dir: dir.path().display().to_string(), name: entry.name, size_bytes });
            }
        }
    }
    strays
}

/// From `TOPIC-PARTITION.ID-stray`.
fn partition_of(name: &str) -> Option<(&str, PartitionIndex)> {
    let (topic, index) = name.rsplit_once('.')?.0.rsplit_once('-')?;
    Some((topic, PartitionIndex(index.parse().ok()?)))
}
