//! The requests that find and validate positions. Each makes one attempt, and has a result for each partition.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_model::{ErrorCode, LeaderEpoch, NodeId, Offset, TopicName, TopicPartition};
use thalweg_wire::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use thalweg_wire::messages::offset_for_leader_epoch::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use thalweg_wire::messages::{ListOffsetsRequest, OffsetForLeaderEpochRequest};

use super::committed::fetch_committed;
use super::partition::PositionVersion;
use super::topic_partition;
use crate::client::{Client, Lane};
use crate::error::{ClientError, Result};
use crate::member::{Coordinator, by_topic, millis};
use crate::offsets::{Isolation, OffsetSpec};

#[derive(Debug)]
pub(super) struct Lookup {
    pub(super) tp: TopicPartition,
    pub(super) position_version: PositionVersion,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) question: Question,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Question {
    Exists,
    Committed,
    Offset(NodeId, OffsetSpec),
    EpochEnd(NodeId, LeaderEpoch),
}

/// Lookups with the same value are sent together.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Request {
    Metadata(TopicName),
    OffsetFetch,
    ListOffsets(NodeId),
    OffsetForLeaderEpoch(NodeId),
}

pub(super) type Found = Option<(Offset, LeaderEpoch)>;
type Results = BTreeMap<TopicPartition, Result<Found>>;

impl Lookup {
    pub(super) fn request(&self) -> Request {
        match self.question {
            Question::Exists => Request::Metadata(self.tp.topic.clone()),
            Question::Committed => Request::OffsetFetch,
            Question::Offset(node, _) => Request::ListOffsets(node),
            Question::EpochEnd(node, _) => Request::OffsetForLeaderEpoch(node),
        }
    }
}

pub(super) async fn look_up(
    client: &Client,
    coordinator: Option<&Coordinator>,
    isolation: Isolation,
    request: Request,
    lookups: Vec<Lookup>,
) -> Vec<(Lookup, Result<Found>)> {
    let mut results = match (request, coordinator) {
        (Request::Metadata(_), _) => check_existence(client, &lookups).await,
        (Request::OffsetFetch, Some(coordinator)) => committed(coordinator, &lookups).await,
        (Request::OffsetFetch, None) => Ok(none_found(&lookups)),
        (Request::ListOffsets(node), _) => list_offsets(client, node, isolation, &lookups).await,
        (Request::OffsetForLeaderEpoch(node), _) => epoch_ends(client, node, &lookups).await,
    };
    let with_result = |lookup: Lookup| {
        let omitted =
            || Err(ClientError::from_code(ErrorCode::UnknownTopicOrPartition.code(), lookup.tp.to_string(), None));
        let result = match &mut results {
            Ok(results) => results.remove(&lookup.tp).unwrap_or_else(omitted),
            Err(error) => Err(error.clone()),
        };
        (lookup, result)
    };
    lookups.into_iter().map(with_result).collect()
}

/// `lookups` are of one topic, ascending.
async fn check_existence(client: &Client, lookups: &[Lookup]) -> Result<Results> {
    for lookup in lookups.last().into_iter().chain(lookups.first()) {
        client.topic_with_partition(lookup.tp.topic.as_str(), lookup.tp.partition.0).await?;
    }
    Ok(none_found(lookups))
}

async fn committed(coordinator: &Coordinator, lookups: &[Lookup]) -> Result<Results> {
    let partitions: Vec<_> = lookups.iter().map(|lookup| lookup.tp.clone()).collect();
    let mut results = none_found(lookups);
    for (tp, committed) in fetch_committed(coordinator, &partitions).await? {
        results.insert(tp, committed.map(|committed| Some((committed.offset, committed.leader_epoch))));
    }
    Ok(results)
}

async fn list_offsets(client: &Client, node: NodeId, isolation: Isolation, lookups: &[Lookup]) -> Result<Results> {
    let topics = request_topics(lookups, |lookup| {
        let Question::Offset(_, spec) = lookup.question else { return None };
        let (partition_index, current_leader_epoch) = (lookup.tp.partition.0, lookup.leader_epoch.0);
        Some(ListOffsetsPartition { partition_index, current_leader_epoch, timestamp: spec.code() })
    });
    let request = ListOffsetsRequest {
        replica_id: -1,
        isolation_level: isolation.code(),
        topics: topics.into_iter().map(|(name, partitions)| ListOffsetsTopic { name, partitions }).collect(),
        timeout_ms: millis(client.config().request_timeout),
    };

    let mut results = Results::new();
    for topic in client.call_node(node, Lane::Control, &request, Duration::ZERO).await?.topics {
        for listed in topic.partitions {
            let tp = topic_partition(&topic.name, listed.partition_index)?;
            let result = found(&tp, listed.error_code, Offset(listed.offset), LeaderEpoch(listed.leader_epoch));
            results.insert(tp, result);
        }
    }
    Ok(results)
}

async fn epoch_ends(client: &Client, node: NodeId, lookups: &[Lookup]) -> Result<Results> {
    let connection = client.connection(node, Lane::Control).await?;
    if connection.version_in::<OffsetForLeaderEpochRequest>(&(FIRST_EPOCH_VERSION_FOR_CONSUMERS..=i16::MAX)).is_err() {
        return Ok(none_found(lookups));
    }
    let topics = request_topics(lookups, |lookup| {
        let Question::EpochEnd(_, epoch) = lookup.question else { return None };
        let (partition, current_leader_epoch) = (lookup.tp.partition.0, lookup.leader_epoch.0);
        Some(OffsetForLeaderPartition { partition, current_leader_epoch, leader_epoch: epoch.0 })
    });
    let topics = topics.into_iter().map(|(topic, partitions)| OffsetForLeaderTopic { topic, partitions }).collect();
    let request = OffsetForLeaderEpochRequest { replica_id: -1, topics };

    let mut results = Results::new();
    for topic in connection.call(&request, Duration::ZERO).await?.topics {
        for end in topic.partitions {
            let tp = topic_partition(&topic.topic, end.partition)?;
            let result = found(&tp, end.error_code, Offset(end.end_offset), LeaderEpoch(end.leader_epoch));
            results.insert(tp, result.map(|found| found.filter(|(_, epoch)| *epoch != LeaderEpoch::NONE)));
        }
    }
    Ok(results)
}

fn request_topics<T>(lookups: &[Lookup], partition: impl Fn(&Lookup) -> Option<T>) -> Vec<(String, Vec<T>)> {
    by_topic(lookups.iter().filter_map(|lookup| Some((lookup.tp.topic.to_string(), partition(lookup)?)))).collect()
}

fn found(tp: &TopicPartition, code: i16, offset: Offset, epoch: LeaderEpoch) -> Result<Found> {
    ClientError::check(code, || tp.to_string(), None)?;
    Ok((offset >= Offset::ZERO).then_some((offset, epoch)))
}

fn none_found(lookups: &[Lookup]) -> Results {
    lookups.iter().map(|lookup| (lookup.tp.clone(), Ok(None))).collect()
}

/// Brokers without this version answer only other brokers.
const FIRST_EPOCH_VERSION_FOR_CONSUMERS: i16 = 3;
