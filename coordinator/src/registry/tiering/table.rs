//! The stored records of tiered storage. Their size depends on the number of partitions, never on the number of objects.

use bytes::Bytes;
use thalweg_model::TopicId;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{BucketHead, BucketRecord, BucketTopicRecord};

use crate::registry::persistent::{Map, upsert};
use crate::registry::state::{ReplayError, id_bytes, topic_id};

/// A record replaces the one with its key and needs no other record, so the order of different keys does not matter.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct TierTable {
    pub bucket: BucketRecord,
    /// Their `topic_id` is empty, which saves an allocation for each.
    heads: Map<TopicId, Map<i32, BucketHead>>,
    deleted: Map<TopicId, BucketTopicRecord>,
}

impl TierTable {
    pub(crate) fn head(&self, topic: TopicId, index: i32) -> Option<&BucketHead> {
        self.heads.get(&topic)?.get(&index)
    }

    pub(crate) fn heads_of(&self, topic: TopicId) -> impl Iterator<Item = &BucketHead> {
        self.heads.get(&topic).into_iter().flat_map(Map::values)
    }

    pub(crate) fn has_heads(&self, topic: TopicId) -> bool {
        self.heads.contains_key(&topic)
    }

    pub(crate) fn deleted_topic(&self, topic: TopicId) -> Option<&BucketTopicRecord> {
        self.deleted.get(&topic)
    }

    pub(crate) fn deleted_topics(&self) -> impl Iterator<Item = &BucketTopicRecord> {
        self.deleted.values()
    }

    pub(crate) fn replay_head(&mut self, head: BucketHead) -> Result<(), ReplayError> {
        upsert(&mut self.heads, &topic_id(&head.topic_id)?, |heads| {
            heads.insert_mut(head.partition, BucketHead { topic_id: Bytes::new(), ..head });
        });
        Ok(())
    }

    pub(crate) fn replay_deleted_topic(&mut self, record: BucketTopicRecord) -> Result<(), ReplayError> {
        let id = topic_id(&record.topic_id)?;
        if record.removed {
            self.deleted.remove_mut(&id);
        } else {
            self.deleted.insert_mut(id, record);
        }
        Ok(())
    }

    pub(crate) fn remove_heads(&mut self, topic: TopicId) {
        self.heads.remove_mut(&topic);
    }

    /// Brokers ignore the head of an unknown topic, so these must follow the topics' records.
    pub(crate) fn records(&self) -> impl Iterator<Item = Kind> {
        let bucket = (self.bucket != BucketRecord::default()).then_some(Kind::Bucket(self.bucket));
        let heads = self.heads.iter().flat_map(|(id, heads)| heads.values().map(|head| head_record(*id, head.clone())));
        let deleted = self.deleted.values().cloned().map(Kind::BucketTopic);
        bucket.into_iter().chain(heads).chain(deleted)
    }
}

pub(super) fn head_record(topic: TopicId, head: BucketHead) -> Kind {
    Kind::BucketHead(BucketHead { topic_id: id_bytes(topic), ..head })
}

/// The head of a partition that has uploaded nothing.
pub(super) fn empty_head(partition: i32, is_backup: bool) -> BucketHead {
    BucketHead { partition, is_backup, last_epoch: -1, max_timestamp: -1, ..BucketHead::default() }
}

pub(super) fn holds_records(head: &BucketHead) -> bool {
    head.log_start_offset < head.end_offset
}
