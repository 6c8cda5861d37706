//! The positions and lag of a group of any kind.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_client::admin::{Admin, GroupKind, QueueReport};
use thalweg_client::consumer::{CommittedOffset, topic_partition};
use thalweg_client::{Client, ClientError};
use thalweg_model::{LeaderEpoch, Offset, TopicPartition};

use super::lag::{self, Lag};
use crate::failure::Failure;
use crate::gaps::Gaps;

#[derive(Default)]
pub struct Progress {
    /// For a share group, the start offsets.
    pub committed: BTreeMap<TopicPartition, CommittedOffset>,
    pub lags: BTreeMap<TopicPartition, Lag>,
    /// Only for a share group on Thalweg.
    pub queues: BTreeMap<TopicPartition, QueueReport>,
}

impl Progress {
    /// Covers `partitions` and every partition in which the group has a position.
    pub async fn measure(
        client: &Client,
        group_id: &str,
        kind: GroupKind,
        partitions: BTreeSet<TopicPartition>,
        gaps: &mut Gaps,
    ) -> Result<Progress, Failure> {
        let mut progress = Progress::stored(&client.admin(), group_id, kind).await?;
        progress.read_logs(client, partitions, gaps).await?;
        Ok(progress)
    }

    /// Completes the `lags` of [`Progress::stored`], also for `partitions`.
    pub async fn read_logs(
        &mut self,
        client: &Client,
        mut partitions: BTreeSet<TopicPartition>,
        gaps: &mut Gaps,
    ) -> Result<(), Failure> {
        partitions.extend(self.committed.keys().chain(self.queues.keys()).cloned());
        let offsets = self.committed.iter().map(|(tp, committed)| (tp.clone(), committed.offset)).collect();
        for (tp, measured) in lag::measure(client, &partitions, &offsets, gaps).await? {
            // A share group without a start offset begins where its configuration says.
            if measured.is_from_log_start && self.queues.contains_key(&tp) {
                self.lags.insert(tp, Lag { end: measured.end, recent_count: measured.recent_count, ..Lag::default() });
                continue;
            }
            // A share group may have finished records above its start offset, so the broker's count applies.
            let records = self.lags.get(&tp).map_or(measured.records, |reported| reported.records);
            self.lags.insert(tp, Lag { records, ..measured });
        }
        Ok(())
    }

    pub fn retain_topic(&mut self, topic: &str) {
        self.committed.retain(|tp, _| tp.topic.as_str() == topic);
        self.lags.retain(|tp, _| tp.topic.as_str() == topic);
        self.queues.retain(|tp, _| tp.topic.as_str() == topic);
    }

    /// Reads no log: `lags` has only the record counts of a share group.
    pub async fn stored(admin: &Admin, group_id: &str, kind: GroupKind) -> Result<Progress, Failure> {
        let mut progress = Progress::default();
        if kind != GroupKind::Share {
            progress.committed = admin.group_offsets(group_id).await?;
            return Ok(progress);
        }
        match admin.share_queues(group_id).await {
            Err(ClientError::UnsupportedApi { .. }) => {
                for (tp, position) in admin.share_offsets(group_id).await? {
                    progress.add_share_partition(tp, position.start_offset, position.lag);
                }
            }
            queues => {
                for queue in queues? {
                    let tp = topic_partition(&queue.topic, queue.partition)?;
                    if let Some(start) = queue.start_offset {
                        let lag =
                            queue.waiting_count.and_then(|count| i64::try_from(count + queue.in_flight_count).ok());
                        progress.add_share_partition(tp.clone(), Offset(start), lag);
                    }
                    progress.queues.insert(tp, queue);
                }
            }
        }
        Ok(progress)
    }

    fn add_share_partition(&mut self, tp: TopicPartition, offset: Offset, records: Option<i64>) {
        self.lags.insert(tp.clone(), Lag { records, ..Lag::default() });
        self.committed.insert(tp, CommittedOffset { offset, leader_epoch: LeaderEpoch::NONE, metadata: String::new() });
    }
}
