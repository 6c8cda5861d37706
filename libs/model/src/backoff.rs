//! How long to wait before trying again: exponential, capped, with jitter.
//!
//! A `jitter` is uniform in 0.0..1.0. A shell draws one for each wait. A state machine gets one when it is made.

use std::time::Duration;

/// Counts failures in a row and turns them into waits.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    failure_count: u32,
}

impl Backoff {
    pub const fn new(first: Duration, max: Duration) -> Backoff {
        Backoff { first, max, failure_count: 0 }
    }

    pub const fn from_millis(first: u64, max: u64) -> Backoff {
        Backoff::new(Duration::from_millis(first), Duration::from_millis(max))
    }

    /// `first` and `max` are mean waits, and the jitter spreads them by a fifth each way (KIP-580).
    pub fn around(first: Duration, max: Duration) -> Backoff {
        Backoff::new(first.saturating_add(first / 5), max.saturating_add(max / 5))
    }

    /// Notes a failure and gives the wait before the next try.
    pub fn next(&mut self, jitter: f64) -> Duration {
        self.failure_count = self.failure_count.saturating_add(1);
        self.wait(self.failure_count - 1, jitter)
    }

    /// For a caller that counts the failures itself: `first * 2^earlier_failure_count`, at most `max`, then [`jittered`].
    pub fn wait(&self, earlier_failure_count: u32, jitter: f64) -> Duration {
        jittered(self.first.saturating_mul(1 << earlier_failure_count.min(16)).min(self.max), jitter)
    }

    pub fn is_failing(&self) -> bool {
        self.failure_count > 0
    }

    pub fn reset(&mut self) {
        self.failure_count = 0;
    }
}

/// Shortens `wait` by up to a third. It never lengthens it, because applications wait for the retries of a failover.
pub fn jittered(wait: Duration, jitter: f64) -> Duration {
    wait - (wait / 3).mul_f64(jitter.clamp(0.0, 1.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_double_up_to_the_cap_and_start_anew_after_a_success() {
        let mut backoff = Backoff::from_millis(50, 300);
        assert_eq!([0.0; 5].map(|jitter| backoff.next(jitter).as_millis()), [50, 100, 200, 300, 300]);
        backoff.reset();
        assert_eq!(backoff.next(0.0).as_millis(), 50);
    }

    #[test]
    fn mean_waits_spread_by_a_fifth_each_way_and_many_failures_do_not_overflow() {
        let backoff = Backoff::around(Duration::from_millis(100), Duration::from_secs(1));
        assert_eq!([backoff.wait(0, 1.0), backoff.wait(u32::MAX, 0.0)].map(|wait| wait.as_millis()), [80, 1_200]);
    }
}
