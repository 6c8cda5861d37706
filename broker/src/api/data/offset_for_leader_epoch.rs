//! OffsetForLeaderEpoch (key 23, versions 0-4): where a leader epoch ended, so that a client can tell whether its position
//! still exists (KIP-320).
//!
//! Only the leader answers; other brokers give error 6. The result is the largest known epoch up to the requested one,
//! with its end offset. Both are -1 if there is none, or if the requested epoch is above the current one. Replica ids
//! are ignored. Epochs below the local start are read from the bucket; if it does not answer in time, that is error 56.
//! A request that names a newer leader epoch than this broker knows waits for it; see [`super::epoch_wait`].

use std::sync::Arc;

use thalweg_model::{ErrorCode, LeaderEpoch, MonoTime, Offset};
use thalweg_wire::messages::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderPartition, OffsetForLeaderTopicResult,
};
use thalweg_wire::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};
use tokio::time::Instant;

use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::partition::partitions::Partition;
use crate::partition::tier::read::{LOOKUP_TIMEOUT, TierReader, client_id};
use crate::replication::follower_lease;

pub(crate) async fn handle(
    services: &Services,
    cx: &RequestContext,
    request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let confirmation = {
        let topics = request.topics.iter();
        let mut named =
            topics.flat_map(|one| one.partitions.iter().map(move |asked| (one.topic.as_str(), asked.partition)));
        follower_lease::confirm(services, &mut named)
    };
    let arrived = confirmation.await;

    let (client, deadline) = (client_id(cx.connection.peer), Instant::now() + LOOKUP_TIMEOUT);
    // Starts all downloads, so that they overlap.
    for (topic, asked) in request.topics.iter().flat_map(|one| one.partitions.iter().map(move |asked| (one, asked))) {
        if let Ok(Some(partition)) = find(services, &topic.topic, asked, arrived) {
            let _ = TierReader::new(services, &partition, client).epoch_end(LeaderEpoch(asked.leader_epoch));
        }
    }
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for asked in &topic.partitions {
            let end = match find(services, &topic.topic, asked, arrived) {
                // The client has read another topic of this name, so its position means nothing here (REPLICATION U7).
                Ok(Some(partition)) if is_of_namesake(services, &partition, asked.leader_epoch) => {
                    let start = partition.log_start_offset();
                    Ok(Some((
                        partition
                            .view()
                            .epoch_for(start)
                            .unwrap_or(LeaderEpoch::NONE)
                            .clamp(LeaderEpoch(0), LeaderEpoch(asked.leader_epoch)),
                        start,
                    )))
                }
                Ok(Some(partition)) => {
                    let tier_reader = TierReader::new(services, &partition, client);
                    tier_reader.wait(deadline, || tier_reader.epoch_end(LeaderEpoch(asked.leader_epoch))).await
                }
                other => other.map(|_| None),
            };
            partitions.push(respond(asked.partition, end));
        }
        topics.push(OffsetForLeaderTopicResult { partitions, topic: topic.topic });
    }
    OffsetForLeaderEpochResponse { topics, ..Default::default() }
}

/// `None` for an epoch above the current one.
fn find(
    services: &Services,
    topic: &str,
    asked: &OffsetForLeaderPartition,
    arrived: MonoTime,
) -> Result<Option<Arc<Partition>>, ErrorCode> {
    let partition =
        services.confirmed_partition(topic, asked.partition, LeaderEpoch(asked.current_leader_epoch), arrived)?;
    let leads_in = partition.leader_epoch().ok_or(ErrorCode::NotLeaderOrFollower)?;
    Ok((LeaderEpoch(asked.leader_epoch) <= leads_in).then_some(partition))
}

fn is_of_namesake(services: &Services, partition: &Partition, epoch: i32) -> bool {
    let restoration = services.next_image().restorations.get(&partition.topic_id).copied();
    restoration.is_some_and(|one| (one.unused_epoch.max(0)..one.first_epoch).contains(&epoch))
}

fn respond(partition: i32, end: Result<Option<(LeaderEpoch, Offset)>, ErrorCode>) -> EpochEndOffset {
    let default = EpochEndOffset { partition, ..Default::default() };
    match end.map(|end| end.unwrap_or((LeaderEpoch::NONE, Offset::NONE))) {
        Ok((epoch, end)) => EpochEndOffset { leader_epoch: epoch.0, end_offset: end.0, ..default },
        Err(error) => EpochEndOffset { error_code: error.code(), ..default },
    }
}
