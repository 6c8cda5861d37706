//! Serves `__consumer_offsets`. Requests read it like any topic; these hooks start its writer and hold them until the log is current.

mod log;
pub(crate) mod writer;

use std::time::Duration;

use thalweg_model::{ErrorCode, PartitionIndex};
use tokio::time::Instant;

use crate::api::services::Services;
use crate::api::state::offsets_readers::Reading;
use crate::machine::api::fetch_session::TopicKey;
use crate::machine::api::offsets_topic::{self, NAME};
use crate::partition::fetch::reader::Reader;
use crate::partition::partitions::Partition;

/// See [`offsets_topic::is_managed`]. Other names cost only a comparison.
pub(super) fn is_managed(services: &Services, name: &str) -> bool {
    name == NAME && offsets_topic::is_managed(&services.next_image(), name)
}

/// Counts a request as a reader, if `partition` is that of the topic and this broker leads it.
pub(super) fn enter<'a>(services: &'a Services, partition: &Partition) -> Option<Reading<'a>> {
    let is_led = is_managed(services, partition.topic.as_str()) && partition.leader_epoch().is_some();
    is_led.then(|| services.offsets_readers.enter())
}

/// A fetch of the topic gets error 6, which all clients retry, unless the log follows the coordinator. An old log would look complete.
pub(super) async fn admit_fetch<'a>(services: &'a Services, reader: &mut Reader<'_>) -> Option<Reading<'a>> {
    let partition = reader.partitions().flatten().find(|partition| is_managed(services, partition.topic.as_str()))?;
    let (topic_id, reading) = (partition.topic_id, enter(services, partition));
    let is_current = match &reading {
        // Boxed, so that other connections do not carry its state.
        Some(reading) => Box::pin(reading.is_written(None, FETCH_WAIT)).await,
        None => false,
    };
    if !is_current {
        reader.refuse(|key| {
            let is_ours = match key {
                TopicKey::Name(name) => name.as_str() == NAME,
                TopicKey::Id(id) => *id == topic_id,
            };
            is_ours.then_some(ErrorCode::NotLeaderOrFollower)
        });
    }
    reading
}

/// Waits until the log has every change that was acknowledged before the call.
///
/// # Errors
/// 6 if that takes too long.
pub(super) async fn catch_up(services: &Services) -> Result<(), ErrorCode> {
    let (now, local) = (Instant::now(), || services.partitions.partition(NAME, PartitionIndex(0)));
    // Another broker may have just created the topic for this client, and Burrow does not retry at its start.
    if local().is_none_or(|partition| partition.leader_epoch().is_none()) {
        services.catch_up.prefer().await;
    }
    match local().and_then(|partition| enter(services, &partition)) {
        Some(reading) if !reading.is_written(Some(now), LIST_WAIT).await => Err(ErrorCode::NotLeaderOrFollower),
        Some(_) | None => Ok(()),
    }
}

/// Short, because the request's other partitions wait too.
const FETCH_WAIT: Duration = Duration::from_secs(1);
/// Below the clients' default request timeout of 30 s.
const LIST_WAIT: Duration = Duration::from_secs(20);
