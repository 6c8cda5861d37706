//! Limits the reads and writes of all cleaner threads together.

use std::time::Duration;

use parking_lot::Mutex;
use thalweg_model::MonoTime;

/// Counts in bytes, so that a changed rate applies at once, also to a thread that is waiting.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    /// The bytes in excess of the rate, and when they were counted.
    excess: Mutex<Option<(f64, MonoTime)>>,
}

impl Throttle {
    /// Counts `bytes` and returns how long to wait at `rate` bytes per second.
    pub(super) fn delay(&self, now: MonoTime, bytes: u64, rate: u64) -> Duration {
        let mut state = self.excess.lock();
        let ((before, at), rate) = (state.unwrap_or((0.0, now)), rate.max(1) as f64);
        let now = now.max(at);
        let excess = (before - now.since(at).as_secs_f64() * rate).max(-rate * BURST_SECONDS) + bytes as f64;
        *state = Some((excess, now));
        Duration::from_secs_f64(excess.max(0.0) / rate)
    }
}

/// The unused time that may be made up for.
const BURST_SECONDS: f64 = 0.125;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_holds_after_idle_time_and_changes_at_once() {
        let (throttle, at) = (Throttle::default(), |seconds| MonoTime::ZERO.plus(Duration::from_secs(seconds)));
        assert_eq!(throttle.delay(at(0), 3000, 1000), Duration::from_secs(3));
        assert_eq!(throttle.delay(at(1), 0, 1000), Duration::from_secs(2));
        assert_eq!(throttle.delay(at(1), 0, 4000), Duration::from_millis(500));
        assert_eq!(throttle.delay(at(3600), 1125, 1000), Duration::from_secs(1));
    }
}
