//! The stored state of transactions, with its indexes.

use std::ops::Bound;

use thalweg_model::TopicId;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::transactional_id_record::Phase;
use thalweg_proto::v1::{StagedOffsetRecord, TransactionPartitionRecord, TransactionalIdRecord};

use super::staged::StagedOffsets;
use crate::registry::persistent::{Map, Set};
use crate::registry::state::{ReplayError, id_bytes, topic_id};

/// A topic and a partition index.
pub(crate) type PartitionKey = (TopicId, i32);

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Transactions {
    ids: Map<String, TransactionalIdRecord>,
    /// By the current producer id and by that of the latest transaction.
    ids_by_producer: Map<i64, String>,
    id_bytes: usize,
    phase_counts: [usize; 6],
    partitions: Set<(i64, PartitionKey)>,
    staged: StagedOffsets,
}

impl Transactions {
    pub fn by_id(&self, transactional_id: &str) -> Option<&TransactionalIdRecord> {
        self.ids.get(transactional_id)
    }

    pub fn by_producer(&self, producer_id: i64) -> Option<&TransactionalIdRecord> {
        self.ids.get(self.ids_by_producer.get(&producer_id)?)
    }

    pub fn all(&self) -> impl Iterator<Item = &TransactionalIdRecord> {
        self.ids.values()
    }

    pub(crate) fn ids_from(&self, from: Bound<String>) -> impl Iterator<Item = (&str, &TransactionalIdRecord)> {
        self.ids.range::<String, _>((from, Bound::Unbounded)).map(|(id, record)| (id.as_str(), record))
    }

    pub(super) fn after(&self, transactional_id: &str) -> impl Iterator<Item = &TransactionalIdRecord> {
        self.ids_from(Bound::Excluded(transactional_id.to_owned())).map(|(_, record)| record)
    }

    /// Sorted. May include partitions of deleted topics.
    pub(crate) fn partitions_of(&self, producer_id: i64) -> impl Iterator<Item = PartitionKey> {
        let from = self.partitions.range((producer_id, (TopicId([0; 16]), i32::MIN))..);
        from.take_while(move |(owner, _)| *owner == producer_id).map(|(_, key)| *key)
    }

    /// Of all producers, each with its producer id.
    pub(crate) fn partitions(&self) -> impl Iterator<Item = (i64, PartitionKey)> {
        self.partitions.iter().copied()
    }

    pub(super) fn has_partition(&self, producer_id: i64, key: PartitionKey) -> bool {
        self.partitions.contains(&(producer_id, key))
    }

    pub(crate) fn staged(&self) -> &StagedOffsets {
        &self.staged
    }

    pub(crate) fn id_count(&self) -> usize {
        self.ids.size()
    }

    pub(super) fn id_bytes(&self) -> usize {
        self.id_bytes
    }

    pub(crate) fn count_in(&self, phase: Phase) -> usize {
        self.phase_counts[phase as usize]
    }

    /// Partitions and staged offsets of all transactions.
    pub(crate) fn item_count(&self) -> usize {
        self.partitions.size() + self.staged.count()
    }

    pub(crate) fn replay_id(&mut self, record: &TransactionalIdRecord) {
        let id = &record.transactional_id;
        self.remove_id(id);
        self.id_bytes += id.len();
        self.phase_counts[record.phase() as usize] += 1;
        for producer_id in producer_ids(record) {
            if !self.ids_by_producer.contains_key(&producer_id) {
                self.ids_by_producer.insert_mut(producer_id, id.clone());
            }
        }
        self.ids.insert_mut(id.clone(), record.clone());
    }

    pub(crate) fn remove_id(&mut self, transactional_id: &str) {
        let Some(record) = self.ids.get(transactional_id) else { return };
        self.id_bytes -= transactional_id.len();
        self.phase_counts[record.phase() as usize] -= 1;
        for producer_id in producer_ids(record) {
            self.ids_by_producer.remove_mut(&producer_id);
        }
        self.ids.remove_mut(transactional_id);
    }

    pub(crate) fn replay_partition(&mut self, record: &TransactionPartitionRecord) -> Result<(), ReplayError> {
        let entry = (record.producer_id, (topic_id(&record.topic_id)?, record.partition));
        if record.removed {
            self.partitions.remove_mut(&entry);
        } else {
            self.partitions.insert_mut(entry);
        }
        Ok(())
    }

    pub(crate) fn replay_staged(&mut self, record: &StagedOffsetRecord) -> Result<(), ReplayError> {
        self.staged.replay(record)
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = Kind> {
        let Transactions { ids, partitions, staged, ids_by_producer: _, id_bytes: _, phase_counts: _ } = self;
        let partitions = partitions.iter().map(|(producer_id, key)| partition_record(*producer_id, *key, false));
        ids.values().cloned().map(Kind::TransactionalId).chain(partitions).chain(staged.records())
    }
}

pub(super) fn partition_record(producer_id: i64, (topic, partition): PartitionKey, removed: bool) -> Kind {
    Kind::TransactionPartition(TransactionPartitionRecord {
        producer_id,
        topic_id: id_bytes(topic),
        partition,
        removed,
    })
}

fn producer_ids(record: &TransactionalIdRecord) -> impl Iterator<Item = i64> {
    record.latest.map(|latest| latest.producer_id).into_iter().chain([record.producer_id])
}
