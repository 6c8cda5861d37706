//! Reports the fullest volume, the largest replicas and the busiest partitions to the coordinator, while
//! `rebalance.auto` is on or a broker drains.
//!
//! Uploaded bytes count as free, and a replica counts with the bytes that a move would copy.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_proto::v1::rebalancing_client::RebalancingClient;
use thalweg_proto::{AUTO_REBALANCE_KEY, DISK_REPORT_REPLICAS_MAX, v1};
use tracing::debug;

use crate::api::services::Services;
use crate::cluster::rpc::in_time;
use crate::machine::image::ConfigScope;
use crate::machine::partition::traffic::Counted;
use crate::tier::space;

/// Runs until it is dropped.
pub(super) async fn run(services: Arc<Services>) {
    loop {
        tokio::time::sleep(PERIOD).await;
        if !is_on(&services) {
            continue;
        }
        // A stalled volume can block this call.
        let measuring = Arc::clone(&services);
        let Ok(report) = tokio::task::spawn_blocking(move || measure(&measuring)).await else { continue };
        let call = services.coordinators.call(PERIOD, |channel| {
            let report = report.clone();
            async move { in_time(PERIOD, RebalancingClient::new(channel).report_disk(report)).await }
        });
        if let Err(error) = call.await {
            debug!(%error, "the disk report was not delivered; the next one replaces it");
        }
    }
}

fn is_on(services: &Services) -> bool {
    let image = services.image();
    let value = image.overrides(&ConfigScope::BrokerDefault).get(AUTO_REBALANCE_KEY);
    let is_automatic = value.is_some_and(|text| text.trim().eq_ignore_ascii_case("true"));
    is_automatic || image.brokers.values().any(|broker| broker.draining)
}

fn measure(services: &Services) -> v1::DiskReport {
    let space = space::measure(services);
    let tails =
        BTreeMap::from_iter(space.replicas.iter().map(|one| ((one.topic.clone(), one.partition), one.tail_bytes)));
    let volumes = services.config.log_dirs.iter().filter_map(|path| {
        let dirs = services.dirs()?;
        let uploaded_bytes = space.uploaded_bytes.get(&path.display().to_string()).copied().unwrap_or(0);
        Some((
            path,
            dirs.total_bytes(path).filter(|total| *total > 0)?,
            dirs.free_bytes(path)?.saturating_add(uploaded_bytes),
        ))
    });
    let volumes: Vec<_> = volumes.collect();
    let fullest = volumes.iter().min_by_key(|(_, total, free)| u128::from(*free) * 1_000 / u128::from(*total));
    let (total_bytes, free_bytes) = fullest.map_or((0, 0), |(_, total, free)| (*total, *free));
    let size = |partition: &Arc<crate::partition::partitions::Partition>| v1::ReplicaSize {
        topic_id: Bytes::copy_from_slice(&partition.topic_id.0),
        partition: partition.index.0,
        bytes: tails
            .get(&(partition.topic.to_string(), partition.index.0))
            .copied()
            .unwrap_or_else(|| partition.view().size_bytes()),
        is_on_volume: fullest.is_some_and(|(path, ..)| partition.is_in(path)),
    };
    let mut replicas: Vec<v1::ReplicaSize> = services.partitions.all().iter().map(size).collect();
    replicas.retain(|replica| replica.bytes > 0);
    replicas.sort_unstable_by_key(|replica| Reverse(replica.bytes));
    replicas.truncate(DISK_REPORT_REPLICAS_MAX);
    let (traffic, is_measuring) = traffic(services);
    let broker_id = services.node_id().0;
    v1::DiskReport { broker_id, total_bytes, free_bytes, replicas, traffic, has_traffic: true, is_measuring }
}

/// The busiest of the partitions that this broker leads, and whether one of them is not measured yet. Only lasting traffic
/// counts, because automatic plans would go by the peak of a short read for two days.
fn traffic(services: &Services) -> (Vec<v1::PartitionRates>, bool) {
    let (mut busy, mut is_measuring) = (Vec::new(), false);
    for partition in services.partitions.all().iter().filter(|partition| partition.leader_epoch().is_some()) {
        match partition.leader_traffic(Counted::Lasting, TRAFFIC_SPAN_MIN) {
            None => is_measuring = true,
            Some([0, 0]) => {}
            Some([bytes_in, bytes_out]) => {
                let topic_id = Bytes::copy_from_slice(&partition.topic_id.0);
                busy.push(v1::PartitionRates { topic_id, partition: partition.index.0, bytes_in, bytes_out });
            }
        }
    }
    busy.sort_unstable_by_key(|rates| Reverse(rates.bytes_in.saturating_add(rates.bytes_out)));
    busy.truncate(DISK_REPORT_REPLICAS_MAX);
    (busy, is_measuring)
}

const PERIOD: Duration = Duration::from_secs(5);
/// Clients catch up after a change of leader, and the coordinator would remember that burst as a peak.
const TRAFFIC_SPAN_MIN: Duration = Duration::from_secs(18);
