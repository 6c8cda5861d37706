//! The steps of a wall clock that the estimate has not followed yet (REPLICATION W3).
//!
//! A node without a confirmed time cannot tell a wrong step from a real one, such as a night with the machine off.
//! Following at once could delete data early, and never following would delay retention for good. So the estimate
//! follows each step after the wall clock has kept it for a while, which gives an operator time to correct a mistake.

use super::TOLERANCE_MS;

/// Oldest first. Invariant: all are positive, or there is only one.
///
/// Each gap has its own timer. With a single timer that restarted at each step, a machine that is switched off every
/// night might never catch up. With a single timer that kept running, a jump of a year could be accepted on the waiting
/// time of last night's gap.
#[derive(Clone, Debug, Default)]
pub(super) struct Gaps(pub Vec<Gap>);

/// One downtime of the machine, or one jump of its wall clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    /// Negative if the wall clock is behind the estimate.
    pub size_ms: i64,
    /// The uptime for which the wall clock has kept this step.
    pub held_ms: i64,
}

impl Gaps {
    /// Adds `elapsed_ms` to the timers of the known gaps, and then adjusts the gaps to a wall clock that is now
    /// `ahead_ms` ahead of the estimate.
    pub(super) fn observe(&mut self, elapsed_ms: i64, ahead_ms: i64) {
        self.0.iter_mut().for_each(|gap| gap.held_ms = gap.held_ms.saturating_add(elapsed_ms));

        let known_ms = self.0.iter().map(|gap| gap.size_ms).fold(0, i64::saturating_add);
        let step_ms = ahead_ms.saturating_sub(known_ms);
        let was_set = step_ms.saturating_abs() > TOLERANCE_MS;

        if known_ms <= 0 || ahead_ms <= 0 {
            if was_set {
                self.0 = vec![Gap { size_ms: ahead_ms, held_ms: 0 }];
            }
        } else if step_ms < 0 {
            self.shorten(step_ms, was_set);
        } else if was_set {
            // Steps in quick succession are merged and restart the timer, so a clock that keeps racing is never
            // accepted.
            let is_full = self.0.len() >= GAP_COUNT_MAX;
            let joined_ms = self.0.pop_if(|last| is_full || last.held_ms < APART_MS).map_or(0, |last| last.size_ms);
            self.0.push(Gap { size_ms: step_ms.saturating_add(joined_ms), held_ms: 0 });
        }
    }

    /// A step back undoes the newest gaps first.
    fn shorten(&mut self, step_ms: i64, was_set: bool) {
        let mut size_ms = step_ms;
        while size_ms < 0
            && let Some(last) = self.0.pop()
        {
            size_ms = size_ms.saturating_add(last.size_ms);
            if size_ms > 0 {
                self.0.push(Gap { size_ms, held_ms: if was_set { 0 } else { last.held_ms } });
            }
        }
    }

    /// Removes the gaps that have waited long enough, and returns their sum.
    pub(super) fn take_due_ms(&mut self) -> i64 {
        let due = self.0.extract_if(.., |gap| gap.held_ms >= gap.wait_ms());
        due.map(|gap| gap.size_ms).fold(0, i64::saturating_add)
    }
}

impl Gap {
    /// A quarter of the gap, between 4 hours and 30 days, but no longer than the gap itself. A larger wrong step would
    /// delete more, so it leaves more time for a correction.
    fn wait_ms(self) -> i64 {
        let size_ms = self.size_ms.saturating_abs();
        (size_ms / 4).clamp(4 * HOUR_MS, 30 * 24 * HOUR_MS).min(size_ms)
    }
}

const HOUR_MS: i64 = 3_600_000;
/// Steps that are closer together count as one.
const APART_MS: i64 = 60_000;
const GAP_COUNT_MAX: usize = 64;
