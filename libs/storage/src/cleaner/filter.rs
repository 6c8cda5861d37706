//! The second half of a pass: applies the rules to the bytes of each batch.

use std::error::Error;
use std::iter;

use thalweg_model::{LeaderEpoch, Offset};
use thalweg_wire::batch::{self, BatchHeader};
use thalweg_wire::records::{UnpackedBatch, replace_header, rewrite_batch};

use super::key_map::HashedRecord;
use super::mapping::Mapping;
use super::producers::ProducerBatches;
use super::rules::{BatchFacts, BatchKind, CleaningRules, RecordFacts};
use super::status::Horizons;

/// Takes the batches of a log in order.
pub(super) struct Filter {
    pub rules: CleaningRules,
    pub mapping: Mapping,
    /// Of the tombstones and markers that were kept.
    pub horizons: Horizons,
    pub removed: Removed,
    producers: ProducerBatches,
    /// Ascending.
    epoch_starts: Vec<Offset>,
    previous_epoch: Option<LeaderEpoch>,
    chunk: Vec<HashedRecord>,
    /// For each record of the current batch.
    is_kept: Vec<bool>,
}

/// What was removed for one new segment.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Removed {
    pub record_count: u64,
    /// The offset after the last expired tombstone or marker.
    pub expired_below: Option<Offset>,
    pub has_marker: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Filtered {
    Unchanged,
    Rewritten,
    Dropped,
}

impl Filter {
    pub(super) fn new(
        rules: CleaningRules,
        mapping: Mapping,
        producers: ProducerBatches,
        epoch_starts: Vec<Offset>,
    ) -> Filter {
        let (horizons, removed, previous_epoch, chunk, is_kept) = Default::default();
        Filter { rules, mapping, horizons, removed, producers, epoch_starts, previous_epoch, chunk, is_kept }
    }

    /// Filters a verified batch. A rewritten batch is left in `out`.
    pub(super) fn apply(
        &mut self,
        header: &BatchHeader,
        bytes: &[u8],
        is_segment_end: bool,
        out: &mut Vec<u8>,
    ) -> Result<Filtered, Box<dyn Error>> {
        if header.base_offset >= self.rules.dirty.end {
            return Ok(Filtered::Unchanged);
        }
        let facts = self.facts(header, bytes, is_segment_end);
        // Only markers stay transactional: the outcome of the data no longer depends on them.
        let attributes = header.attributes.transactional(header.is_transactional() && header.is_control());
        let settled = BatchHeader { attributes, ..*header };
        if self.mapping.keys.are_all_superseded(&facts.offsets) {
            self.removed.record_count += u64::from(header.record_count.unsigned_abs());
            return emptied(&settled, &facts, bytes, out);
        }
        let batch = UnpackedBatch::open(bytes)?;
        let needs_horizon = self.select(&batch, &facts)?;
        if !self.is_kept.contains(&true) {
            return emptied(&settled, &facts, bytes, out);
        }
        let horizon = self.rules.delete_horizon(&facts).filter(|_| needs_horizon);
        let is_pinned = facts.kind == BatchKind::Marker && facts.is_in_producer_state;
        if let Some(horizon) = horizon.filter(|_| !is_pinned && facts.offsets.end <= self.rules.dirty.end) {
            self.horizons.add(facts.offsets.end, horizon);
        }
        if self.is_kept.contains(&false) || (horizon.is_some() && facts.delete_horizon.is_none()) {
            let records = batch.records().flatten().zip(&self.is_kept);
            rewrite_batch(settled, horizon, records.filter(|(_, is_kept)| **is_kept).map(|(record, _)| record), out)?;
        } else if settled != *header {
            bytes.clone_into(out);
            replace_header(out, &settled);
        } else {
            return Ok(Filtered::Unchanged);
        }
        Ok(Filtered::Rewritten)
    }

    /// Whether [`Filter::apply`] would keep a record or the marker of a verified batch. Does not count as taking the batch.
    pub(super) fn keeps_any(&mut self, header: &BatchHeader, bytes: &[u8]) -> Result<bool, batch::BatchError> {
        if header.base_offset >= self.rules.dirty.end {
            return Ok(header.record_count > 0);
        }
        if self.mapping.keys.are_all_superseded(&(header.base_offset..header.next_offset())) {
            return Ok(false);
        }
        let before = (self.removed, self.previous_epoch);
        let facts = self.facts(header, bytes, false);
        self.select(&UnpackedBatch::open(bytes)?, &facts)?;
        (self.removed, self.previous_epoch) = before;
        Ok(self.is_kept.contains(&true))
    }

    fn facts(&mut self, header: &BatchHeader, bytes: &[u8], is_segment_end: bool) -> BatchFacts {
        let begins_epoch = self.previous_epoch.replace(header.leader_epoch) != Some(header.leader_epoch);
        BatchFacts {
            offsets: header.base_offset..header.next_offset(),
            kind: self.mapping.kind_of(header),
            delete_horizon: header.attributes.has_delete_horizon().then_some(header.base_timestamp),
            is_in_producer_state: self.producers.contains(header, bytes),
            is_epoch_boundary: begins_epoch || self.epoch_starts.binary_search(&header.next_offset()).is_ok(),
            is_segment_end,
        }
    }

    /// Fills `is_kept`; returns whether a tombstone or marker is kept.
    fn select(&mut self, batch: &UnpackedBatch<'_>, facts: &BatchFacts) -> Result<bool, batch::BatchError> {
        let (keys, is_data, is_marker) =
            (&self.mapping.keys, facts.kind == BatchKind::Data, facts.kind == BatchKind::Marker);
        let mut records = batch.records();
        let mut needs_horizon = false;
        self.is_kept.clear();
        while keys.hash_chunk(&mut records, |offset| is_data && keys.needs_hash(offset), &mut self.chunk)? {
            for record in &self.chunk {
                let HashedRecord { offset, has_key, is_tombstone, .. } = *record;
                let is_superseded = keys.is_superseded(record);
                let is_kept =
                    self.rules.keeps_record(facts, &RecordFacts { offset, has_key, is_tombstone, is_superseded });
                let can_expire = is_marker || (is_data && is_tombstone && has_key && !is_superseded);
                self.is_kept.push(is_kept);
                self.removed.record_count += u64::from(!is_kept);
                needs_horizon |= can_expire && is_kept;
                if can_expire && !is_kept {
                    self.removed.expired_below = Some(offset.plus(1));
                    self.removed.has_marker |= is_marker;
                }
            }
        }
        Ok(needs_horizon)
    }
}

/// Handles a batch that keeps no record.
fn emptied(
    header: &BatchHeader,
    facts: &BatchFacts,
    bytes: &[u8],
    out: &mut Vec<u8>,
) -> Result<Filtered, Box<dyn Error>> {
    if !CleaningRules::keeps_empty(facts) {
        return Ok(Filtered::Dropped);
    }
    if facts.is_in_producer_state {
        rewrite_batch(*header, None, iter::empty(), out)?;
    } else {
        let BatchHeader { base_offset, last_offset_delta, leader_epoch, max_timestamp, .. } = *header;
        batch::without_records(base_offset, last_offset_delta, leader_epoch, max_timestamp)[..].clone_into(out);
    }
    Ok(if out == bytes { Filtered::Unchanged } else { Filtered::Rewritten })
}
