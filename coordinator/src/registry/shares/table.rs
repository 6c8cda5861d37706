//! The stored share groups.

use std::collections::BTreeMap;

use thalweg_model::TopicId;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{ShareGroupRecord, ShareKey, ShareMemberRecord, SharePartitionRecord};

use crate::registry::state::{ReplayError, topic_id};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ShareTable {
    groups: BTreeMap<String, ShareGroup>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ShareGroup {
    pub epoch: i32,
    pub members: BTreeMap<String, ShareMemberRecord>,
    pub partitions: BTreeMap<(TopicId, i32), SharePartitionRecord>,
}

impl ShareTable {
    pub fn group(&self, id: &str) -> Option<&ShareGroup> {
        self.groups.get(id)
    }

    pub fn groups(&self) -> impl Iterator<Item = (&String, &ShareGroup)> {
        self.groups.iter()
    }

    pub fn partition(&self, key: &ShareKey) -> Option<&SharePartitionRecord> {
        self.group(&key.group_id)?.partitions.get(&(topic_id(&key.topic_id).ok()?, key.partition))
    }

    pub fn replay_group(&mut self, record: &ShareGroupRecord) {
        if record.removed {
            self.groups.remove(&record.group_id);
        } else {
            self.groups.entry(record.group_id.clone()).or_default().epoch = record.epoch;
        }
    }

    pub fn replay_member(&mut self, record: &ShareMemberRecord) {
        let members = &mut self.groups.entry(record.group_id.clone()).or_default().members;
        if record.removed {
            members.remove(&record.member_id);
        } else {
            members.insert(record.member_id.clone(), record.clone());
        }
    }

    pub fn replay_partition(&mut self, record: &SharePartitionRecord) -> Result<(), ReplayError> {
        let key = record.key.as_ref().ok_or(ReplayError::UnknownKind)?;
        let index = (topic_id(&key.topic_id)?, key.partition);
        let partitions = &mut self.groups.entry(key.group_id.clone()).or_default().partitions;
        if record.removed {
            partitions.remove(&index);
        } else {
            partitions.insert(index, record.clone());
        }
        Ok(())
    }

    pub fn records(&self) -> impl Iterator<Item = Kind> {
        self.groups.iter().flat_map(|(id, group)| {
            let record = ShareGroupRecord { group_id: id.clone(), epoch: group.epoch, removed: false };
            std::iter::once(Kind::ShareGroup(record))
                .chain(group.members.values().cloned().map(Kind::ShareMember))
                .chain(group.partitions.values().cloned().map(Kind::SharePartition))
        })
    }
}

impl ShareGroup {
    pub fn partitions_of(&self, topic: TopicId) -> impl Iterator<Item = &SharePartitionRecord> {
        self.partitions.range((topic, 0)..=(topic, i32::MAX)).map(|(_, record)| record)
    }

    pub fn state_name(&self) -> &'static str {
        if self.members.is_empty() { "Empty" } else { "Stable" }
    }
}
