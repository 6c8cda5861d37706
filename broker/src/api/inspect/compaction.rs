//! Inspect requests about the compaction of this broker's replicas: see [`thalweg_inspect::compaction`].

use futures_util::future::join_all;
use serde_json::{Value, json};
use thalweg_inspect::compaction::{CompactionRequest, ReplicaCompaction};
use thalweg_model::{ErrorCode, Offset, PartitionIndex, Refusal};

use crate::api::services::Services;
use crate::partition::cleaner::{self, digest, report};
use crate::partition::manager::HasReplicaManager;

pub(crate) async fn handle(services: &Services, subject: &str) -> Result<Value, Refusal> {
    match serde_json::from_str(subject).map_err(|error| Refusal::new(ErrorCode::InvalidRequest, error.to_string()))? {
        CompactionRequest::Status { topic } => Ok(json!(status(services, &topic).await)),
        CompactionRequest::Compact { topic, partitions } => {
            services.catch_up.require().await?;
            compact(services, &topic, &partitions).map(|()| Value::Null)
        }
        CompactionRequest::Digest { topic, partition, from, to, id } => {
            let absent = Refusal::new(
                ErrorCode::ReplicaNotAvailable,
                format!("it has no replica of {topic}-{partition} in service"),
            );
            let partition = services.partitions.partition(&topic, PartitionIndex(partition)).ok_or(absent)?;
            let digest = digest::poll(services.replica_manager(), &partition, id, Offset(from)..Offset(to));
            Ok(json!(digest.transpose().map_err(|error| Refusal::new(ErrorCode::KafkaStorageError, error))?))
        }
    }
}

async fn status(services: &Services, topic: &str) -> Vec<ReplicaCompaction> {
    let Some(topic) = services.partitions.topic(topic) else { return Vec::new() };
    let compacted = Vec::from_iter(topic.partitions().filter(|partition| partition.is_compacted()));
    let mut reports = Vec::new();
    for some in compacted.chunks(REPORTS_AT_ONCE) {
        let asked = Vec::from_iter(some.iter().map(|partition| report::report(services, partition)));
        reports.extend(join_all(asked).await.into_iter().flatten());
    }
    reports
}

fn compact(services: &Services, topic: &str, ends: &[(i32, i64)]) -> Result<(), Refusal> {
    if !services.topic_config(&services.image(), topic).cleanup_policy.compact {
        let message = format!(
            "topic {topic} is not compacted; to delete its keyless records and all but the last of each key, run: \
             thalweg topic alter {topic} --append cleanup.policy=compact"
        );
        return Err(Refusal::new(ErrorCode::PolicyViolation, message));
    }
    cleaner::check_enabled(services)
        .map_err(|disabled| Refusal::new(ErrorCode::PolicyViolation, disabled.to_string()))?;
    for &(index, end) in ends {
        if let Some(partition) = services.partitions.partition(topic, PartitionIndex(index)) {
            services.cleaner.request(&partition, Offset(end));
        }
    }
    Ok(())
}

/// A report waits for its worker, which syncs for the running passes. These wait together.
const REPORTS_AT_ONCE: usize = 128;
