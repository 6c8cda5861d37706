//! The ids and the last leader epochs of the most recently deleted topics.
//!
//! A broker that missed a deletion frees the topic's logs only if it finds the id here. That a topic is absent proves nothing: the
//! registries may come from an old backup, or the logs from another cluster.
//!
//! A new topic continues the leader epochs of its name. librdkafka and other clients ignore metadata with a lower epoch than
//! they have seen, also if the topic id has changed, and would never find the new leader.

use std::sync::Arc;

use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};
use thalweg_model::{LeaderEpoch, TopicId};
use thalweg_proto::LEVEL_OF_DELETED_TOPICS;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{DeletedTopicRecord, Record, RestorableTopic, TopicRemoved};

use super::features;
use super::state::{ReplayError, State, id_bytes, topic_id};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct DeletedTopics {
    by_age: RedBlackTreeMapSync<Key, Deleted>,
    /// The name and `next_leader_epoch` of each entry.
    by_name: RedBlackTreeSetSync<(Arc<str>, i32, Key)>,
    /// The highest `next_leader_epoch` of the entries that were displaced. It applies to all names.
    displaced_leader_epoch: i32,
}

/// The Raft index of the deletion, and the id.
type Key = (u64, TopicId);

/// The other fields of a [`DeletedTopicRecord`].
#[derive(Clone, Debug, PartialEq)]
struct Deleted {
    name: Arc<str>,
    next_leader_epoch: i32,
    displaced_leader_epoch: i32,
}

impl DeletedTopics {
    pub(super) fn replay(&mut self, record: &DeletedTopicRecord) -> Result<(), ReplayError> {
        let key = (record.index, topic_id(&record.topic_id)?);
        if let Some(old) = self.by_age.get(&key).cloned() {
            self.by_name.remove_mut(&(old.name, old.next_leader_epoch, key));
            self.by_age.remove_mut(&key);
        }
        if !record.removed {
            let DeletedTopicRecord { next_leader_epoch, displaced_leader_epoch, .. } = *record;
            let name = Arc::<str>::from(record.name.as_str());
            self.by_name.insert_mut((Arc::clone(&name), next_leader_epoch, key));
            self.by_age.insert_mut(key, Deleted { name, next_leader_epoch, displaced_leader_epoch });
            self.displaced_leader_epoch = self.displaced_leader_epoch.max(displaced_leader_epoch);
        }
        Ok(())
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Kind> {
        self.by_age.iter().map(|(key, deleted)| {
            Kind::DeletedTopic(DeletedTopicRecord {
                name: deleted.name.to_string(),
                next_leader_epoch: deleted.next_leader_epoch,
                displaced_leader_epoch: deleted.displaced_leader_epoch,
                ..record(*key)
            })
        })
    }

    /// The highest epoch in which a name would start again.
    pub(super) fn highest_leader_epoch(&self) -> i32 {
        self.by_age.values().map(|deleted| deleted.next_leader_epoch).fold(self.displaced_leader_epoch, i32::max)
    }

    fn next_leader_epoch(&self, name: &str) -> i32 {
        let end = (Arc::from(name), i32::MAX, (0, TopicId::ZERO));
        let highest = self.by_name.range(..end).next_back().filter(|(found, ..)| **found == *name);
        highest.map_or(0, |(_, epoch, _)| *epoch).max(self.displaced_leader_epoch)
    }

    /// The records that add `topics` and remove the oldest entries beyond `count_max`.
    fn add(&self, mut topics: Vec<DeletedTopicRecord>, count_max: usize) -> Vec<Record> {
        let unstored = topics.split_off(topics.len().min(count_max));
        let excess = (self.by_age.size() + topics.len()).saturating_sub(count_max);
        let oldest = || self.by_age.iter().take(excess);

        let displaced_leader_epoch = (oldest().map(|(_, deleted)| deleted.next_leader_epoch))
            .chain(unstored.iter().map(|topic| topic.next_leader_epoch))
            .fold(self.displaced_leader_epoch, i32::max);
        let removed = oldest().map(|(key, _)| DeletedTopicRecord { removed: true, ..record(*key) });
        let added = topics.into_iter().map(|topic| DeletedTopicRecord { displaced_leader_epoch, ..topic });
        removed.chain(added).map(|record| Record { kind: Some(Kind::DeletedTopic(record)) }).collect()
    }
}

/// Extends the records of a command at `index` that deletes topics, or ends the grace of the `ended` ones. A recovery also removes
/// topics, but on weaker evidence, so it adds none.
pub(super) fn remember(
    state: &State,
    index: u64,
    mut records: Vec<Record>,
    ended: &[(TopicId, &RestorableTopic)],
) -> Vec<Record> {
    if state.feature_level(features::VERSION) >= LEVEL_OF_DELETED_TOPICS {
        let topics = records.iter().filter_map(|record| match &record.kind {
            Some(Kind::TopicRemoved(removed)) => Some(deletion(state, index, removed)),
            _ => None,
        });
        let (mut topics, mut table) = (Vec::from_iter(topics), state.deleted_topics.clone());
        // Brokers delete the kept logs only now, so the entry must be a recent one, also if it has been displaced.
        for (id, topic) in ended {
            let next_leader_epoch = table.by_age.get(&(topic.index, *id)).map_or(0, |old| old.next_leader_epoch);
            topics.push(DeletedTopicRecord { name: topic.name.clone(), next_leader_epoch, ..record((index, *id)) });
            let removal = DeletedTopicRecord { removed: true, ..record((topic.index, *id)) };
            table.replay(&removal).expect("the id has 16 bytes");
            records.push(Record { kind: Some(Kind::DeletedTopic(removal)) });
        }
        records.extend(table.add(topics, COUNT_MAX));
    }
    records
}

/// The leader epoch of a new partition of the topic `name`, above all that earlier topics of that name had.
///
/// A recovery forgets the deleted topics, so its floor applies to all names.
pub(super) fn first_leader_epoch(state: &State, name: &str) -> LeaderEpoch {
    if state.feature_level(features::VERSION) < thalweg_proto::LEVEL_OF_CONTINUED_EPOCHS {
        return LeaderEpoch(0);
    }
    let floor = state.recovery().map_or(0, |recovery| recovery.epoch_floor);
    LeaderEpoch(state.deleted_topics.next_leader_epoch(name).max(floor))
}

fn deletion(state: &State, index: u64, removed: &TopicRemoved) -> DeletedTopicRecord {
    let is_continued = state.feature_level(features::VERSION) >= thalweg_proto::LEVEL_OF_CONTINUED_EPOCHS;
    let id = topic_id(&removed.topic_id).ok().filter(|_| is_continued);
    let epochs = id.into_iter().flat_map(|id| state.partitions_of(id)).map(|(_, partition)| partition.leader_epoch.0);
    let last = epochs.filter(|epoch| *epoch < CONTINUED_EPOCH_MAX).max();
    DeletedTopicRecord {
        topic_id: removed.topic_id.clone(),
        name: removed.name.clone(),
        index,
        next_leader_epoch: last.map_or(0, |epoch| epoch + 1),
        ..DeletedTopicRecord::default()
    }
}

fn record((index, id): Key) -> DeletedTopicRecord {
    DeletedTopicRecord { topic_id: id_bytes(id), index, ..DeletedTopicRecord::default() }
}

/// About 8 MB on each node. The logs of a topic that was deleted before all of these become strays.
const COUNT_MAX: usize = 30_000;
/// An adopted log can bring any epoch. One near the end of the 32 bits must not use up those of other topics.
const CONTINUED_EPOCH_MAX: i32 = 1 << 30;

#[cfg(test)]
mod tests {
    use super::*;

    /// Deletes topics, each given by its id, its name and its next leader epoch, in a table of three entries.
    fn delete(table: &mut DeletedTopics, index: u64, topics: &[(u8, &str, i32)]) {
        let topics = topics.iter().map(|&(id, name, next_leader_epoch)| DeletedTopicRecord {
            name: name.into(),
            next_leader_epoch,
            ..record((index, TopicId([id; 16])))
        });
        for record in table.add(topics.collect(), 3) {
            let Some(Kind::DeletedTopic(record)) = record.kind else { panic!() };
            table.replay(&record).unwrap();
        }

        let mut copy = DeletedTopics::default();
        for kind in table.records() {
            let Kind::DeletedTopic(record) = kind else { panic!() };
            copy.replay(&record).unwrap();
        }
        assert_eq!(copy, *table, "a snapshot gives the same table");
    }

    #[test]
    fn the_oldest_ids_make_room_for_new_ones() {
        let mut table = DeletedTopics::default();
        let mut add = |index, ids: &[u8]| {
            delete(&mut table, index, &Vec::from_iter(ids.iter().map(|id| (*id, "t", 0))));
            assert_eq!(table.by_name.size(), table.by_age.size());
            table.by_age.keys().map(|(_, id)| id.0[0]).collect::<Vec<_>>()
        };
        assert_eq!(add(1, &[9]), [9]);
        assert_eq!(add(2, &[1, 2]), [9, 1, 2]);
        assert_eq!(add(3, &[]), [9, 1, 2]);
        assert_eq!(add(4, &[3]), [1, 2, 3]);
        assert_eq!(add(5, &[4, 5, 6, 7]), [4, 5, 6]);
    }

    #[test]
    fn a_name_that_is_displaced_still_starts_above_its_epochs() {
        let mut table = DeletedTopics::default();
        let next = |table: &DeletedTopics| ["a", "ab", "b", "c"].map(|name| table.next_leader_epoch(name));
        delete(&mut table, 1, &[(1, "a", 5), (2, "b", 2)]);
        delete(&mut table, 2, &[(3, "b", 9)]);
        assert_eq!(next(&table), [5, 0, 9, 0]);

        delete(&mut table, 3, &[(4, "c", 1)]);
        assert_eq!(next(&table), [5, 5, 9, 5]);
        delete(&mut table, 3, &[(0, "c", 6)]);
        assert_eq!(next(&table), [5, 5, 9, 6]);

        delete(&mut table, 4, &[(5, "x", 1), (6, "y", 1), (7, "z", 1), (8, "a", 20)]);
        assert_eq!((next(&table), table.highest_leader_epoch()), ([20; 4], 20));
    }
}
