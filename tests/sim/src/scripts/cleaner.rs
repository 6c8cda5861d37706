//! Scripts for the cleaning rules.

use thalweg_model::{Offset, Timestamp};
use thalweg_storage::cleaner::rules::{BatchFacts, BatchKind, CleaningRules, RecordFacts};

/// In a cluster, the broker also discards a cleaned segment that lacks such a tombstone.
pub(crate) fn expired_tombstone_stays_while_a_replica_may_need_it() {
    let batch = BatchFacts {
        offsets: Offset(5)..Offset(6),
        kind: BatchKind::Data,
        delete_horizon: Some(Timestamp(10)),
        is_in_producer_state: false,
        is_epoch_boundary: false,
        is_segment_end: false,
    };
    let tombstone = RecordFacts { offset: Offset(5), has_key: true, is_tombstone: true, is_superseded: false };
    let rules = |removal_offset| CleaningRules {
        now: Timestamp(20),
        delete_retention_ms: 1,
        dirty: Offset(8)..Offset(9),
        removal_offset,
    };

    assert!(rules(Offset(5)).keeps_record(&batch, &tombstone));
    assert!(!rules(Offset(6)).keeps_record(&batch, &tombstone));
}
