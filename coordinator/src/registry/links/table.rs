//! The stored records of links.

use thalweg_model::TopicId;
use thalweg_proto::extension::ExtendedRecord;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{LinkRecord, LinkedGroupRecord, LinkedItemRecord, LinkedPartitionRecord, LinkedTopicRecord};

use crate::registry::persistent::Map;
use crate::registry::state::{ReplayError, topic_id};

/// Has the form of a topic id.
pub(super) type LinkId = TopicId;

/// A record replaces the one with its key and needs no other record, so the order of different keys does not matter.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct LinkTable {
    links: Map<LinkId, LinkRecord>,
    topics: Map<(LinkId, String), LinkedTopicRecord>,
    partitions: Map<(TopicId, i32), LinkedPartitionRecord>,
    groups: Map<(LinkId, String), LinkedGroupRecord>,
    items: Map<(LinkId, Vec<u8>), LinkedItemRecord>,
}

impl LinkTable {
    pub fn replay_link(&mut self, record: LinkRecord) -> Result<(), ReplayError> {
        topic_id(&record.link_id).map(|id| set(&mut self.links, id, record.removed, record))
    }

    pub fn replay_topic(&mut self, record: LinkedTopicRecord) -> Result<(), ReplayError> {
        topic_id(&record.link_id).map(|id| set(&mut self.topics, (id, record.name.clone()), record.removed, record))
    }

    pub fn replay_partition(&mut self, record: LinkedPartitionRecord) -> Result<(), ReplayError> {
        topic_id(&record.topic_id).map(|id| set(&mut self.partitions, (id, record.partition), record.removed, record))
    }

    pub fn replay_group(&mut self, record: LinkedGroupRecord) -> Result<(), ReplayError> {
        topic_id(&record.link_id).map(|id| set(&mut self.groups, (id, record.group_id.clone()), record.removed, record))
    }

    pub fn replay_item(&mut self, record: LinkedItemRecord) -> Result<(), ReplayError> {
        topic_id(&record.link_id).map(|id| set(&mut self.items, (id, record.item_key()), record.removed, record))
    }

    pub fn fed_records(&self) -> impl Iterator<Item = Kind> {
        let LinkTable { links, topics, partitions, items, groups: _ } = self;
        (links.values().cloned().map(ExtendedRecord::Link))
            .chain(topics.values().cloned().map(ExtendedRecord::LinkedTopic))
            .chain(partitions.values().cloned().map(ExtendedRecord::LinkedPartition))
            .chain(items.values().cloned().map(ExtendedRecord::LinkedItem))
            .map(ExtendedRecord::into_kind)
    }

    pub fn group_records(&self) -> impl Iterator<Item = Kind> {
        self.groups.values().map(|group| ExtendedRecord::LinkedGroup(group.clone()).into_kind())
    }
}

fn set<K: Ord, V>(map: &mut Map<K, V>, key: K, is_removed: bool, value: V) {
    if is_removed {
        map.remove_mut(&key);
    } else {
        map.insert_mut(key, value);
    }
}
