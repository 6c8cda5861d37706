//! The stored records of restorable topics.

use bytes::Bytes;
use prost::encoding::{decode_varint, encode_varint};
use thalweg_model::TopicId;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::restorable_record::Part;
use thalweg_proto::v1::{KeptRecords, Record, RestorableRecord, RestorableTopic, TransactionMarker};

use crate::registry::features;
use crate::registry::persistent::Map;
use crate::registry::state::{ReplayError, id_bytes, topic_id};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct RestorableTable {
    topics: Map<TopicId, RestorableTopic>,
    /// Encoded, which takes a fraction of the memory that they had in their registries.
    kept: Map<(TopicId, u32), Bytes>,
    /// By topic and producer id.
    markers: Map<(TopicId, i64), TransactionMarker>,
}

impl RestorableTable {
    pub(crate) fn topic(&self, id: TopicId) -> Option<&RestorableTopic> {
        self.topics.get(&id)
    }

    pub(crate) fn topics(&self) -> impl Iterator<Item = (TopicId, &RestorableTopic)> {
        self.topics.iter().map(|(id, topic)| (*id, topic))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.topics.is_empty()
    }

    /// The marker that the topic's logs may lack.
    pub(crate) fn marker(&self, topic: TopicId, producer_id: i64) -> Option<&TransactionMarker> {
        self.markers.get(&(topic, producer_id))
    }

    pub(crate) fn markers(&self) -> impl Iterator<Item = (TopicId, &TransactionMarker)> {
        self.markers.iter().map(|((topic, _), marker)| (*topic, marker))
    }

    /// The records that the topic's deletion took from the other registries.
    pub(super) fn kept(&self, id: TopicId) -> Vec<Kind> {
        let mut kinds = Vec::new();
        for (_, bytes) in self.parts(id) {
            let mut rest = &bytes[..];
            while let Some((one, others)) =
                decode_varint(&mut rest).ok().and_then(|n| rest.split_at_checked(n as usize))
            {
                kinds.extend(Record::decode(one).ok().and_then(|record| record.kind));
                rest = others;
            }
        }
        kinds
    }

    /// The records that add `kinds` to what is kept of the topic.
    pub(super) fn additions(&self, id: TopicId, kinds: impl Iterator<Item = Kind>) -> Vec<Record> {
        let mut chunks = Vec::<Vec<u8>>::new();
        for kind in kinds {
            let bytes = Record { kind: Some(kind) }.encode_at(features::LEVEL);
            let mut chunk = chunks.pop_if(|last| last.len() < PART_BYTES).unwrap_or_default();
            encode_varint(bytes.len() as u64, &mut chunk);
            chunk.extend(bytes);
            chunks.push(chunk);
        }
        let first = self.parts(id).next_back().map_or(0, |(number, _)| number + 1);
        let parts = (first..).zip(chunks).map(|(number, records)| KeptRecords { number, records: records.into() });
        parts.map(|part| record(id, Part::Records(part), false)).collect()
    }

    /// The records that remove the topic's entry, apart from its markers.
    pub(super) fn removals(&self, id: TopicId) -> impl Iterator<Item = Record> {
        let parts = self.parts(id).map(|(number, _)| Part::Records(KeptRecords { number, records: Bytes::new() }));
        let topic = self.topic(id).map(|_| Part::Topic(Box::default()));
        parts.chain(topic).map(move |part| record(id, part, true))
    }

    pub(super) fn marker_removals(&self, id: TopicId) -> impl Iterator<Item = Record> {
        self.markers.range((id, i64::MIN)..=(id, i64::MAX)).map(move |((_, producer_id), _)| {
            record(id, Part::Marker(TransactionMarker { producer_id: *producer_id, ..Default::default() }), true)
        })
    }

    pub(in crate::registry) fn replay(&mut self, record: &RestorableRecord) -> Result<(), ReplayError> {
        let id = topic_id(&record.topic_id)?;
        match (record.part.as_ref().ok_or(ReplayError::UnknownKind)?, record.removed) {
            (Part::Topic(topic), false) => self.topics.insert_mut(id, RestorableTopic::clone(topic)),
            (Part::Topic(_), true) => drop(self.topics.remove_mut(&id)),
            (Part::Records(part), false) => self.kept.insert_mut((id, part.number), part.records.clone()),
            (Part::Records(part), true) => drop(self.kept.remove_mut(&(id, part.number))),
            (Part::Marker(marker), false) => self.markers.insert_mut((id, marker.producer_id), marker.clone()),
            (Part::Marker(marker), true) => drop(self.markers.remove_mut(&(id, marker.producer_id))),
        }
        Ok(())
    }

    pub(in crate::registry) fn records(&self, with_unfed: bool) -> impl Iterator<Item = Kind> {
        let topics = self.topics().map(|(id, topic)| (id, Part::Topic(Box::new(topic.clone()))));
        let kept = (self.kept.iter())
            .map(|((id, number), bytes)| (*id, Part::Records(KeptRecords { number: *number, records: bytes.clone() })));
        let markers = self.markers().map(|(id, marker)| (id, Part::Marker(marker.clone())));
        let unfed = kept.chain(markers).take_while(move |_| with_unfed);
        topics.chain(unfed).filter_map(|(id, part)| record(id, part, false).kind)
    }

    fn parts(&self, id: TopicId) -> impl DoubleEndedIterator<Item = (u32, &Bytes)> {
        self.kept.range((id, 0)..=(id, u32::MAX)).map(|((_, number), bytes)| (*number, bytes))
    }
}

pub(super) fn record(id: TopicId, part: Part, removed: bool) -> Record {
    Record { kind: Some(Kind::Restorable(RestorableRecord { topic_id: id_bytes(id), removed, part: Some(part) })) }
}

/// A part ends with the record that takes it past this size.
const PART_BYTES: usize = 256 << 10;
