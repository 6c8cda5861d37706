//! The first half of a pass: finds the highest offset of each key in the dirty part of the log.

use std::collections::BTreeMap;
use std::ops::Range;

use thalweg_model::{Offset, ProducerId};
use thalweg_wire::batch::{BatchError, BatchHeader};
use thalweg_wire::records::UnpackedBatch;

use super::key_map::{HashedRecord, KeyMap};
use super::rules::{BatchKind, CleaningRules};
use super::source::Source;
use super::{JobError, Meter, uncleanable};
use crate::index::txn_index::AbortedTxn;
use crate::producers::replay::parse_marker;
use crate::view::scrub::LogSnapshot;

pub(super) struct Mapping {
    pub keys: KeyMap,
    /// The mapped offsets. They end early if the map is full.
    pub offsets: Range<Offset>,
    /// Sorted by producer and marker offset.
    aborted: Vec<AbortedTxn>,
}

impl Mapping {
    pub(super) fn build(
        log: &LogSnapshot,
        offsets: Range<Offset>,
        mut aborted: Vec<AbortedTxn>,
        memory_bytes: usize,
        meter: &mut Meter<'_>,
    ) -> Result<Mapping, JobError> {
        aborted.sort_unstable_by_key(|txn| (txn.producer_id, txn.last_offset));
        let from = offsets.start;
        let mut mapping = Mapping { keys: KeyMap::new(&offsets, memory_bytes), offsets, aborted };
        let (mut unconfirmed, mut chunk) = (Unconfirmed::default(), Vec::new());
        for number in log.segments.partition_point(|(_, end)| end.next_offset <= from)..log.segments.len() {
            if log.segments[number].0.base_offset >= mapping.offsets.end && unconfirmed.0.is_empty() {
                break;
            }
            let mut source = Source::open(log, number, from)?;
            while let Some((found, bytes)) = source.next(meter)? {
                let header = &found.header;
                let kind = mapping.kind_of(header);
                if header.base_offset >= mapping.offsets.end && unconfirmed.0.is_empty() {
                    return Ok(mapping);
                } else if kind == BatchKind::Marker {
                    unconfirmed.confirm(header, bytes)?;
                } else if header.next_offset() > from && header.base_offset < mapping.offsets.end {
                    unconfirmed.add(header, kind)?;
                    if CleaningRules::maps(kind) {
                        mapping.add(bytes, &mut chunk).map_err(|error| uncleanable(header.base_offset, error))?;
                    }
                }
            }
        }
        match unconfirmed.0.into_values().next() {
            Some((offset, _)) => Err(uncleanable(offset, "its transaction has no marker")),
            None => Ok(mapping),
        }
    }

    pub(super) fn kind_of(&self, header: &BatchHeader) -> BatchKind {
        match self.aborted_txn(header) {
            _ if header.is_control() => BatchKind::Marker,
            Some(_) => BatchKind::Aborted,
            None => BatchKind::Data,
        }
    }

    /// The aborted transaction that a batch or marker belongs to.
    pub(super) fn aborted_txn(&self, header: &BatchHeader) -> Option<AbortedTxn> {
        if !header.is_transactional() {
            return None;
        }
        let key = (header.producer_id, header.base_offset);
        let txn = self.aborted.get(self.aborted.partition_point(|txn| (txn.producer_id, txn.last_offset) < key))?;
        (txn.producer_id == header.producer_id && txn.first_offset <= header.last_offset()).then_some(*txn)
    }

    fn add(&mut self, batch: &[u8], chunk: &mut Vec<HashedRecord>) -> Result<(), BatchError> {
        let batch = UnpackedBatch::open(batch)?;
        let mut records = batch.records();
        while self.keys.hash_chunk(&mut records, |offset| self.offsets.contains(&offset), chunk)? {
            if let Some(refused) = chunk.iter().find(|record| !self.keys.insert(record)) {
                self.offsets.end = refused.offset;
                break;
            }
        }
        Ok(())
    }
}

/// Transactions whose outcome was taken from the transaction index, until their marker confirms it. A wrong index would make the
/// cleaner delete committed records.
#[derive(Default)]
struct Unconfirmed(BTreeMap<ProducerId, (Offset, BatchKind)>);

impl Unconfirmed {
    fn add(&mut self, header: &BatchHeader, kind: BatchKind) -> Result<(), JobError> {
        if header.is_transactional() && self.0.entry(header.producer_id).or_insert((header.base_offset, kind)).1 != kind
        {
            return Err(uncleanable(header.base_offset, WRONG_INDEX));
        }
        Ok(())
    }

    fn confirm(&mut self, header: &BatchHeader, batch: &[u8]) -> Result<(), JobError> {
        if let Some(marker) = parse_marker(batch)
            && let Some((offset, kind)) = self.0.remove(&header.producer_id)
            && marker.committed != (kind == BatchKind::Data)
        {
            return Err(uncleanable(offset, WRONG_INDEX));
        }
        Ok(())
    }
}

const WRONG_INDEX: &str = "the transaction index contradicts the transaction's marker";
