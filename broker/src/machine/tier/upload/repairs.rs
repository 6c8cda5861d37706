//! Decides when a replica compares the bucket with the manifest (REPLICATION S14, S15).

use std::time::Duration;

use thalweg_bucket::object::PAGE_ENTRIES;
use thalweg_model::{MonoTime, jittered};

/// What the bucket holds after a leader has uploaded all that its disk could replace.
#[derive(Clone, Copy, Debug)]
pub struct Repaired {
    /// Of the head that was compared.
    pub commit: u64,
    pub needs_mending: bool,
    /// Some offsets are in no object.
    pub has_losses: bool,
    pub object_count: usize,
}

/// A repair follows each sign of a loss. While offsets stay lost it is repeated at growing intervals, because another replica or an
/// operator may supply them.
#[derive(Clone, Debug, Default)]
pub(super) struct RepairSchedule {
    is_wanted: bool,
    not_before: MonoTime,
    pause: Duration,
}

impl RepairSchedule {
    pub(super) fn want(&mut self) {
        self.is_wanted = true;
    }

    pub(super) fn want_at_once(&mut self) {
        *self = RepairSchedule { is_wanted: true, ..RepairSchedule::default() };
    }

    pub(super) fn take_due(&mut self, now: MonoTime) -> bool {
        now >= self.not_before && std::mem::take(&mut self.is_wanted)
    }

    /// The pause also grows after a false alarm, such as each read of a corrupt chunk raises.
    pub(super) fn done(&mut self, repaired: Repaired, now: MonoTime) {
        self.is_wanted |= repaired.has_losses;
        self.wait(now, times(PAUSE_PER_PAGE, repaired.object_count / PAGE_ENTRIES + 1));
    }

    pub(super) fn failed(&mut self, now: MonoTime, jitter: f64) {
        self.is_wanted = true;
        self.wait(now, super::BACKOFF.wait(u32::MAX, 0.0));
        self.not_before = now.plus(jittered(self.pause, jitter));
    }

    fn wait(&mut self, now: MonoTime, pause_max: Duration) {
        let was_quiet = now.since(self.not_before) > pause_max;
        self.pause = if was_quiet { PAUSE_MIN } else { (self.pause * 3 / 2).clamp(PAUSE_MIN, pause_max) };
        self.not_before = now.plus(self.pause);
    }
}

/// The longest time between two sweeps, and between two checks of the records that only a follower has. A day by default.
pub fn check_interval(delete_delay: Duration) -> Duration {
    delete_delay.saturating_mul(24).clamp(Duration::from_secs(1), HOUR * 24)
}

/// The least time between two sweeps that read the whole manifest. They then cost one page an hour by default, at any length.
pub fn whole_sweep_interval(delete_delay: Duration, page_count: usize) -> Duration {
    times(delete_delay.clamp(Duration::from_secs(1), HOUR), page_count)
}

fn times(duration: Duration, count: usize) -> Duration {
    duration.saturating_mul(u32::try_from(count).unwrap_or(u32::MAX))
}

const HOUR: Duration = Duration::from_secs(3600);
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_PER_PAGE: Duration = Duration::from_secs(300);
