//! The stored records of links.

use std::collections::BTreeMap;

use thalweg_model::TopicId;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{LinkRecord, LinkedGroupRecord, LinkedItemRecord, LinkedPartitionRecord, LinkedTopicRecord};

use crate::registry::persistent::{Map, shrink, upsert};
use crate::registry::state::{ReplayError, id_bytes, topic_id};

/// Has the form of a topic id.
pub(crate) type LinkId = TopicId;

/// A record replaces the one with its key and needs no other record, so the order of different keys does not matter.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct LinkTable {
    links: Map<LinkId, LinkRecord>,
    topics: Map<(LinkId, String), LinkedTopicRecord>,
    partitions: Map<(TopicId, i32), LinkedPartitionRecord>,
    /// For each link that has marked a group: whether the group is local.
    groups: Map<String, BTreeMap<LinkId, bool>>,
    items: Map<(LinkId, Vec<u8>), LinkedItemRecord>,
}

impl LinkTable {
    pub(crate) fn links(&self) -> impl Iterator<Item = (LinkId, &LinkRecord)> {
        self.links.iter().map(|(id, link)| (*id, link))
    }

    pub(crate) fn link(&self, id: LinkId) -> Option<&LinkRecord> {
        self.links.get(&id)
    }

    pub(crate) fn topic(&self, link: LinkId, name: &str) -> Option<&LinkedTopicRecord> {
        self.topics.get(&(link, name.to_owned()))
    }

    pub(crate) fn topics_of(&self, link: LinkId) -> impl Iterator<Item = &LinkedTopicRecord> {
        self.topics.range((link, String::new())..).take_while(move |((id, _), _)| *id == link).map(|(_, topic)| topic)
    }

    /// The link that has this topic, unless it has promoted it.
    pub(crate) fn unpromoted(&self, name: &str, id: TopicId) -> Option<(&LinkRecord, &LinkedTopicRecord)> {
        let mut named = self.links().filter_map(|(link_id, link)| Some((link, self.topic(link_id, name)?)));
        named.find(|(_, topic)| topic.topic_id == id.0[..] && !topic.is_promoted())
    }

    pub(crate) fn partition(&self, topic: TopicId, index: i32) -> Option<&LinkedPartitionRecord> {
        self.partitions.get(&(topic, index))
    }

    pub(crate) fn partitions_of(&self, topic: TopicId) -> impl Iterator<Item = &LinkedPartitionRecord> {
        self.partitions.range((topic, i32::MIN)..=(topic, i32::MAX)).map(|(_, partition)| partition)
    }

    /// Whether a link has written the group's offsets, and nothing has used the group here.
    pub(crate) fn holds_group(&self, id: &str) -> bool {
        self.groups.get(id).is_some_and(|marks| marks.values().all(|is_local| !is_local))
    }

    pub(crate) fn links_of_group(&self, id: &str) -> impl Iterator<Item = LinkId> {
        self.groups.get(id).into_iter().flat_map(BTreeMap::keys).copied()
    }

    pub(crate) fn groups_of(&self, link: LinkId) -> impl Iterator<Item = &str> {
        self.groups.iter().filter(move |(_, marks)| marks.contains_key(&link)).map(|(id, _)| id.as_str())
    }

    /// The link's record of the same ACL or quota as `like`.
    pub(crate) fn item(&self, link: LinkId, like: &LinkedItemRecord) -> Option<&LinkedItemRecord> {
        self.items.get(&(link, like.item_key()))
    }

    pub(crate) fn items_of(&self, link: LinkId) -> impl Iterator<Item = &LinkedItemRecord> {
        self.items.range((link, Vec::new())..).take_while(move |((id, _), _)| *id == link).map(|(_, item)| item)
    }

    pub(crate) fn replay_link(&mut self, record: LinkRecord) -> Result<(), ReplayError> {
        topic_id(&record.link_id).map(|id| set(&mut self.links, id, record.removed, record))
    }

    pub(crate) fn replay_topic(&mut self, record: LinkedTopicRecord) -> Result<(), ReplayError> {
        topic_id(&record.link_id).map(|id| set(&mut self.topics, (id, record.name.clone()), record.removed, record))
    }

    pub(crate) fn replay_partition(&mut self, record: LinkedPartitionRecord) -> Result<(), ReplayError> {
        topic_id(&record.topic_id).map(|id| set(&mut self.partitions, (id, record.partition), record.removed, record))
    }

    pub(crate) fn replay_group(&mut self, record: LinkedGroupRecord) -> Result<(), ReplayError> {
        let link = topic_id(&record.link_id)?;
        if record.removed {
            shrink(&mut self.groups, &record.group_id, |marks| {
                marks.remove(&link);
                marks.is_empty()
            });
        } else {
            upsert(&mut self.groups, &record.group_id, |marks| marks.insert(link, record.is_local));
        }
        Ok(())
    }

    pub(crate) fn replay_item(&mut self, record: LinkedItemRecord) -> Result<(), ReplayError> {
        topic_id(&record.link_id).map(|id| set(&mut self.items, (id, record.item_key()), record.removed, record))
    }

    pub(crate) fn fed_records(&self) -> impl Iterator<Item = Kind> {
        let LinkTable { links, topics, partitions, items, groups: _ } = self;
        (links.values().cloned().map(Kind::Link))
            .chain(topics.values().cloned().map(Kind::LinkedTopic))
            .chain(partitions.values().cloned().map(Kind::LinkedPartition))
            .chain(items.values().cloned().map(Kind::LinkedItem))
    }

    pub(crate) fn group_records(&self) -> impl Iterator<Item = Kind> {
        let marks =
            self.groups.iter().flat_map(|(id, marks)| marks.iter().map(move |(link, is_local)| (id, *link, *is_local)));
        marks.map(|(id, link, is_local)| {
            let record = LinkedGroupRecord { link_id: id_bytes(link), group_id: id.clone(), is_local, removed: false };
            Kind::LinkedGroup(record)
        })
    }
}

fn set<K: Ord, V>(map: &mut Map<K, V>, key: K, is_removed: bool, value: V) {
    if is_removed {
        map.remove_mut(&key);
    } else {
        map.insert_mut(key, value);
    }
}
