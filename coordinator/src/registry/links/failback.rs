//! A link takes over local topics in two steps: the hold stops all writes, and the rewind truncates or deletes the logs (REPLICATION K7).

use std::collections::BTreeSet;

use thalweg_model::{ErrorCode, LeaderEpoch, PartitionEpoch, TopicId};
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{
    AcceptedLossRecord, BucketHead, DeleteTopics, LinkRecord, LinkedItemRecord, LinkedPartitionRecord,
    LinkedTopicRecord, LogRewind, OffsetRecord, PartitionRewind, SharePartitionRecord, TopicRef, TopicRewind,
    TopicsHold, command,
};

use super::groups::{Mark, group_record};
use super::{Change, Checked, Decided, has_standby, invalid, topics};
use crate::registry::context::Context;
use crate::registry::dispatch::decide;
use crate::registry::election::Partition;
use crate::registry::lifecycle::{self, RewoundTopic};
use crate::registry::protection::Protection;
use crate::registry::state::{State, id_bytes, record_of_partition, topic_id};
use crate::registry::{error, groups};

impl Change<'_> {
    pub(super) fn hold(&mut self, hold: &TopicsHold) -> Decided {
        let (state, mut ids) = (self.state, BTreeSet::new());
        if self.link.is_reversing || hold.topics.iter().any(|topic| self.takes_back(topic)) {
            self.forget_promotions();
        }
        for topic in &hold.topics {
            let id = state.topic(&topic.name).map(|stored| stored.id).filter(|id| id.0[..] == topic.topic_id);
            let id = id.ok_or_else(|| invalid(format!("topic '{}' was deleted meanwhile", topic.name)))?;
            if ids.insert(id) {
                self.hold_topic(id, topic)?;
            }
        }
        check_unused(state, &ids)?;
        for id in hold.groups.iter().filter(|id| state.group(id).is_some() || state.has_share_group(id)) {
            check_stopped(state, id)?;
            self.records.push(group_record(self.id, id, Mark::Held));
        }
        for item in &hold.items {
            let link_id = self.link.link_id.clone();
            self.push(Kind::LinkedItem(LinkedItemRecord { link_id, removed: false, ..item.clone() }));
        }
        Ok(Vec::new())
    }

    /// The count keeps a delayed order from undoing a later promotion.
    fn takes_back(&self, topic: &LinkedTopicRecord) -> bool {
        let stored = self.state.links.topic(self.id, &topic.name);
        stored.is_some_and(|stored| stored.is_promoted() && stored.reversal_count < topic.reversal_count)
    }

    /// The link begins anew, except for the topics that it still copies.
    fn forget_promotions(&mut self) {
        let state = self.state;
        for topic in state.links.topics_of(self.id).filter(|topic| topic.is_promoted()) {
            self.records.extend(topics::released(state, topic));
        }
        for id in state.links.groups_of(self.id).filter(|id| !state.links.holds_group(id)) {
            self.records.push(group_record(self.id, id, Mark::Removed));
        }
        self.release_items();
        self.push(Kind::Link(LinkRecord { is_reversing: false, is_promoted: false, ..self.link.clone() }));
    }

    fn hold_topic(&mut self, id: TopicId, topic: &LinkedTopicRecord) -> Checked {
        let (state, name) = (self.state, &topic.name);
        let is_held = self.topic_by_id(id).is_some_and(|stored| stored.needs_rewind);
        let has_topic = |link| state.links.topic(link, name).is_some_and(|stored| stored.topic_id == topic.topic_id);
        if !is_held {
            let mut others = state.links.links().filter(|(link, _)| *link != self.id || !self.takes_back(topic));
            if let Some((_, link)) = others.find(|(link, _)| has_topic(*link)) {
                return Err(invalid(format!("topic '{name}' belongs to link '{}'", link.name)));
            }
            if let Some(stale) = state.links.topic(self.id, name) {
                self.records.extend(topics::removals(state, stale));
            }
            for (index, partition) in state.partitions_of(id) {
                self.begin_epoch(id, index, partition);
            }
        }
        self.push(Kind::LinkedTopic(LinkedTopicRecord {
            link_id: self.link.link_id.clone(),
            name: name.clone(),
            topic_id: id_bytes(id),
            source_topic_id: topic.source_topic_id.clone(),
            configs: topic.configs.clone(),
            failure: UNFINISHED.to_owned(),
            needs_rewind: true,
            reversal_count: topic.reversal_count,
            source_term: topic.source_term.clone(),
            ..Default::default()
        }));
        Ok(())
    }

    pub(super) fn rewind(&mut self, rewind: &TopicRewind) -> Decided {
        let state = self.state;
        let id = topic_id(&rewind.topic_id).map_err(|_| invalid("a topic's id has 16 bytes"))?;
        let topic = self.topic_by_id(id).filter(|topic| topic.needs_rewind);
        let topic = topic.ok_or_else(|| invalid("the topic was reversed, promoted or deleted meanwhile"))?;
        if rewind.partitions.len() != state.partition_count_of(id) {
            return Err(invalid(format!("the order does not name each partition of '{}'", topic.name)));
        }
        check_unused(state, &BTreeSet::from([id]))?;
        for ((index, partition), wanted) in state.partitions_of(id).zip(&rewind.partitions) {
            // The hold began a new epoch, so an end that was read in the current one is final.
            if partition.leader_epoch.0 != wanted.leader_epoch {
                return Err(error(ErrorCode::FencedLeaderEpoch, format!("partition {index} has had an election")));
            }
            if !rewind.deletes_topic {
                self.rewind_partition(id, index, partition, wanted)?;
            }
        }
        if rewind.deletes_topic {
            let topics = vec![TopicRef { topic_id: id_bytes(id), ..Default::default() }];
            let deletion = command::Kind::DeleteTopics(DeleteTopics { topics, ..Default::default() });
            self.records.extend(decide(state, self.context, &deletion, Protection::Waived).1);
            return Ok(Vec::new());
        }

        let rewound = RewoundTopic { name: &topic.name, id, partitions: &rewind.partitions };
        lifecycle::rewound(state, self.context, &rewound).into_iter().for_each(|kind| self.push(kind));
        self.push(Kind::LinkedTopic(LinkedTopicRecord {
            failure: String::new(),
            needs_rewind: false,
            ..topic.clone()
        }));
        // The supervisor then writes all offsets again.
        let deletion_count = self.link.deletion_count.wrapping_add(1);
        self.push(Kind::Link(LinkRecord { deletion_count, ..self.link.clone() }));
        Ok(Vec::new())
    }

    fn rewind_partition(
        &mut self,
        id: TopicId,
        index: i32,
        partition: &Partition,
        wanted: &PartitionRewind,
    ) -> Checked {
        if !(0..=wanted.common_end_offset).contains(&wanted.kept_end_offset.unwrap_or(0)) {
            return Err(invalid(format!("the offsets for partition {index} are out of order")));
        }
        let leader_epoch = self.begin_epoch(id, index, partition).0;
        if let Some(end) = wanted.kept_end_offset {
            self.rewind_head(id, index, LogRewind { end_offset: end, leader_epoch })?;
            // For a replica that returns after the link's records are gone.
            self.push(Kind::AcceptedLoss(AcceptedLossRecord {
                topic_id: id_bytes(id),
                partition: index,
                leader_epoch,
            }));
        }
        self.push(Kind::LinkedPartition(LinkedPartitionRecord {
            topic_id: id_bytes(id),
            partition: index,
            caught_up_at_ms: self.context.time.0,
            rewind: wanted.kept_end_offset.map(|end_offset| LogRewind { end_offset, leader_epoch }),
            ..Default::default()
        }));
        Ok(())
    }

    /// The leader serves nothing until it has shortened the bucket's copy, and has proposed that as the verified head.
    fn rewind_head(&mut self, id: TopicId, index: i32, rewind: LogRewind) -> Checked {
        let (state, end) = (self.state, rewind.end_offset);
        let Some(head) = state.tiering.head(id, index).filter(|head| head.is_unverified || head.end_offset > end)
        else {
            return Ok(());
        };
        if !has_standby(state) || head.is_unverified || state.tiering.bucket.is_read_only {
            let message = format!("partition {index} must end at offset {end}, and the bucket has later records");
            return Err(error(ErrorCode::PolicyViolation, message));
        }
        self.push(Kind::BucketHead(BucketHead {
            topic_id: id_bytes(id),
            is_unverified: true,
            rewind_end_offset: Some(end),
            rewind_epoch: rewind.leader_epoch.unsigned_abs(),
            ..head.clone()
        }));
        Ok(())
    }

    pub(super) fn begin_epoch(&mut self, id: TopicId, index: i32, partition: &Partition) -> LeaderEpoch {
        let mut next = partition.clone();
        next.leader_epoch = LeaderEpoch(next.leader_epoch.0.saturating_add(1));
        next.partition_epoch = PartitionEpoch(next.partition_epoch.0.saturating_add(1));
        self.records.push(record_of_partition(id, index, &next));
        next.leader_epoch
    }
}

/// Progress beyond the common end would skip the source's records at those offsets.
pub(crate) fn lowered_offsets(state: &State, context: &Context, topic: &RewoundTopic<'_>) -> Vec<Kind> {
    let lowered = state.offsets_in(topic.name).flat_map(|(group, offsets)| {
        offsets.iter().map(move |(index, stored)| OffsetRecord {
            group_id: group.to_owned(),
            topic: topic.name.to_owned(),
            topic_id: stored.topic_id.clone(),
            partition: *index,
            offset: stored.offset.min(topic.common_end_offset(*index)),
            // Records that are copied again get other epochs.
            leader_epoch: -1,
            metadata: stored.metadata.clone(),
            committed_at_ms: context.time.0,
            is_start: stored.is_start,
            loss_epoch: 0,
        })
    });
    lowered.map(Kind::Offset).collect()
}

/// As [`lowered_offsets`], for share groups.
pub(crate) fn lowered_queues(state: &State, _: &Context, topic: &RewoundTopic<'_>) -> Vec<Kind> {
    let lowered = state.shares.partitions_in(topic.id).map(|stored| {
        let end = stored.key.as_ref().map_or(0, |key| topic.common_end_offset(key.partition));
        SharePartitionRecord {
            key: stored.key.clone(),
            writer: stored.writer,
            state: stored.state.clone().map(|progress| progress.cut(end)),
            ..Default::default()
        }
    });
    lowered.map(Kind::SharePartition).collect()
}

/// A member would keep a position beyond the common end, and a transaction could commit without its records.
fn check_unused(state: &State, topics: &BTreeSet<TopicId>) -> Checked {
    for id in topics {
        let committed = state.offsets_in(state.topic_name(*id).unwrap_or_default()).map(|(group, _)| group);
        let shared = state.shares.partitions_in(*id).filter_map(|one| Some(one.key.as_ref()?.group_id.as_str()));
        committed.chain(shared).try_for_each(|group| check_stopped(state, group))?;
    }
    let all = state.transactions();
    match all.all().find(|one| all.partitions_of(one.producer_id).any(|(id, _)| topics.contains(&id))) {
        Some(open) => Err(error(
            ErrorCode::ConcurrentTransactions,
            format!(
                "transaction '{}' is open here; stop its producer, and see `thalweg txn abort`",
                open.transactional_id
            ),
        )),
        None => Ok(()),
    }
}

fn check_stopped(state: &State, id: &str) -> Checked {
    if groups::member_count(state, id) > 0 || state.shares.group(id).is_some_and(|group| !group.members.is_empty()) {
        return Err(error(ErrorCode::NonEmptyGroup, format!("group '{id}' has members here; stop them")));
    }
    if state.transactions().staged().has_group(id) {
        let message = format!("a transaction is open here on the offsets of group '{id}'; see `thalweg txn list`");
        return Err(error(ErrorCode::ConcurrentTransactions, message));
    }
    Ok(())
}

const UNFINISHED: &str = "`thalweg link reverse` has not finished; if it has stopped, run it again, or make the topic \
                          writable as it is with `thalweg link promote --force`";
