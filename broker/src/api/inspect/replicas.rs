//! Inspect requests about the integrity of this broker's replicas: see [`thalweg_inspect::replicas`].

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use thalweg_inspect::replicas::{ReplicaChecksum, ReplicaExtent, ReplicaProblem, ReplicaRequest};
use thalweg_model::{ErrorCode, Offset, PartitionIndex, ProducerId, Refusal, TopicName, TopicPartition};
use thalweg_proto::v1;
use thalweg_proto::v1::replicas_client::ReplicasClient;
use thalweg_storage::LogConfig;

use crate::api::admin_calls::refused;
use crate::api::services::Services;
use crate::cluster::rpc::in_time;
use crate::partition::partitions::Partition;
use crate::partition::replication::integrity::{Cause, Job};
use crate::partition::replication::scrubber::{self, CheckError};

pub(crate) async fn handle(services: &Services, subject: &str) -> Result<Value, Refusal> {
    let invalid = |message: String| Refusal::new(ErrorCode::InvalidRequest, message);
    let tp = |topic: &str, index| match TopicName::new(topic) {
        Ok(name) => Ok(TopicPartition::new(name, PartitionIndex(index))),
        Err(error) => Err(invalid(error.to_string())),
    };
    Ok(match serde_json::from_str(subject).map_err(|error| invalid(error.to_string()))? {
        ReplicaRequest::AutomaticPlans => json!(super::placement::automatic_plans(services)),
        ReplicaRequest::Problems => json!(problems(services)),
        ReplicaRequest::Extent { topic, partition, survey } => {
            json!(extent(services, &tp(&topic, partition)?, survey)?)
        }
        ReplicaRequest::Verify { topic, partition, from, to } => {
            json!(verify(services, &tp(&topic, partition)?, Offset(from)..Offset(to)).await?)
        }
        ReplicaRequest::Producers { topic, partition, after } => {
            let tp = tp(&topic, partition)?;
            let partition = local(services, &tp)?;
            let page = services.workers().ask(&partition, move |writer| {
                writer.log().producers().describe(ProducerId(after), PAGE_PRODUCERS_MAX)
            });
            json!(page.await.map_err(|_| not_here(&tp))?)
        }
        ReplicaRequest::Elect { topic, partition } => elect(services, topic, partition).await.map(|()| Value::Null)?,
        ReplicaRequest::Rebuild { topic, partition } => {
            rebuild(services, &tp(&topic, partition)?).await.map(|()| Value::Null)?
        }
    })
}

fn problems(services: &Services) -> Vec<ReplicaProblem> {
    let (image, state) = (services.image(), services.partitions.integrity.state());
    let damaged = state.damaged.iter().map(|(tp, replica)| (tp, replica.cause.to_string(), false));
    let ahead = state.ahead.iter().map(|(tp, reason)| (tp, reason.clone(), true));
    let problems = damaged.chain(ahead).map(|(tp, reason, is_ahead)| ReplicaProblem {
        topic: tp.topic.to_string(),
        partition: tp.partition.0,
        reason,
        is_ahead,
        has_leader: image.partition(tp.topic.as_str(), tp.partition).is_some_and(|found| found.leader.is_some()),
    });
    problems.collect()
}

fn extent(services: &Services, tp: &TopicPartition, survey: bool) -> Result<ReplicaExtent, Refusal> {
    let mut state = services.partitions.integrity.state();
    let Some(replica) = state.damaged.get_mut(tp) else {
        let partition = local(services, tp)?;
        let (visible, end) = (partition.visible(), partition.view().log_end_offset());
        return Ok(ReplicaExtent {
            log_start_offset: visible.log_start_offset.0,
            high_watermark: visible.high_watermark.0,
            log_end_offset: end.0,
            last_epoch: partition.view().epoch_for(end.plus(-1)).map(|epoch| epoch.0),
            ..ReplicaExtent::default()
        });
    };
    let mut extent =
        ReplicaExtent { damage: Some(replica.cause.to_string()), is_pending: survey, ..ReplicaExtent::default() };
    let dir = services.dirs().and_then(|dirs| dirs.at(&replica.dir)).filter(|_| survey).cloned();
    match (replica.job.clone(), dir) {
        (_, None) | (Job::Running | Job::Done, _) => {}
        // Given out once: the operator may put files back before the next request.
        (Job::Surveyed(result), Some(_)) => {
            replica.job = Job::None;
            let found = result
                .map_err(|error| Refusal::new(ErrorCode::KafkaStorageError, format!("{tp} cannot be read: {error}")))?;
            (extent.log_start_offset, extent.log_end_offset) = (found.offsets.start.0, found.offsets.end.0);
            extent.lost = found.lost.iter().map(|lost| (lost.start.0, lost.end.0)).collect();
            extent.is_pending = false;
        }
        (Job::None, Some(dir)) => {
            replica.job = Job::Running;
            let config = LogConfig::from_topic(&services.topic_config(&services.image(), tp.topic.as_str()));
            let (integrity, tp) = (Arc::clone(&services.partitions.integrity), tp.clone());
            tokio::task::spawn_blocking(move || {
                integrity.job_ended(&tp, Job::Surveyed(dir.survey(&tp, &config).map_err(|error| error.to_string())));
            });
        }
    }
    Ok(extent)
}

async fn verify(services: &Services, tp: &TopicPartition, offsets: Range<Offset>) -> Result<ReplicaChecksum, Refusal> {
    match scrubber::verify(services.workers(), &local(services, tp)?, offsets.clone(), VERIFY_BYTES).await {
        Ok((log_start_offset, verified)) => Ok(ReplicaChecksum {
            from: offsets.start.max(log_start_offset).0,
            next_offset: verified.next_offset.0,
            bytes: verified.bytes,
            checksum: verified.checksum,
            damage: None,
        }),
        Err(CheckError::Damaged(reason)) => Ok(ReplicaChecksum { damage: Some(reason), ..ReplicaChecksum::default() }),
        Err(error) => Err(Refusal::new(ErrorCode::KafkaStorageError, error.to_string())),
    }
}

async fn elect(services: &Services, topic: String, partition: i32) -> Result<(), Refusal> {
    let request = v1::ElectReplicaRequest { topic, partition, broker_id: services.node_id().0 };
    let call = services.coordinators.call_change(CALL_TIMEOUT, |channel| {
        let request = request.clone();
        async move { in_time(CALL_TIMEOUT, ReplicasClient::new(channel).elect_replica(request)).await }
    });
    let response = call.await.map_err(|error| Refusal::new(error.admin_code(), error.to_string()))?;
    refused(response.error.as_ref())?;
    services.applied(response.index).await;
    Ok(())
}

async fn rebuild(services: &Services, tp: &TopicPartition) -> Result<(), Refusal> {
    services.catch_up.require().await?;
    let (image, partition) = (Arc::clone(&services.image()), local(services, tp)?);
    let registered = image.partition(tp.topic.as_str(), tp.partition);
    if !registered.is_some_and(|found| found.isr.iter().any(|id| *id != services.node_id())) {
        return Err(Refusal::new(
            ErrorCode::NotEnoughReplicas,
            format!("no other replica of {tp} is in sync, so there is nothing to copy from"),
        ));
    }
    let taken = services.workers().ask(&partition, |writer| writer.take_out_of_service(Cause::Operator));
    taken.await.map_err(|_| not_here(tp))
}

fn local(services: &Services, tp: &TopicPartition) -> Result<Arc<Partition>, Refusal> {
    let partition = services.partitions.partition(tp.topic.as_str(), tp.partition);
    partition.filter(|partition| !partition.is_offline()).ok_or_else(|| not_here(tp))
}

fn not_here(tp: &TopicPartition) -> Refusal {
    Refusal::new(ErrorCode::ReplicaNotAvailable, format!("it has no replica of {tp} in service"))
}

/// The same on every broker, so that equal replicas end a step at the same offset.
const VERIFY_BYTES: u64 = 16 << 20;
const PAGE_PRODUCERS_MAX: usize = 5_000;
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
