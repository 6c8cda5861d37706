//! Decides what a copy does when its source has deleted records that it has not read, and counts their offsets (REPLICATION K2).

use std::ops::Range;

use thalweg_model::{MonoTime, Offset, mutant};

use super::Assignment;
use super::completeness::millis;
use super::partition::Cursor;

/// The limits by which the topic deletes its records.
#[derive(Clone, Copy, Debug, Default)]
pub struct Retention {
    /// With `retention.ms`: the timestamp that expired when the monotonic clock showed zero.
    pub expired_at_zero_ms: Option<i64>,
    pub has_size_limit: bool,
}

/// The offsets that a copy has skipped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Expired {
    /// Exclusive, of the last ones.
    pub end: Offset,
    pub count: i64,
}

/// What an overtaken copy does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Overtaken {
    /// It deletes its records, which the source has deleted too, and starts where the source does.
    Restarts,
    /// It leaves its records to the local retention, because the source may have been trimmed by accident.
    Continues,
    /// Retention cannot be the cause. The records stay, and an operator decides.
    Fails,
}

impl Expired {
    /// Offsets count once, also if their append is repeated.
    pub(super) fn add(&mut self, offsets: Range<Offset>) {
        if offsets.end > self.end {
            let count = self.count.saturating_add(offsets.end.since(offsets.start.max(self.end)));
            *self = Expired { end: offsets.end, count };
        }
    }
}

impl Overtaken {
    pub(super) fn of(assignment: &Assignment, cursor: &Cursor, now: MonoTime) -> Overtaken {
        let Retention { expired_at_zero_ms, has_size_limit } = assignment.retention;
        // Such a copy cannot continue, because the skipped offsets may have held tombstones for its records.
        let is_compacted = assignment.tombstone_ms.is_some() && !mutant!("link-skipped-tombstones");
        let last_ms = cursor.last.map(|last| last.max_timestamp.0).filter(|last_ms| *last_ms >= 0);
        let has_expired =
            |time_ms| expired_at_zero_ms.is_some_and(|zero_ms| time_ms < zero_ms.saturating_add(millis(now)));
        // A source that goes by timestamps deletes late records, which have not expired here.
        let has_old_timestamp = last_ms.is_some_and(has_expired);
        let is_old = has_old_timestamp && cursor.last_arrival.is_none_or(|arrival| has_expired(arrival.0));
        let may_have_expired = has_size_limit || (expired_at_zero_ms.is_some() && last_ms.is_none());
        let is_no_standby = cursor.first_read_at.is_some() || cursor.trimmable >= cursor.end;
        if assignment.follows_trims || is_no_standby || is_old || (may_have_expired && is_compacted) {
            Overtaken::Restarts
        } else if may_have_expired || (has_old_timestamp && !is_compacted) || mutant!("link-no-skip") {
            Overtaken::Continues
        } else {
            Overtaken::Fails
        }
    }
}
