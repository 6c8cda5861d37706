//! A timeout that doubles each time it expires, so that a slow peer or disk is not taken for a dead one forever.

use std::time::Duration;

/// The factor on the usual timeout of one kind of operation: 1, 2, 4 or 8.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GrowingTimeout {
    doubling_count: u64,
}

impl GrowingTimeout {
    pub const LONGEST: GrowingTimeout = GrowingTimeout { doubling_count: 3 };

    pub fn after_failures(count: u64) -> GrowingTimeout {
        GrowingTimeout { doubling_count: count.min(GrowingTimeout::LONGEST.doubling_count) }
    }

    /// The timeout of the next attempt.
    pub fn of(self, usual: Duration) -> Duration {
        usual.saturating_mul(1 << self.doubling_count)
    }

    /// Records an attempt. Only a success within the usual time resets the timeout; a quick refusal says nothing about speed.
    pub fn record(&mut self, usual: Duration, elapsed: Duration, has_succeeded: bool) {
        if has_succeeded && elapsed < usual {
            *self = GrowingTimeout::default();
        } else if !has_succeeded && elapsed >= self.of(usual) {
            *self = GrowingTimeout::after_failures(self.doubling_count + 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_doubles_up_to_a_limit_and_only_a_quick_success_resets_it() {
        let (mut timeout, usual) = (GrowingTimeout::default(), Duration::from_secs(1));
        let attempts = [(1, false), (0, false), (2, false), (3, true), (4, false), (8, false), (0, true)];
        let next = attempts.map(|(seconds, has_succeeded)| {
            timeout.record(usual, Duration::from_secs(seconds), has_succeeded);
            timeout.of(usual).as_secs()
        });
        assert_eq!(next, [2, 2, 4, 4, 8, 8, 1]);
    }
}
