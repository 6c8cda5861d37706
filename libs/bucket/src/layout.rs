//! The keys of a bucket, relative to the prefix in its URL. Numbers have a fixed width, so keys sort by rank.

use thalweg_model::{PartitionIndex, TopicId};
use thalweg_proto::v1::ObjectId;

/// The folder of one partition's objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartitionFolder {
    topic_id: TopicId,
    index: PartitionIndex,
}

impl PartitionFolder {
    pub fn new(topic_id: TopicId, index: PartitionIndex) -> PartitionFolder {
        PartitionFolder { topic_id, index }
    }

    pub fn path(self) -> String {
        format!("{}/{}", topic_folder(self.topic_id), self.index.0)
    }

    pub fn key(self, id: ObjectId) -> String {
        let ObjectId { owner, commit, leader_epoch, attempt, part, random } = id;
        format!("{}/{owner:016x}-{commit:016x}-{leader_epoch:08x}-{attempt:016x}-{part:08x}-{random:08x}", self.path())
    }

    /// `None` for any key that [`PartitionFolder::key`] does not produce.
    pub fn parse(self, key: &str) -> Option<ObjectId> {
        let mut fields = key.rsplit('/').next()?.split('-');
        let mut next = || u64::from_str_radix(fields.next()?, 16).ok();
        let id = ObjectId {
            owner: next()?,
            commit: next()?,
            leader_epoch: next()?.try_into().ok()?,
            attempt: next()?,
            part: next()?.try_into().ok()?,
            random: next()?.try_into().ok()?,
        };
        (self.key(id) == key).then_some(id)
    }
}

/// A committed object outranks every object that was committed before it, and every other attempt at its commit.
pub fn rank(id: ObjectId) -> (u64, u64, u32, u64, u32) {
    (id.owner, id.commit, id.leader_epoch, id.attempt, id.part)
}

/// In hexadecimal, because some file systems ignore case.
pub fn topic_folder(id: TopicId) -> String {
    format!("{TOPICS}/{:032x}", u128::from_be_bytes(id.0))
}

pub const TOPICS: &str = "topics";
pub const OWNERS: &str = "owner";
pub const METADATA: &str = "metadata";
