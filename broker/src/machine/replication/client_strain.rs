//! Whether producers wait longer than they did before partitions began to move.

use std::time::Duration;

/// Compares the mean latency of produce requests in each period with its usual value.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ClientStrain {
    usual: Option<Duration>,
}

impl ClientStrain {
    /// Takes the requests of one period; returns whether moves should slow down.
    pub fn observe(&mut self, total: Duration, count: u32, is_moving: bool) -> bool {
        let Some(mean) = total.checked_div(count) else { return false };
        let usual = self.usual.get_or_insert(mean.min(USUAL_FIRST_MAX));
        let limit = *usual * 3 / 2 + TOLERANCE;
        if mean < *usual {
            *usual -= (*usual - mean) / FALL_DIVISOR;
        } else if !is_moving {
            // Not during a move: its own effect would become the usual latency.
            *usual += (mean.min(limit) - *usual) / RISE_DIVISOR;
        }
        mean > limit
    }
}

const TOLERANCE: Duration = Duration::from_micros(500);
/// The first requests are slow, and may arrive during a move.
const USUAL_FIRST_MAX: Duration = Duration::from_millis(5);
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
}
