//! One OffsetCommit request, with an outcome for each partition.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use thalweg_model::collect::CollectTree;
use thalweg_model::{ErrorCode, PartitionIndex, TopicPartition};
use thalweg_wire::messages::OffsetCommitRequest;
use thalweg_wire::messages::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};

use super::commits::{Outcome, Position};
use super::{Coordinator, Generation, by_topic};
use crate::client::Lane;
use crate::error::{ClientError, Result};
use crate::metadata::Metadata;

type Positions = BTreeMap<TopicPartition, Position>;

impl Coordinator {
    /// A broker that takes commits only by name would store a deleted topic's offset for its successor. For such a
    /// broker the ids are compared here, with fresh metadata if `refreshes_ids`.
    pub(super) async fn commit(
        &self,
        generation: &Generation,
        positions: Positions,
        refreshes_ids: bool,
    ) -> BTreeMap<TopicPartition, Outcome> {
        let codes = match self.send_commit(generation, &positions, refreshes_ids).await {
            Ok(codes) => codes,
            Err(error) => return positions.into_keys().map(|tp| (tp, failure(error.clone()))).collect(),
        };

        // The coordinator also calls a topic unknown that it has not heard of yet.
        let is_unknown = |tp: &TopicPartition| codes.get(tp).is_some_and(|code| UNKNOWN_TOPIC_CODES.contains(code));
        let known = self.client.metadata();
        let doubted = positions.iter().filter(|(tp, position)| is_unknown(tp) && !is_deleted(&known, tp, position));
        let fresh = self.look_up(doubted.map(|(tp, _)| tp.topic.to_string()).collect()).await;

        let outcome = |tp: &TopicPartition, position: &Position| {
            let code = codes.get(tp).copied().unwrap_or(ErrorCode::UnknownServerError.code());
            match ClientError::check(code, || format!("commit of {tp} for group {}", self.group_id), None) {
                Ok(()) => Outcome::Stored,
                Err(error) if !is_unknown(tp) => {
                    self.note(&error);
                    failure(error)
                }
                Err(error) if is_deleted(&known, tp, position) || is_deleted(&fresh, tp, position) => {
                    Outcome::TopicDeleted(error)
                }
                Err(error) => Outcome::Retry(error),
            }
        };
        positions.iter().map(|(tp, position)| (tp.clone(), outcome(tp, position))).collect_tree()
    }

    /// Returns the error codes.
    async fn send_commit(
        &self,
        generation: &Generation,
        positions: &Positions,
        refreshes_ids: bool,
    ) -> Result<BTreeMap<TopicPartition, i16>> {
        let lacks_id = positions.values().any(|position| position.topic_id.is_zero());
        let version_max = if lacks_id { LAST_VERSION_WITH_NAMES } else { i16::MAX };
        let version = self.connection(Lane::Group).await?.version_of::<OffsetCommitRequest>(version_max)?;

        let mut codes = BTreeMap::new();
        if version <= LAST_VERSION_WITH_NAMES {
            let with_id = positions.iter().filter(|(_, position)| refreshes_ids && !position.topic_id.is_zero());
            self.look_up(with_id.map(|(tp, _)| tp.topic.to_string()).collect()).await;
            let metadata = self.client.metadata();
            let replaced = positions.iter().filter(|(tp, position)| is_replaced(&metadata, tp, position));
            codes.extend(replaced.map(|(tp, _)| (tp.clone(), ErrorCode::UnknownTopicId.code())));
        }
        if codes.len() == positions.len() {
            return Ok(codes);
        }

        let request = OffsetCommitRequest {
            group_id: self.group_id.clone(),
            generation_id_or_member_epoch: generation.generation_id,
            member_id: generation.member_id.clone(),
            group_instance_id: self.instance_id.clone(),
            topics: request_topics(positions.iter().filter(|(tp, _)| !codes.contains_key(*tp))),
            ..OffsetCommitRequest::default()
        };
        let response = self.call(&request, version).await?;

        let names: BTreeMap<_, _> =
            positions.iter().map(|(tp, position)| (position.topic_id, &tp.topic)).collect_tree();
        for topic in response.topics {
            let name = match names.get(&topic.topic_id) {
                Some(name) if topic.name.is_empty() => (*name).clone(),
                _ => crate::consumer::topic_name(&topic.name)?,
            };
            for partition in topic.partitions {
                let tp = TopicPartition::new(name.clone(), PartitionIndex(partition.partition_index));
                codes.insert(tp, partition.error_code);
            }
        }
        Ok(codes)
    }

    /// Empty unless a broker responds soon.
    async fn look_up(&self, topics: BTreeSet<String>) -> Metadata {
        if topics.is_empty() {
            return Metadata::default();
        }
        let asked = tokio::time::timeout(LOOKUP_TIMEOUT, self.client.ask_topics(Vec::from_iter(topics))).await;
        asked.ok().and_then(Result::ok).unwrap_or_default()
    }
}

fn request_topics<'a>(
    positions: impl Iterator<Item = (&'a TopicPartition, &'a Position)>,
) -> Vec<OffsetCommitRequestTopic> {
    let partitions = positions.map(|(tp, position)| {
        let partition = OffsetCommitRequestPartition {
            partition_index: tp.partition.0,
            committed_offset: position.offset.0,
            committed_leader_epoch: position.leader_epoch.0,
            ..OffsetCommitRequestPartition::default()
        };
        ((&tp.topic, position.topic_id), partition)
    });
    by_topic(partitions)
        .map(|((name, topic_id), partitions)| OffsetCommitRequestTopic { name: name.to_string(), topic_id, partitions })
        .collect()
}

fn failure(error: ClientError) -> Outcome {
    if error.is_retriable() { Outcome::Retry(error) } else { Outcome::Failed(error) }
}

fn is_deleted(metadata: &Metadata, tp: &TopicPartition, position: &Position) -> bool {
    metadata.topic(tp.topic.as_str()).is_some_and(|topic| topic.is_missing()) || is_replaced(metadata, tp, position)
}

fn is_replaced(metadata: &Metadata, tp: &TopicPartition, position: &Position) -> bool {
    !position.topic_id.is_zero() && metadata.topic_id(tp.topic.as_str()).is_some_and(|id| id != position.topic_id)
}

const LAST_VERSION_WITH_NAMES: i16 = 9;
const UNKNOWN_TOPIC_CODES: [i16; 2] = [ErrorCode::UnknownTopicOrPartition as i16, ErrorCode::UnknownTopicId as i16];
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
