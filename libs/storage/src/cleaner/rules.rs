//! Decides what compaction keeps. Pure, so that the simulator runs the same rules.
//!
//! After a pass, the log below the end of [`CleaningRules::dirty`] has one record per key at most, and no transactional data:
//! aborted batches are removed, and committed ones lose their transactional flag. A replica that copies this part therefore needs
//! none of its tombstones and markers.

use std::ops::Range;

use thalweg_model::{Offset, Timestamp, mutant};

/// The parameters of one pass.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CleaningRules {
    pub now: Timestamp,
    pub delete_retention_ms: i64,
    /// The offsets whose keys this pass has mapped. Earlier passes cleaned the log below them.
    pub dirty: Range<Offset>,
    /// See [`super::CleanerInput::removal_offset`].
    pub removal_offset: Offset,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchFacts {
    pub offsets: Range<Offset>,
    pub kind: BatchKind,
    /// From this time on its tombstones or its marker may be removed (KIP-534).
    pub delete_horizon: Option<Timestamp>,
    /// The producer state refers to it: one of a producer's last five batches, or its last marker.
    pub is_in_producer_state: bool,
    /// The first or last batch of a leader epoch.
    pub is_epoch_boundary: bool,
    /// The last batch of the new segment.
    pub is_segment_end: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchKind {
    /// Committed, or written outside a transaction.
    Data,
    Aborted,
    Marker,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordFacts {
    pub offset: Offset,
    pub has_key: bool,
    pub is_tombstone: bool,
    /// The map has a higher offset for its key.
    pub is_superseded: bool,
}

impl CleaningRules {
    /// Whether the records of such a batch supersede earlier ones.
    pub fn maps(kind: BatchKind) -> bool {
        match kind {
            BatchKind::Data => true,
            BatchKind::Aborted => mutant!("clean_maps_aborted"),
            BatchKind::Marker => false,
        }
    }

    /// Records without a key date from before the topic was compacted. They are removed, as in Kafka.
    pub fn keeps_record(&self, batch: &BatchFacts, record: &RecordFacts) -> bool {
        if record.offset >= self.dirty.end {
            return true;
        }
        match batch.kind {
            BatchKind::Aborted => mutant!("clean_keeps_aborted"),
            BatchKind::Marker => batch.is_in_producer_state || !self.has_expired(batch),
            BatchKind::Data if !record.has_key || record.is_superseded => false,
            BatchKind::Data => !record.is_tombstone || !self.has_expired(batch),
        }
    }

    /// The delete horizon of a batch that keeps a tombstone or a marker. The first pass that covers the whole batch sets it.
    pub fn delete_horizon(&self, batch: &BatchFacts) -> Option<Timestamp> {
        let horizon = Timestamp(self.now.0.saturating_add(self.delete_retention_ms).min(HORIZON_MAX));
        batch.delete_horizon.or((batch.offsets.end <= self.dirty.end).then_some(horizon))
    }

    /// Whether the header of a batch stays after all its records were removed.
    pub fn keeps_empty(batch: &BatchFacts) -> bool {
        batch.is_in_producer_state
            || batch.is_segment_end
            || (batch.is_epoch_boundary && !mutant!("clean_drops_epoch_boundary"))
    }

    fn has_expired(&self, batch: &BatchFacts) -> bool {
        // A horizon copied from the leader may have passed while this log still has older values of the key.
        batch.offsets.end <= self.dirty.start
            && (batch.offsets.end <= self.removal_offset || mutant!("clean_ignores_replicas"))
            && batch.delete_horizon.is_some_and(|horizon| horizon <= self.now)
    }
}

/// Records store their timestamp as a difference to the horizon, which must not overflow.
const HORIZON_MAX: i64 = 1 << 62;
