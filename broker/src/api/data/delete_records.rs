//! DeleteRecords (key 21, versions 0-2): moves a partition's log start offset up.
//!
//! -1 means the high watermark; beyond it, or below -1, is error 1. The answer names the new start, once it is durable. A topic
//! that is only compacted keeps the last record of each key, so its records are not deleted by offset (44, as Kafka does).
//! Nor are those of a topic with `deletion.protection`.
//!
//! The response also waits for the in-sync followers, so that a failover does not bring the records back. A tiered partition
//! commits its new start through the coordinators instead (REPLICATION S3).

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_model::{Backoff, ErrorCode, LeaderEpoch, MonoTime, Offset};
use thalweg_wire::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use thalweg_wire::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use tokio::time::Instant;

use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::partition::holds::Cause;
use crate::partition::partitions::Partition;
use crate::partition::trim::{LocalStart, TO_HIGH_WATERMARK, raise_log_start};
use crate::partition::writer::PartitionWriter;

pub(crate) async fn handle(
    services: &Services,
    _: &RequestContext,
    request: DeleteRecordsRequest,
) -> DeleteRecordsResponse {
    // Else: 1. a topic becomes compacted or protected, or is deleted and created again; 2. this broker has not applied
    // that yet; 3. it deletes the records.
    let is_current = match services.may_lead() {
        true => services.catch_up.require().await.map_err(|refusal| refusal.code),
        false => Err(ErrorCode::NotLeaderOrFollower),
    };
    let deadline = Instant::now() + Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let began = services.clock.mono();
    let mut asked = Vec::new();
    for topic in &request.topics {
        asked.extend(topic.partitions.iter().map(|partition| (&topic.name, partition)));
    }
    let mut results = Vec::with_capacity(asked.len());
    for chunk in asked.chunks(IN_FLIGHT_MAX) {
        let moves = chunk.iter().map(|(topic, partition)| async move {
            is_current?;
            move_start(services, topic, partition, began, deadline).await
        });
        let moved = join_all(moves).await;
        // A checkpoint holds every log of its directory, so it is written once for all of them.
        let mut checkpoints = BTreeMap::new();
        let moved = Vec::from_iter(
            moved.into_iter().map(|one| one.map(|(partition, start)| (partition.dir(), partition, start))),
        );
        for (dir, ..) in moved.iter().flatten().filter(|(.., start)| !start.is_durable) {
            if let Entry::Vacant(entry) = checkpoints.entry(dir.clone()) {
                entry.insert(services.checkpoint_log_starts(dir).await);
            }
        }
        let checkpoints = &checkpoints;
        let outcomes = join_all(moved.into_iter().map(|moved| async move {
            let (dir, partition, start) = moved?;
            if !start.is_durable {
                checkpoints[&dir]?;
            }
            if partition.tier.load().is_some_and(|tier| tier.history().is_some()) {
                return Ok(partition.log_start_offset());
            }
            wait_for_followers(services, &partition, start.offset, deadline).await?;
            Ok(start.offset)
        }))
        .await;
        results.extend(chunk.iter().zip(outcomes).map(|((_, partition), outcome)| result_of(partition, outcome)));
    }
    let mut results = results.into_iter();
    let topics = request.topics.into_iter().map(|topic| DeleteRecordsTopicResult {
        name: topic.name,
        partitions: results.by_ref().take(topic.partitions.len()).collect(),
    });
    DeleteRecordsResponse { topics: topics.collect(), ..Default::default() }
}

/// Each deletion in flight takes about 4 KiB.
const IN_FLIGHT_MAX: usize = 10_000;

fn result_of(partition: &DeleteRecordsPartition, outcome: Result<Offset, ErrorCode>) -> DeleteRecordsPartitionResult {
    let (low_watermark, error) = match outcome {
        Ok(start) => (start, ErrorCode::None),
        Err(error) => (Offset::NONE, error),
    };
    DeleteRecordsPartitionResult {
        partition_index: partition.partition_index,
        low_watermark: low_watermark.0,
        error_code: error.code(),
    }
}

/// Returns the partition and its new local start.
async fn move_start(
    services: &Services,
    topic: &str,
    asked: &DeleteRecordsPartition,
    began: MonoTime,
    deadline: Instant,
) -> Result<(Arc<Partition>, LocalStart), ErrorCode> {
    let partition = services.led_partition(topic, asked.partition_index, LeaderEpoch::NONE)?;
    let policy = partition.config().cleanup_policy;
    if (policy.compact && !policy.delete) || services.next_image().is_protected(topic) {
        return Err(ErrorCode::PolicyViolation);
    }
    let answer = Box::pin(services.answer_for(&partition, began)).await;
    let (hold, before) = (partition.hold(&answer, services.clock.mono()), partition.log_start_offset());

    // The end is fixed before the last check, so that a later pause cannot extend the deletion to newer records.
    let until =
        if Offset(asked.offset) == TO_HIGH_WATERMARK { partition.high_watermark() } else { Offset(asked.offset) };
    services.led_partition(topic, asked.partition_index, LeaderEpoch::NONE)?;
    let start = raise_log_start(services, &partition, until, deadline).await?;
    services.note_deleted(&partition, &hold, before..partition.log_start_offset(), Cause::Trim);
    Ok((partition, start))
}

async fn wait_for_followers(
    services: &Services,
    partition: &Arc<Partition>,
    start: Offset,
    deadline: Instant,
) -> Result<(), ErrorCode> {
    let mut backoff = Backoff::from_millis(5, 200);
    loop {
        let is_done = services.workers().ask(partition, move |writer: &mut PartitionWriter| {
            writer.replica().leader().map(|leader| leader.followers_start_at(start))
        });
        if is_done.await.ok().flatten().ok_or(ErrorCode::NotLeaderOrFollower)? {
            return Ok(());
        }
        if Instant::now() >= deadline {
            return Err(ErrorCode::RequestTimedOut);
        }
        tokio::time::sleep_until(deadline.min(Instant::now() + backoff.next(0.0))).await;
    }
}
