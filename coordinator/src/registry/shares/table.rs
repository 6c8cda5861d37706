//! The stored share groups.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use thalweg_model::TopicId;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{ShareGroupRecord, ShareKey, ShareMemberRecord, SharePartitionRecord};

use crate::registry::persistent::{Map, Set, shrink, upsert};
use crate::registry::state::{ReplayError, topic_id};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ShareTable {
    groups: Map<String, ShareGroup>,
    ids_with_members: Set<String>,
    /// Each topic with the groups that have a partition of it.
    ids_by_topic: Set<(TopicId, String)>,
    /// By topic name and group: how often members name the topic. Invariant: no count is zero, and no inner map is empty.
    subscribers: Map<String, Map<String, usize>>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ShareGroup {
    pub epoch: i32,
    /// As in [`ShareGroupRecord`].
    pub empty_since_ms: i64,
    pub is_overdue: bool,
    pub members: BTreeMap<String, ShareMemberRecord>,
    pub partitions: BTreeMap<(TopicId, i32), SharePartitionRecord>,
}

impl ShareTable {
    pub(crate) fn group(&self, id: &str) -> Option<&ShareGroup> {
        self.groups.get(id)
    }

    pub(crate) fn groups(&self) -> impl Iterator<Item = (&String, &ShareGroup)> {
        self.groups.iter()
    }

    pub(crate) fn groups_from(&self, from: Bound<String>) -> impl Iterator<Item = (&str, &ShareGroup)> {
        self.groups.range::<String, _>((from, Bound::Unbounded)).map(|(id, group)| (id.as_str(), group))
    }

    pub(crate) fn groups_with_members(&self) -> impl Iterator<Item = (&String, &ShareGroup)> {
        self.ids_with_members.iter().filter_map(|id| Some((id, self.group(id)?)))
    }

    /// The groups that have a partition of the topic, in order of their ids.
    pub(crate) fn groups_in(&self, topic: TopicId) -> impl Iterator<Item = (&str, &ShareGroup)> {
        let ids = self.ids_by_topic.range((topic, String::new())..).take_while(move |(other, _)| *other == topic);
        ids.filter_map(|(_, id)| Some((id.as_str(), self.group(id)?)))
    }

    /// The groups with a member that names the topic, which need not exist.
    pub(crate) fn subscribers_of(&self, name: &str) -> impl Iterator<Item = &str> + use<'_> {
        self.subscribers.get(name).into_iter().flat_map(|groups| groups.keys().map(String::as_str))
    }

    /// The partitions of one topic, in order of group id.
    pub(crate) fn partitions_in(&self, topic: TopicId) -> impl Iterator<Item = &SharePartitionRecord> {
        self.groups_in(topic).flat_map(move |(_, group)| group.partitions_of(topic))
    }

    pub(crate) fn partition(&self, key: &ShareKey) -> Option<&SharePartitionRecord> {
        self.group(&key.group_id)?.partitions.get(&(topic_id(&key.topic_id).ok()?, key.partition))
    }

    /// A group is removed after its members and partitions.
    pub(crate) fn replay_group(&mut self, record: &ShareGroupRecord) {
        if record.removed {
            self.groups.remove_mut(&record.group_id);
        } else {
            upsert(&mut self.groups, &record.group_id, |group| {
                (group.epoch, group.empty_since_ms, group.is_overdue) =
                    (record.epoch, record.empty_since_ms, record.is_overdue);
            });
        }
    }

    pub(crate) fn replay_member(&mut self, record: &ShareMemberRecord) {
        let id = &record.group_id;
        let (replaced, is_empty) = upsert(&mut self.groups, id, |group| {
            let replaced = if record.removed {
                group.members.remove(&record.member_id)
            } else {
                group.members.insert(record.member_id.clone(), record.clone())
            };
            (replaced, group.members.is_empty())
        });
        for name in record.topics.iter().filter(|_| !record.removed) {
            upsert(&mut self.subscribers, name, |groups| upsert(groups, id, |count| *count += 1));
        }
        for name in replaced.iter().flat_map(|member| &member.topics) {
            shrink(&mut self.subscribers, name, |groups| {
                shrink(groups, id, |count| {
                    *count -= 1;
                    *count == 0
                });
                groups.is_empty()
            });
        }

        if is_empty {
            self.ids_with_members.remove_mut(&record.group_id);
        } else {
            self.ids_with_members.insert_mut(record.group_id.clone());
        }
    }

    pub(crate) fn replay_partition(&mut self, record: &SharePartitionRecord) -> Result<(), ReplayError> {
        let key = record.key.as_ref().ok_or(ReplayError::UnknownKind)?;
        let topic = topic_id(&key.topic_id)?;
        upsert(&mut self.groups, &key.group_id, |group| {
            if record.removed {
                group.partitions.remove(&(topic, key.partition));
                if group.partitions_of(topic).next().is_none() {
                    self.ids_by_topic.remove_mut(&(topic, key.group_id.clone()));
                }
            } else if group.partitions.insert((topic, key.partition), record.clone()).is_none() {
                self.ids_by_topic.insert_mut((topic, key.group_id.clone()));
            }
        });
        Ok(())
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = Kind> {
        self.groups.iter().flat_map(|(id, group)| {
            std::iter::once(Kind::ShareGroup(group.record(id)))
                .chain(group.members.values().cloned().map(Kind::ShareMember))
                .chain(group.partitions.values().cloned().map(Kind::SharePartition))
        })
    }
}

impl ShareGroup {
    pub(crate) fn record(&self, id: &str) -> ShareGroupRecord {
        let ShareGroup { epoch, empty_since_ms, is_overdue, .. } = *self;
        ShareGroupRecord { group_id: id.to_owned(), epoch, removed: false, empty_since_ms, is_overdue }
    }

    pub(crate) fn topics(&self) -> impl Iterator<Item = TopicId> {
        BTreeSet::from_iter(self.partitions.keys().map(|(topic, _)| *topic)).into_iter()
    }

    pub(crate) fn partitions_of(&self, topic: TopicId) -> impl Iterator<Item = &SharePartitionRecord> {
        self.partitions.range((topic, 0)..=(topic, i32::MAX)).map(|(_, record)| record)
    }

    pub(crate) fn state_name(&self) -> &'static str {
        if self.members.is_empty() { "Empty" } else { "Stable" }
    }
}
