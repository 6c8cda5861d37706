//! The ids of the most recently deleted topics.
//!
//! A broker that missed a deletion frees the topic's logs only if it finds the id here. That a topic is absent proves nothing: the
//! registries may come from an old backup, or the logs from another cluster.

use rpds::RedBlackTreeMapSync;
use thalweg_model::TopicId;
use thalweg_proto::LEVEL_OF_DELETED_TOPICS;
use thalweg_proto::metadata::Record;
use thalweg_proto::metadata::record::Kind;
use thalweg_proto::v1::{DeletedTopicRecord, TopicRemoved};

use super::features;
use super::state::{ReplayError, State, id_bytes, topic_id};

/// Their names, by the Raft index of the deletion and the id.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct DeletedTopics(RedBlackTreeMapSync<(u64, TopicId), String>);

impl DeletedTopics {
    pub fn replay(&mut self, record: &DeletedTopicRecord) -> Result<(), ReplayError> {
        let entry = (record.index, topic_id(&record.topic_id)?);
        if record.removed {
            self.0.remove_mut(&entry);
        } else {
            self.0.insert_mut(entry, record.name.clone());
        }
        Ok(())
    }

    pub fn records(&self) -> impl Iterator<Item = Kind> {
        self.0.iter().map(|(key, name)| Kind::DeletedTopic(record(*key, name)))
    }

    /// The records that add `topics` and remove the oldest entries beyond `count_max`.
    fn add(&self, index: u64, mut topics: Vec<&TopicRemoved>, count_max: usize) -> Vec<Record> {
        topics.truncate(count_max);
        let excess = (self.0.size() + topics.len()).saturating_sub(count_max);
        let oldest = self.0.keys().take(excess).map(|key| DeletedTopicRecord { removed: true, ..record(*key, "") });
        let added = topics.into_iter().map(|TopicRemoved { name, topic_id }| DeletedTopicRecord {
            topic_id: topic_id.clone(),
            name: name.clone(),
            index,
            ..DeletedTopicRecord::default()
        });
        oldest.chain(added).map(|record| Record { kind: Some(Kind::DeletedTopic(record)) }).collect()
    }
}

/// Extends the records of a DeleteTopics command at `index`. A recovery also removes topics, but on weaker evidence, so it adds none.
pub(super) fn remember(state: &State, index: u64, mut records: Vec<Record>) -> Vec<Record> {
    if state.feature_level(features::VERSION) >= LEVEL_OF_DELETED_TOPICS {
        let topics = records.iter().filter_map(|record| match &record.kind {
            Some(Kind::TopicRemoved(removed)) => Some(removed),
            _ => None,
        });
        let added = state.deleted_topics.add(index, topics.collect(), COUNT_MAX);
        records.extend(added);
    }
    records
}

fn record((index, id): (u64, TopicId), name: &str) -> DeletedTopicRecord {
    DeletedTopicRecord { topic_id: id_bytes(id), name: name.to_owned(), index, ..Default::default() }
}

/// About 5 MB on each node. The logs of a topic that was deleted before all of these become strays.
const COUNT_MAX: usize = 30_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_ids_make_room_for_new_ones() {
        let mut table = DeletedTopics::default();
        let mut add = |index, ids: &[u8]| {
            let removed = |id: &u8| TopicRemoved { name: "t".into(), topic_id: id_bytes(TopicId([*id; 16])) };
            let topics: Vec<_> = ids.iter().map(removed).collect();
            for record in table.add(index, topics.iter().collect(), 3) {
                let Some(Kind::DeletedTopic(record)) = record.kind else { panic!() };
                table.replay(&record).unwrap();
            }
            table.0.keys().map(|(_, id)| id.0[0]).collect::<Vec<_>>()
        };
        assert_eq!(add(1, &[9]), [9]);
        assert_eq!(add(2, &[1, 2]), [9, 1, 2]);
        assert_eq!(add(3, &[]), [9, 1, 2]);
        assert_eq!(add(4, &[3]), [1, 2, 3]);
        assert_eq!(add(5, &[4, 5, 6, 7]), [4, 5, 6]);
    }
}
