//! Consumer offsets that open transactions will commit.

use std::collections::BTreeMap;

use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{OffsetRecord, Record, StagedOffsetRecord};

use crate::registry::persistent::{Map, Set, shrink, upsert};
use crate::registry::state::ReplayError;

/// Group, topic, partition.
type OffsetKey = (String, String, i32);

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct StagedOffsets {
    /// The inner key is the producer id. Invariant: no inner map is empty.
    offsets: Map<OffsetKey, BTreeMap<i64, Box<Staged>>>,
    by_producer: Set<(i64, OffsetKey)>,
    text_bytes: usize,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Staged {
    pub offset: OffsetRecord,
    pub order: u64,
}

impl StagedOffsets {
    /// The offsets staged for one partition of a group, by producer id.
    pub(crate) fn at<'a>(
        &'a self,
        group_id: &str,
        topic: &str,
        partition: i32,
    ) -> impl Iterator<Item = (i64, &'a Staged)> + use<'a> {
        // Every OffsetFetch asks, and without transactions it should not pay for the key.
        let key = (!self.offsets.is_empty()).then(|| (group_id.to_owned(), topic.to_owned(), partition));
        let producers = key.and_then(|key| self.offsets.get(&key)).into_iter().flatten();
        producers.map(|(producer_id, staged)| (*producer_id, &**staged))
    }

    pub(crate) fn of_producer(&self, producer_id: i64) -> impl Iterator<Item = &Staged> {
        let from = self.by_producer.range((producer_id, (String::new(), String::new(), i32::MIN))..);
        let keys = from.take_while(move |(owner, _)| *owner == producer_id);
        keys.filter_map(|(owner, key)| self.offsets.get(key)?.get(owner).map(Box::as_ref))
    }

    pub(crate) fn has_group(&self, group_id: &str) -> bool {
        self.group_removals(group_id).next().is_some()
    }

    pub(crate) fn count(&self) -> usize {
        self.by_producer.size()
    }

    pub(crate) fn text_bytes(&self) -> usize {
        self.text_bytes
    }

    /// Removes what is staged for one partition of a group, up to `order_max` inclusive.
    pub(crate) fn removals(
        &self,
        group_id: &str,
        topic: &str,
        partition: i32,
        order_max: u64,
    ) -> impl Iterator<Item = Record> {
        let older = self.at(group_id, topic, partition).filter(move |(_, staged)| staged.order <= order_max);
        older.map(|(producer_id, staged)| staged.removal(producer_id))
    }

    pub(crate) fn group_removals(&self, group_id: &str) -> impl Iterator<Item = Record> {
        let from = self.offsets.range((group_id.to_owned(), String::new(), i32::MIN)..);
        let producers = from.take_while(move |(key, _)| key.0 == group_id).flat_map(|(_, producers)| producers);
        producers.map(|(producer_id, staged)| staged.removal(*producer_id))
    }

    pub(crate) fn replay(&mut self, record: &StagedOffsetRecord) -> Result<(), ReplayError> {
        let offset = record.offset.as_ref().ok_or(ReplayError::UnknownKind)?;
        let key = (offset.group_id.clone(), offset.topic.clone(), offset.partition);
        shrink(&mut self.offsets, &key, |producers| {
            self.text_bytes -= producers.remove(&record.producer_id).map_or(0, |old| text_bytes(&old.offset));
            producers.is_empty()
        });
        if record.removed {
            self.by_producer.remove_mut(&(record.producer_id, key));
        } else {
            let staged = Box::new(Staged { offset: offset.clone(), order: record.order });
            upsert(&mut self.offsets, &key, |producers| producers.insert(record.producer_id, staged));
            self.text_bytes += text_bytes(offset);
            self.by_producer.insert_mut((record.producer_id, key));
        }
        Ok(())
    }

    /// The records that move the offsets of a restored topic to its new name.
    pub(crate) fn renamed(&self, id: thalweg_model::TopicId, name: &str) -> Vec<Record> {
        let all = self.offsets.values().flatten();
        let moved = all.filter(|(_, staged)| staged.offset.topic_id == id.0[..] && staged.offset.topic != name);
        let records = moved.flat_map(|(producer_id, staged)| {
            let offset = OffsetRecord { topic: name.to_owned(), ..staged.offset.clone() };
            let kind = Some(Staged { offset, order: staged.order }.into_record(*producer_id));
            [staged.removal(*producer_id), Record { kind }]
        });
        records.collect()
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = Kind> {
        self.offsets.values().flatten().map(|(producer_id, staged)| Staged::clone(staged).into_record(*producer_id))
    }
}

impl Staged {
    pub(crate) fn into_record(self, producer_id: i64) -> Kind {
        Kind::StagedOffset(StagedOffsetRecord {
            producer_id,
            offset: Some(self.offset),
            order: self.order,
            removed: false,
        })
    }

    pub(crate) fn removal(&self, producer_id: i64) -> Record {
        let offset = OffsetRecord {
            group_id: self.offset.group_id.clone(),
            topic: self.offset.topic.clone(),
            partition: self.offset.partition,
            ..OffsetRecord::default()
        };
        let removal = StagedOffsetRecord { producer_id, offset: Some(offset), order: 0, removed: true };
        Record { kind: Some(Kind::StagedOffset(removal)) }
    }
}

fn text_bytes(offset: &OffsetRecord) -> usize {
    offset.group_id.len() + offset.topic.len() + offset.metadata.len()
}
