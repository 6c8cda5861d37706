//! Decides when a broker checks that it can read the bucket, and whether it leaves the lead to brokers that can.

use std::time::Duration;

use thalweg_model::MonoTime;

/// ```text
/// Unchecked --any other outcome than FailedAlone--> Admitted
/// Unchecked, Admitted --FailedAlone three times in a row--> Excluded
/// Excluded --no FailedAlone for the hold time--> Admitted
/// ```
/// The hold time doubles with each relapse, so that access which comes and goes moves leaderships ever more rarely.
#[derive(Clone, Debug, Default)]
pub(crate) struct BucketReach {
    standing: Standing,
    last: Option<(MonoTime, Outcome)>,
    failed_at: Option<MonoTime>,
    /// Of consecutive [`Outcome::FailedAlone`]. One proves nothing: an outage may end between the two brokers' reads.
    alone_count: u32,
    hold: Duration,
    held_until: MonoTime,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Standing {
    /// The broker serves, but is not ready yet.
    #[default]
    Unchecked,
    Admitted,
    /// It is not ready, and other in-sync replicas are to lead.
    Excluded,
}

/// Of one check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Read,
    /// No other broker is known to do better.
    Failed,
    /// Another broker that [`BucketReach::is_steady`] has read the bucket after this one failed.
    FailedAlone,
}

impl BucketReach {
    /// Without a bucket there is nothing to wait for, also once the cluster gets one.
    pub(crate) fn without_bucket() -> BucketReach {
        BucketReach { standing: Standing::Admitted, ..BucketReach::default() }
    }

    pub(crate) fn standing(&self) -> Standing {
        self.standing
    }

    /// `has_errors`: another request to the bucket has failed since the last check.
    pub(crate) fn is_due(&self, now: MonoTime, has_errors: bool) -> bool {
        let Some((at, outcome)) = self.last else { return true };
        let pause = match outcome {
            Outcome::Failed | Outcome::FailedAlone => PAUSE_AFTER_FAILURE,
            Outcome::Read if has_errors || self.standing == Standing::Excluded => PAUSE_IN_DOUBT,
            Outcome::Read => PAUSE,
        };
        now.since(at) >= pause
    }

    pub(crate) fn checked(&mut self, now: MonoTime, outcome: Outcome) {
        self.last = Some((now, outcome));
        if outcome != Outcome::Read {
            self.failed(now);
        }
        self.alone_count = if outcome == Outcome::FailedAlone { self.alone_count.saturating_add(1) } else { 0 };
        if self.alone_count >= ALONE_COUNT_MIN && self.standing != Standing::Excluded {
            let is_relapse = now.since(self.held_until) < HOLD_MAX * 2;
            self.hold = if is_relapse { (self.hold * 2).clamp(HOLD_MIN, HOLD_MAX) } else { HOLD_MIN };
            self.standing = Standing::Excluded;
        }
        if self.alone_count > 0 && self.standing == Standing::Excluded {
            self.held_until = now.plus(self.hold);
        } else if self.alone_count == 0 && now >= self.held_until {
            self.standing = Standing::Admitted;
        }
    }

    /// Also for a read on behalf of another broker.
    pub(crate) fn failed(&mut self, now: MonoTime) {
        self.failed_at = Some(now);
    }

    /// Whether a read by this broker may exclude another. A bucket that fails now and then for all must not.
    pub(crate) fn is_steady(&self, now: MonoTime) -> bool {
        self.standing != Standing::Excluded && self.failed_at.is_none_or(|at| now.since(at) >= STEADY_AFTER)
    }
}

const PAUSE: Duration = Duration::from_secs(30);
const PAUSE_IN_DOUBT: Duration = Duration::from_secs(5);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(1);
/// A broker is excluded after this many failures in a row while another broker succeeds.
const ALONE_COUNT_MIN: u32 = 3;
/// How long access must be back before the broker leads again. It doubles with each relapse.
const HOLD_MIN: Duration = Duration::from_secs(5);
const HOLD_MAX: Duration = Duration::from_secs(300);
const STEADY_AFTER: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::Outcome::{Failed, FailedAlone, Read};
    use super::Standing::{Admitted, Excluded, Unchecked};
    use super::*;

    fn second(second: u64) -> MonoTime {
        MonoTime::ZERO.plus_ms(1_000 * second)
    }

    /// Each new standing and its time, with one check a second.
    fn changes(outcomes: &[(Outcome, usize)]) -> Vec<(u64, Standing)> {
        let mut reach = BucketReach::default();
        let checks = (0..).zip(outcomes.iter().flat_map(|(outcome, count)| vec![*outcome; *count]));
        let mut seen = Vec::from_iter(checks.map(|(now, outcome)| {
            reach.checked(second(now), outcome);
            (now, reach.standing())
        }));
        seen.dedup_by_key(|(_, standing)| *standing);
        seen
    }

    #[test]
    fn a_broker_that_starts_without_access_is_ready_only_once_the_others_fail_too() {
        assert_eq!(changes(&[(FailedAlone, 10), (Failed, 10)]), [(0, Unchecked), (2, Excluded), (14, Admitted)]);
    }

    #[test]
    fn an_outage_excludes_nobody_even_if_it_ends_later_for_one_broker() {
        assert_eq!(changes(&[(Failed, 100), (FailedAlone, 2), (Read, 1), (FailedAlone, 2)]), [(0, Admitted)]);
    }

    #[test]
    fn access_that_comes_and_goes_ends_in_a_lasting_exclusion() {
        let mut outcomes = [(Read, 17), (FailedAlone, 3)].repeat(100);
        outcomes.extend([(Read, 1_000), (FailedAlone, 3), (Read, 10)]);
        let times = Vec::from_iter(changes(&outcomes).into_iter().map(|(now, _)| now));
        assert_eq!(times, [0, 19, 24, 39, 49, 59, 2_019, 3_002, 3_007]);
    }

    #[test]
    fn a_broker_that_has_failed_lately_excludes_no_other() {
        let mut reach = BucketReach::default();
        reach.checked(second(0), Failed);
        reach.checked(second(1), Read);
        assert_eq!([29, 30].map(|now| reach.is_steady(second(now))), [false, true]);
    }

    #[test]
    fn failed_requests_bring_the_next_check_forward() {
        let mut reach = BucketReach::default();
        reach.checked(second(0), Read);
        let due_at = |has_errors| (0..100).find(|now| reach.is_due(second(*now), has_errors));
        assert_eq!([false, true].map(due_at), [Some(30), Some(5)]);
    }
}
