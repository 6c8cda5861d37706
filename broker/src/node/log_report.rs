//! Reports this broker's logs to recovered registries, before it registers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::collect::CollectTree;
use thalweg_proto::headers::with_access;
use thalweg_proto::v1::recovery_client::RecoveryClient;
use thalweg_proto::v1::{
    LogReport, RegisterBrokerRequest, ReportLogsRequest, ReportLogsResponse, ReportedLog, TopicLogs, TopicPartitions,
};
use thalweg_world::disk::Disk;
use thalweg_world::lasting::{LEADER_CHANGE, Lasting};
use tracing::warn;

use super::catalog;
use crate::api::services::Services;
use crate::cluster::coordinator_client::CoordinatorError;
use crate::cluster::rpc::in_time;
use crate::partition::disk::log_dirs::FoundLog;

/// Returns once the broker may register, with the logs that it keeps. Without a recovery this costs one small request.
pub(super) async fn send_if_needed(
    services: &Services,
    disk: &Arc<dyn Disk>,
    registration: &RegisterBrokerRequest,
    mut found: Vec<FoundLog>,
) -> Vec<FoundLog> {
    let mut broker = registration.clone();
    broker.log_dirs.iter_mut().for_each(|dir| dir.replicas.clear());
    let is_safe_without_acls = !services.config.access().opens_without_acls;
    let report = |found: &[FoundLog]| {
        Some(LogReport { broker: Some(broker.clone()), topics: describe(found), is_safe_without_acls })
    };
    let mut request = ReportLogsRequest { report: report(&[]), catalog: None, complete: false };
    let failures = Lasting::new();
    loop {
        match send(services, &request).await {
            Ok(response) if response.done => return found,
            Ok(_) if !request.complete => {
                let (disk, dirs) = (Arc::clone(disk), services.config.log_dirs.clone());
                let catalog = tokio::task::spawn_blocking(move || catalog::read(&*disk, &dirs)).await.ok().flatten();
                request = ReportLogsRequest { report: report(&found), catalog, complete: true };
                continue;
            }
            Ok(response) if !response.set_aside.is_empty() => {
                found = set_aside(found, &response.set_aside).await;
                request.report = report(&found);
            }
            Ok(response) if response.awaited_brokers.is_empty() => {}
            Ok(response) => {
                let ids = response.awaited_brokers.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
                if let Some(lasted_seconds) = failures.failed_as(&ids, std::time::Duration::ZERO) {
                    warn!(
                        lasted_seconds,
                        "the recovered metadata waits for the logs of brokers {ids}; start them, or, if they are lost, stop the \
                     coordinators and run `thalweg coordinator recover --without-brokers {ids}`"
                    );
                }
            }
            // The registration that follows gets the same refusal, and ends the broker.
            Err(CoordinatorError::Foreign { .. }) => return found,
            Err(error) => {
                if let Some(lasted_seconds) = failures.failed_for(LEADER_CHANGE) {
                    warn!(%error, lasted_seconds, "no coordinator takes our registration, trying again");
                }
            }
        }
        tokio::time::sleep(thalweg_model::jittered(RETRY_INTERVAL, rand::random())).await;
    }
}

async fn send(services: &Services, request: &ReportLogsRequest) -> Result<ReportLogsResponse, CoordinatorError> {
    let timeout = if request.complete { REPORT_TIMEOUT } else { PROBE_TIMEOUT };
    let call = services.coordinators.call(PROBE_TIMEOUT, |channel| {
        let request = with_access(request.clone(), Some(services.config.access()));
        async move { in_time(timeout, RecoveryClient::new(channel).report_logs(request)).await }
    });
    call.await
}

fn describe(found: &[FoundLog]) -> Vec<TopicLogs> {
    let mut topics = BTreeMap::new();
    for log in found.iter().map(|found| &found.log) {
        let topic = topics.entry(log.topic_id()).or_insert_with(|| TopicLogs {
            name: log.topic_partition().topic.as_str().to_owned(),
            topic_id: log.topic_id().0.to_vec().into(),
            logs: Vec::new(),
        });
        topic.logs.push(ReportedLog {
            partition: log.topic_partition().partition.0,
            leader_epoch: log.latest_epoch().map_or(-1, |epoch| epoch.0),
            log_end_offset: log.log_end_offset().0,
        });
    }
    topics.into_values().collect()
}

/// Returns the logs that are not named.
async fn set_aside(found: Vec<FoundLog>, topics: &[TopicPartitions]) -> Vec<FoundLog> {
    let named: BTreeSet<(&[u8], i32)> = topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|index| (&topic.topic_id[..], *index)))
        .collect_tree();
    let (superseded, kept): (Vec<_>, Vec<_>) = found
        .into_iter()
        .partition(|one| named.contains(&(&one.log.topic_id().0[..], one.log.topic_partition().partition.0)));
    // Cancelled only at shutdown.
    let _ = tokio::task::spawn_blocking(move || FoundLog::set_aside_all(superseded)).await;
    kept
}

const PROBE_TIMEOUT: Duration = Duration::from_secs(4);
const REPORT_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
