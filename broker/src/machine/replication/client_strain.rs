//! Whether producers wait longer than they did before partitions began to move or readers to catch up.

use std::time::Duration;

/// Compares the mean latency of produce requests in each period with its usual value.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ClientStrain {
    usual: Option<Duration>,
    /// For how many more periods producers count as delayed. Very slow requests leave periods in which none ends.
    delayed_period_count: u32,
}

impl ClientStrain {
    /// Takes the requests of one period; returns whether moves should slow down.
    pub(crate) fn observe(&mut self, total: Duration, count: u32, is_moving: bool) -> bool {
        self.delayed_period_count = self.delayed_period_count.saturating_sub(1);
        let Some(mean) = total.checked_div(count) else { return false };
        let usual = self.usual.get_or_insert(mean.min(USUAL_FIRST_MAX));
        let limit = *usual * 3 / 2 + TOLERANCE;
        if mean < *usual {
            *usual -= (*usual - mean) / FALL_DIVISOR;
        } else if !is_moving {
            // Not during a move: its own effect would become the usual latency.
            *usual += (mean.min(limit) - *usual) / RISE_DIVISOR;
        }
        self.delayed_period_count = if mean > limit + DELAY_MIN { DELAYED_PERIODS } else { 0 };
        mean > limit
    }

    /// Whether readers that catch up should pause. That takes more than for a move, because applications wait for them
    /// too.
    pub(crate) fn is_delayed(&self) -> bool {
        self.delayed_period_count > 0
    }
}

const TOLERANCE: Duration = Duration::from_micros(500);
/// The first requests are slow, and may arrive during a move.
const USUAL_FIRST_MAX: Duration = Duration::from_millis(5);
const DELAY_MIN: Duration = Duration::from_millis(20);
const DELAYED_PERIODS: u32 = 10;
const FALL_DIVISOR: u32 = 8;
const RISE_DIVISOR: u32 = 32;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_latency_without_a_move_becomes_usual() {
        let mut strain = ClientStrain::default();
        let mut observe = |ms: u64, is_moving| strain.observe(Duration::from_millis(10 * ms), 10, is_moving);
        assert!(!observe(2, false) && !observe(3, true));
        assert!((0..10_000).all(|_| observe(20, true)));
        assert!((0..400).filter(|_| observe(20, false)).count() < 200);
        assert!(!observe(25, true) && observe(40, true));
        assert!(!strain.observe(Duration::ZERO, 0, true), "no clients, no strain");
    }

    #[test]
    fn a_delay_ends_with_quick_requests_or_some_time_after_the_last() {
        let mut strain = ClientStrain::default();
        let mut observe = |ms, count| {
            strain.observe(Duration::from_millis(ms), count, true);
            strain.is_delayed()
        };
        assert_eq!([2, 15, 50, 2, 50].map(|ms| observe(ms, 1)), [false, false, true, false, true]);
        assert_eq!((0..100).filter(|_| observe(0, 0)).count(), 9);
    }
}
