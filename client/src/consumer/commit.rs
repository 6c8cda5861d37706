//! Committed offsets: stored by the group's coordinator, read when partitions are taken up.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use thalweg_model::{ErrorCode, LeaderEpoch, Offset, TopicPartition};
use thalweg_wire::messages::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use thalweg_wire::messages::offset_fetch::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use thalweg_wire::messages::{OffsetCommitRequest, OffsetFetchRequest, OffsetFetchResponse};
use tokio::task::JoinHandle;
use tracing::{debug, warn};

use super::group::{Group, Shared};
use super::membership::Generation;
use super::{Consumer, topic_partition};
use crate::client::Lane;
use crate::error::{ClientError, Result};

/// A group's stored position in a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The next record to read.
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
    /// The application's own text.
    pub metadata: String,
}

impl Consumer {
    /// Stores the positions of all partitions: everything that polls gave counts as processed.
    ///
    /// # Errors
    /// The member was expelled or the group moved on: poll, and records since the last commit come again.
    pub async fn commit(&mut self) -> Result<()> {
        let positions = self.positions.positions();
        self.commit_offsets(&positions).await
    }

    /// Stores these offsets: the next record to read, not the last one read.
    ///
    /// # Errors
    /// As [`Consumer::commit`].
    pub async fn commit_offsets(&mut self, offsets: &BTreeMap<TopicPartition, Offset>) -> Result<()> {
        self.need_group()?.commit(offsets).await
    }

    /// As [`Consumer::commit`], in the background. A later commit may overtake it.
    ///
    /// # Errors
    /// There is no group.
    pub fn commit_in_background(&mut self) -> Result<JoinHandle<Result<()>>> {
        let positions = self.positions.positions();
        let shared = std::sync::Arc::clone(&self.need_group()?.shared);
        let revocation_count = shared.revocation_count();
        Ok(tokio::spawn(async move { shared.commit(&positions, revocation_count).await }))
    }

    /// The group's stored offsets of these partitions; one without is left out. Waits, up to the request timeout, for
    /// open transactions that hold one of these offsets.
    ///
    /// # Errors
    /// There is no group, or its coordinator does not answer.
    pub async fn committed(&self, partitions: &[TopicPartition]) -> Result<BTreeMap<TopicPartition, CommittedOffset>> {
        self.need_group()?.committed(Some(partitions)).await
    }

    /// Starts a commit in the background when it is due.
    pub(super) fn auto_commit(&mut self) {
        let (Some(every), Some(at), Some(group)) = (self.config.auto_commit, self.next_auto_commit, &self.group) else {
            return;
        };
        if Instant::now() < at {
            return;
        }
        self.next_auto_commit = Some(Instant::now() + every);
        let positions = self.positions.positions();
        let is_classic_member = group.is_subscribed() && group.shared.member.is_none();
        if positions.is_empty() || (is_classic_member && !group.shared.membership().is_stable()) {
            return;
        }
        let shared = std::sync::Arc::clone(&group.shared);
        let revocation_count = shared.revocation_count();
        tokio::spawn(async move {
            if let Err(error) = shared.commit(&positions, revocation_count).await {
                warn!(group = shared.group_id, %error, "positions not committed");
            }
        });
    }

    pub(super) fn need_group(&self) -> Result<&Group> {
        self.group.as_ref().ok_or_else(|| ClientError::InvalidUse {
            what: "a consumer without a group has no committed offsets".to_owned(),
            remedy: "set group_id".to_owned(),
        })
    }
}

impl Group {
    pub(super) async fn commit(&self, offsets: &BTreeMap<TopicPartition, Offset>) -> Result<()> {
        self.shared.commit(offsets, self.shared.revocation_count()).await
    }

    /// `None` for every partition that the group has an offset of.
    pub(super) async fn committed(
        &self,
        partitions: Option<&[TopicPartition]>,
    ) -> Result<BTreeMap<TopicPartition, CommittedOffset>> {
        self.shared.committed(partitions).await
    }
}

impl Shared {
    fn revocation_count(&self) -> u64 {
        self.member.as_ref().map_or(0, |member| member.lock().state.revocation_count)
    }

    /// `revocation_count` is that of the moment when `offsets` were taken.
    async fn commit(&self, offsets: &BTreeMap<TopicPartition, Offset>, revocation_count: u64) -> Result<()> {
        if offsets.is_empty() {
            return Ok(());
        }
        let Some(member) = self.member.as_ref().filter(|member| member.lock().state.subscription().is_some()) else {
            let generation = self.membership().generation();
            return self.commit_as(generation, offsets).await;
        };
        let mut backoff = self.client.backoff();
        let deadline = Instant::now() + self.client.config().request_timeout;
        loop {
            let generation_id = {
                let state = &member.lock().state;
                if state.is_lost || state.revocation_count != revocation_count {
                    return Err(self.error(ErrorCode::FencedMemberEpoch));
                }
                state.epoch
            };
            let result = self.commit_as(Generation { member_id: member.id.clone(), generation_id }, offsets).await;
            let Err(error) = result else { return Ok(()) };
            // A heartbeat brings the new epoch, or shows that the member was removed.
            member.due.notify_one();
            if error.code() != Some(ErrorCode::StaleMemberEpoch) || Instant::now() >= deadline {
                return Err(error);
            }
            tokio::time::sleep(backoff.next(rand::random())).await;
        }
    }

    /// Commits; tries again when the coordinator moves, until the request timeout.
    async fn commit_as(&self, generation: Generation, offsets: &BTreeMap<TopicPartition, Offset>) -> Result<()> {
        let mut request = OffsetCommitRequest {
            group_id: self.group_id.clone(),
            generation_id_or_member_epoch: generation.generation_id,
            member_id: generation.member_id.clone(),
            group_instance_id: self.instance_id.clone(),
            topics: commit_topics(offsets.iter().map(|(tp, offset)| (tp, *offset, ""))),
            ..OffsetCommitRequest::default()
        };
        if let Some(member) = &self.member {
            // The ids keep a position in a deleted topic from being stored for a new topic of the same name.
            let ids = member.lock().owned_topic_ids();
            for topic in &mut request.topics {
                topic.topic_id = ids.get(&topic.name).copied().unwrap_or_default();
            }
        }
        let lacks_id = request.topics.iter().any(|topic| topic.topic_id.is_zero());
        let version_max = if lacks_id { COMMIT_VERSION_WITH_NAMES } else { i16::MAX };
        self.retrying(|| async {
            let answer = self.call(Lane::Group(self.owner), &request, version_max, Duration::ZERO).await?;
            let failed = answer.topics.iter().find_map(|topic| {
                let partition = topic.partitions.iter().find(|partition| partition.error_code != 0)?;
                let by_id = request.topics.iter().find(|sent| topic.name.is_empty() && sent.topic_id == topic.topic_id);
                Some((by_id.map_or(&topic.name, |sent| &sent.name), partition.partition_index, partition.error_code))
            });
            let Some((topic, partition, error_code)) = failed else { return Ok(()) };
            let code = ErrorCode::from_code(error_code).unwrap_or(ErrorCode::UnknownServerError);
            let next = self.membership().on_commit_answer(code, &generation);
            // The caller gets the error; only a rebalance is for the consumer to see.
            if next != super::membership::Next::Fail {
                self.follow(next, code);
            }
            let subject = format!("commit of {topic}-{partition} for group {}", self.group_id);
            Err(ClientError::from_code(error_code, subject, None))
        })
        .await
    }

    pub(super) async fn committed(
        &self,
        partitions: Option<&[TopicPartition]>,
    ) -> Result<BTreeMap<TopicPartition, CommittedOffset>> {
        self.fetch_offsets(partitions, |response| committed_of(&self.group_id, response)).await
    }

    /// Does not wait for open transactions: the second value has the partitions whose offset one of them holds (KIP-447).
    pub(super) async fn committed_or_unstable(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<(BTreeMap<TopicPartition, CommittedOffset>, BTreeSet<TopicPartition>)> {
        self.fetch_offsets(Some(partitions), |mut response| {
            let unstable = take_unstable(&mut response)?;
            Ok((committed_of(&self.group_id, response)?, unstable))
        })
        .await
    }

    async fn fetch_offsets<T>(
        &self,
        partitions: Option<&[TopicPartition]>,
        read: impl Fn(OffsetFetchResponse) -> Result<T>,
    ) -> Result<T> {
        let mut topics: Option<BTreeMap<&str, Vec<i32>>> = partitions.map(|_| BTreeMap::new());
        for tp in partitions.into_iter().flatten() {
            if let Some(topics) = &mut topics {
                topics.entry(tp.topic.as_str()).or_default().push(tp.partition.0);
            }
        }
        let request = OffsetFetchRequest {
            group_id: self.group_id.clone(),
            topics: topics.as_ref().map(|topics| {
                let topic = |(name, indexes): (&&str, &Vec<i32>)| OffsetFetchRequestTopic {
                    name: (*name).to_owned(),
                    partition_indexes: indexes.clone(),
                };
                topics.iter().map(topic).collect()
            }),
            groups: vec![OffsetFetchRequestGroup {
                group_id: self.group_id.clone(),
                topics: topics.map(|topics| {
                    let topic = |(name, partition_indexes): (&str, _)| OffsetFetchRequestTopics {
                        name: name.to_owned(),
                        partition_indexes,
                        ..OffsetFetchRequestTopics::default()
                    };
                    topics.into_iter().map(topic).collect()
                }),
                ..OffsetFetchRequestGroup::default()
            }],
            require_stable: true,
        };
        self.retrying(|| async {
            let answer = self.call(Lane::Group(self.owner), &request, FETCH_VERSION_WITH_NAMES, Duration::ZERO).await?;
            read(answer)
        })
        .await
    }

    /// Tries again after errors that pass, asking for the coordinator where that is what they say.
    async fn retrying<T, F>(&self, call: impl Fn() -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let mut backoff = self.client.backoff();
        let deadline = Instant::now() + self.client.config().request_timeout;
        loop {
            match call().await {
                Err(error) if error.is_retriable() && Instant::now() < deadline => {
                    debug!(group = self.group_id, %error, "trying again");
                    if matches!(error.code(), Some(ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable)) {
                        self.forget_coordinator();
                    }
                    tokio::time::sleep(backoff.next(rand::random())).await;
                }
                result => return result,
            }
        }
    }
}

/// What a commit request holds of offsets and the application's text beside each.
pub(crate) fn commit_topics<'a>(
    offsets: impl IntoIterator<Item = (&'a TopicPartition, Offset, &'a str)>,
) -> Vec<OffsetCommitRequestTopic> {
    let mut topics: BTreeMap<&str, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
    for (tp, offset, metadata) in offsets {
        topics.entry(tp.topic.as_str()).or_default().push(OffsetCommitRequestPartition {
            partition_index: tp.partition.0,
            committed_offset: offset.0,
            committed_leader_epoch: LeaderEpoch::NONE.0,
            committed_metadata: Some(metadata.to_owned()),
        });
    }
    let topic = |(name, partitions): (&str, _)| OffsetCommitRequestTopic {
        name: name.to_owned(),
        partitions,
        ..OffsetCommitRequestTopic::default()
    };
    topics.into_iter().map(topic).collect()
}

fn take_unstable(response: &mut OffsetFetchResponse) -> Result<BTreeSet<TopicPartition>> {
    let code = ErrorCode::UnstableOffsetCommit as i16;
    let mut unstable = BTreeSet::new();
    for topic in &mut response.topics {
        for partition in topic.partitions.extract_if(.., |partition| partition.error_code == code) {
            unstable.insert(topic_partition(&topic.name, partition.partition_index)?);
        }
    }
    for topic in response.groups.iter_mut().flat_map(|group| &mut group.topics) {
        for partition in topic.partitions.extract_if(.., |partition| partition.error_code == code) {
            unstable.insert(topic_partition(&topic.name, partition.partition_index)?);
        }
    }
    Ok(unstable)
}

/// The offsets in an answer; partitions without one are left out.
pub(crate) fn committed_of(
    group_id: &str,
    answer: OffsetFetchResponse,
) -> Result<BTreeMap<TopicPartition, CommittedOffset>> {
    let subject = || format!("offsets of group {group_id}");
    ClientError::check(answer.error_code, subject, None)?;
    let mut found = BTreeMap::new();
    let mut take = |topic: &str, partition: i32, code: i16, offset: i64, epoch: i32, metadata: Option<String>| {
        ClientError::check(code, || format!("offset of {topic}-{partition} in group {group_id}"), None)?;
        if offset >= 0 {
            let metadata = metadata.unwrap_or_default();
            let committed = CommittedOffset { offset: Offset(offset), leader_epoch: LeaderEpoch(epoch), metadata };
            found.insert(topic_partition(topic, partition)?, committed);
        }
        Ok::<(), ClientError>(())
    };
    for topic in answer.topics {
        for p in topic.partitions {
            take(
                &topic.name,
                p.partition_index,
                p.error_code,
                p.committed_offset,
                p.committed_leader_epoch,
                p.metadata,
            )?;
        }
    }
    for group in answer.groups {
        ClientError::check(group.error_code, subject, None)?;
        for topic in group.topics {
            for p in topic.partitions {
                let epoch = p.committed_leader_epoch;
                take(&topic.name, p.partition_index, p.error_code, p.committed_offset, epoch, p.metadata)?;
            }
        }
    }
    Ok(found)
}

/// Later versions name topics by id.
const COMMIT_VERSION_WITH_NAMES: i16 = 9;
const FETCH_VERSION_WITH_NAMES: i16 = 9;
