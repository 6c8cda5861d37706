//! Tracks the latest time at which a copy had every record of its source (REPLICATION K5).

use thalweg_model::{MonoTime, Offset};

/// Times are milliseconds on the monotonic clock, and negative before the process started.
#[derive(Clone, Copy, Debug)]
pub(super) struct Completeness {
    at_ms: i64,
    /// An end of the source that is not committed here yet, and the time before the source named it.
    goal: Option<(Offset, i64)>,
    /// The time that the coordinators have, or that is being reported to them.
    reported_ms: Option<i64>,
    /// This leader has seen the copy reach an end of the source.
    has_caught_up: bool,
}

impl Completeness {
    pub(super) fn new(now: MonoTime, ms_ago: i64, is_reported: bool) -> Completeness {
        let at_ms = millis(now).saturating_sub(ms_ago.max(0));
        Completeness { at_ms, goal: None, reported_ms: is_reported.then_some(at_ms), has_caught_up: false }
    }

    /// Takes the coordinators' time again, because the wall clock may have been ahead when it was first read. A time in the
    /// future says nothing.
    pub(super) fn confirm(&mut self, now: MonoTime, ms_ago: i64) {
        if ms_ago >= 0 {
            self.at_ms = self.at_ms.max(millis(now).saturating_sub(ms_ago));
        }
    }

    pub(super) fn age_ms(&self, now: MonoTime) -> i64 {
        millis(now).saturating_sub(self.at_ms)
    }

    /// Whether the records that the copy lacks have just reached the source.
    pub(super) fn is_live(&self, now: MonoTime) -> bool {
        self.has_caught_up && self.age_ms(now) <= LIVE_LAG_MS_MAX
    }

    /// A copy without records needs no tombstone from before its first read.
    pub(super) fn begins(&mut self, sent_at: MonoTime) {
        *self = Completeness { at_ms: millis(sent_at), goal: None, reported_ms: None, has_caught_up: false };
    }

    pub(super) fn source_ends_at(&mut self, end: Offset, sent_at: MonoTime) {
        self.goal.get_or_insert((end, millis(sent_at)));
    }

    /// Returns whether the copy has reached an end of the source with this commit.
    pub(super) fn committed(&mut self, end: Offset) -> bool {
        let Some((_, at_ms)) = self.goal.take_if(|(goal, _)| *goal <= end) else { return false };
        (self.at_ms, self.has_caught_up) = (self.at_ms.max(at_ms), true);
        true
    }

    /// The time to store, so that a new leader loses at most a quarter of `tombstone_ms`.
    pub(super) fn take_report(&mut self, tombstone_ms: i64) -> Option<i64> {
        let interval_ms = (tombstone_ms / 4).max(REPORT_INTERVAL_MS_MIN);
        let is_due = self.reported_ms.is_none_or(|reported| self.at_ms.saturating_sub(reported) >= interval_ms);
        is_due.then(|| *self.reported_ms.insert(self.at_ms))
    }

    pub(super) fn report_failed(&mut self) {
        self.reported_ms = None;
    }
}

pub(super) fn millis(time: MonoTime) -> i64 {
    (time.0 / 1_000_000).cast_signed()
}

const LIVE_LAG_MS_MAX: i64 = 60_000;
const REPORT_INTERVAL_MS_MIN: i64 = 60_000;
