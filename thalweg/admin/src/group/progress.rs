//! The positions and lag of a group of any kind.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use thalweg_client::admin::{Admin, ByGroup, GroupKind, GroupListing, QueueReport, ShareOffset};
use thalweg_client::consumer::{CommittedOffset, topic_partition};
use thalweg_client::{Client, ClientError};
use thalweg_inspect::typed;
use thalweg_model::{LeaderEpoch, Offset, TopicPartition};

use super::lag::{self, Lag, Positions};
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
    /// Completes the `lags` of [`Progress::stored`], also for the partitions beside each. The groups share their requests.
    pub async fn read_logs(
        client: &Client,
        groups: Vec<(&mut Progress, BTreeSet<TopicPartition>)>,
        gaps: &mut Gaps,
    ) -> Result<(), Failure> {
        let positions = Vec::from_iter(groups.iter().map(|(progress, partitions)| progress.positions(partitions)));
        let measured = lag::measure(client, &positions, gaps).await?;
        for ((progress, _), lags) in groups.into_iter().zip(measured) {
            progress.add_lags(lags);
        }
        Ok(())
    }

    fn positions(&self, partitions: &BTreeSet<TopicPartition>) -> Positions {
        let all = partitions.iter().chain(self.committed.keys()).chain(self.queues.keys());
        all.map(|tp| (tp.clone(), self.committed.get(tp).map(|committed| committed.offset))).collect()
    }

    fn add_lags(&mut self, lags: BTreeMap<TopicPartition, Lag>) {
        for (tp, measured) in lags {
            // A share group without a start offset begins where its configuration says.
            if measured.is_from_log_start && self.queues.contains_key(&tp) {
                self.lags.insert(tp, Lag { end: measured.end, recent_count: measured.recent_count, ..Lag::default() });
                continue;
            }
            // A share group may have finished records above its start offset, so the broker's count applies.
            let records = self.lags.get(&tp).map_or(measured.records, |reported| reported.records);
            self.lags.insert(tp, Lag { records, ..measured });
        }
    }

    pub fn retain_topic(&mut self, topic: &str) {
        self.committed.retain(|tp, _| tp.topic.as_str() == topic);
        self.lags.retain(|tp, _| tp.topic.as_str() == topic);
        self.queues.retain(|tp, _| tp.topic.as_str() == topic);
    }

    /// Reads no log: `lags` has only the record counts of a share group.
    pub async fn stored(admin: &Admin, group_id: &str, kind: GroupKind) -> Result<Progress, Failure> {
        Progress::stored_with_queues(admin, &[(group_id, kind)]).await.remove(0)
    }

    /// As [`Progress::stored`] for each group, in their order. The groups share their requests.
    pub async fn stored_with_queues(admin: &Admin, groups: &[(&str, GroupKind)]) -> Vec<Result<Progress, Failure>> {
        let ids = |is_share: bool| {
            let of_kind = groups.iter().filter(|(_, kind)| (*kind == GroupKind::Share) == is_share);
            Vec::from_iter(of_kind.map(|(id, _)| (*id).to_owned()))
        };
        let (consumer_ids, share_ids) = (ids(false), ids(true));
        let committed = admin.offsets_of_groups(&consumer_ids).await;
        let queues = admin.inspect_groups::<typed::Queues>(&share_ids, Duration::MAX).await;
        let is_kafka = matches!(queues.first(), Some(Err(ClientError::UnsupportedApi { .. })));
        let offsets = if is_kafka { admin.offsets_of_share_groups(&share_ids).await } else { ByGroup::new() };

        let mut queues = queues.into_iter();
        let progress = |(id, kind): &(&str, GroupKind)| -> Result<Progress, Failure> {
            if *kind != GroupKind::Share {
                return Ok(Progress { committed: committed[*id].clone()?, ..Progress::default() });
            }
            match offsets.get(*id) {
                Some(offsets) => Ok(Progress::of_share_offsets(offsets.clone()?)),
                None => Progress::of_queues(queues.next().expect("each group has a result")?),
            }
        };
        groups.iter().map(progress).collect()
    }

    /// As [`Progress::stored`] for each group, without `queues`. The groups share their requests.
    pub async fn stored_of_each(admin: &Admin, groups: &[GroupListing]) -> ByGroup<Progress> {
        let ids = |is_share: bool| {
            let of_kind =
                groups.iter().filter(|group| group.kind.eq_ignore_ascii_case(GroupKind::Share.name()) == is_share);
            Vec::from_iter(of_kind.map(|group| group.group_id.clone()))
        };
        let mut all = ByGroup::new();
        for (id, committed) in admin.offsets_of_groups(&ids(false)).await {
            all.insert(id, committed.map(|committed| Progress { committed, ..Progress::default() }));
        }
        for (id, offsets) in admin.offsets_of_share_groups(&ids(true)).await {
            all.insert(id, offsets.map(Progress::of_share_offsets));
        }
        all
    }

    fn of_queues(queues: Vec<QueueReport>) -> Result<Progress, Failure> {
        let mut progress = Progress::default();
        for queue in queues {
            let tp = topic_partition(&queue.topic, queue.partition)?;
            if let Some(start) = queue.start_offset {
                let lag = queue.waiting_count.and_then(|count| i64::try_from(count + queue.in_flight_count).ok());
                progress.add_share_partition(tp.clone(), Offset(start), lag);
            }
            progress.queues.insert(tp, queue);
        }
        Ok(progress)
    }

    fn of_share_offsets(offsets: BTreeMap<TopicPartition, ShareOffset>) -> Progress {
        let mut progress = Progress::default();
        for (tp, position) in offsets {
            progress.add_share_partition(tp, position.start_offset, position.lag);
        }
        progress
    }

    fn add_share_partition(&mut self, tp: TopicPartition, offset: Offset, records: Option<i64>) {
        self.lags.insert(tp.clone(), Lag { records, ..Lag::default() });
        self.committed.insert(tp, CommittedOffset { offset, leader_epoch: LeaderEpoch::NONE, metadata: String::new() });
    }
}
