//! Decides when a leader lists its partition's folder for garbage.

use std::time::Duration;

use thalweg_model::{Backoff, MonoTime};
use thalweg_proto::v1::ObjectEntry;

/// A sweep follows an election and each commit that leaves garbage. Further ones come at growing intervals of up to a day, because
/// the PUT of a deposed leader can arrive late.
#[derive(Clone, Debug, Default)]
pub(super) struct SweepSchedule {
    /// The newest object at that time.
    planned: Option<(MonoTime, Option<ObjectEntry>)>,
    is_wanted: bool,
    periodic_at: MonoTime,
    period: Duration,
    retry_at: MonoTime,
    failure_count: u32,
}

impl SweepSchedule {
    pub(super) fn want(&mut self) {
        self.is_wanted = true;
    }

    /// The next sweep goes by the newest object, also if one was planned for an earlier object.
    pub(super) fn plan_anew(&mut self) {
        (self.planned, self.is_wanted) = (None, true);
    }

    pub(super) fn due(
        &mut self,
        now: MonoTime,
        newest: Option<ObjectEntry>,
        delay: Duration,
    ) -> Option<Option<ObjectEntry>> {
        if self.planned.is_none() && (self.is_wanted || now >= self.periodic_at) {
            (self.planned, self.is_wanted) = (Some((now, newest)), false);
        }
        self.planned.filter(|(since, _)| now.since(*since) >= delay && now >= self.retry_at).map(|(_, entry)| entry)
    }

    pub(super) fn done(&mut self, now: MonoTime, delay: Duration) {
        self.period = (self.period * 2).max(delay).clamp(PERIOD_MIN, super::repairs::check_interval(delay));
        (self.planned, self.periodic_at, self.failure_count) = (None, now.plus(self.period), 0);
    }

    /// Returns the object whose footer is given up.
    pub(super) fn failed(&mut self, now: MonoTime, jitter: f64, needs_new_footer: bool) -> Option<ObjectEntry> {
        self.retry_at = now.plus(BACKOFF.wait(self.failure_count, jitter));
        self.failure_count = self.failure_count.saturating_add(1);
        self.is_wanted |= needs_new_footer;
        self.planned.take_if(|_| needs_new_footer)?.1
    }
}

const PERIOD_MIN: Duration = Duration::from_secs(1);
const BACKOFF: Backoff = Backoff::from_millis(1_000, 60_000);
