//! Decides when a lasting cause is logged: at its beginning, in a rare reminder, and at its end.

use std::time::Duration;

use crate::MonoTime;

/// The log lines of one cause. Shells use `thalweg_world::lasting::Lasting`, which adds the clock.
///
/// A cause that comes and goes, or keeps changing its kind, gets at most [`WARNINGS_MAX`] warnings in a [`REMINDER_INTERVAL`].
#[derive(Clone, Copy, Debug, Default)]
pub struct LastingCause {
    began_at: Option<MonoTime>,
    failed_at: MonoTime,
    /// The time and kind of the last warning since `began_at`.
    warned: Option<(MonoTime, u64)>,
    interval_began_at: MonoTime,
    warning_count: u32,
}

impl LastingCause {
    pub const NONE: LastingCause = LastingCause {
        began_at: None,
        failed_at: MonoTime::ZERO,
        warned: None,
        interval_began_at: MonoTime::ZERO,
        warning_count: 0,
    };

    /// Notes a failure. If a warning is due, returns the seconds that the cause has lasted.
    ///
    /// None is due during `grace`. Another `kind` than that of the last warning does not wait for the reminder.
    pub fn failed(&mut self, now: MonoTime, grace: Duration, kind: u64) -> Option<u64> {
        // A caller that has stopped trying reports no end, and its next failure is owed the whole grace.
        if now.since(std::mem::replace(&mut self.failed_at, now)) > FAILURE_GAP_MAX && self.warned.is_none() {
            self.began_at = None;
        }
        let lasted = now.since(*self.began_at.get_or_insert(now));
        let is_known = self.warned.is_some_and(|(at, known)| known == kind && now.since(at) < REMINDER_INTERVAL);
        if lasted < grace || is_known {
            return None;
        }

        if self.warning_count == 0 || now.since(self.interval_began_at) >= REMINDER_INTERVAL {
            (self.interval_began_at, self.warning_count) = (now, 0);
        }
        if self.warning_count == WARNINGS_MAX {
            return None;
        }
        self.warning_count += 1;
        self.warned = Some((now, kind));
        Some(lasted.as_secs())
    }

    /// Notes that the cause is absent. If that ends a cause with a warning, returns the seconds that it lasted.
    pub fn ended(&mut self, now: MonoTime) -> Option<u64> {
        let began_at = self.began_at.take()?;
        self.warned.take().map(|_| now.since(began_at).as_secs())
    }

    pub fn is_failing(&self) -> bool {
        self.began_at.is_some()
    }
}

/// The grace of a call that needs the coordinators' leader. Each restart of that node changes the leader, and a coordinator
/// that is lost is reported by the others.
pub const LEADER_CHANGE: Duration = Duration::from_secs(10);
/// The grace of a node that has announced its stop. It covers the reboot of a machine.
pub const PLANNED_RESTART: Duration = Duration::from_secs(600);
pub const REMINDER_INTERVAL: Duration = Duration::from_secs(300);
pub const WARNINGS_MAX: u32 = 4;
/// Callers with a grace retry more often than this.
const FAILURE_GAP_MAX: Duration = Duration::from_secs(90);

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> MonoTime {
        MonoTime::ZERO.plus_ms(1_000 * seconds)
    }

    #[test]
    fn an_outage_logs_its_beginning_rare_reminders_and_its_end() {
        let mut cause = LastingCause::NONE;
        assert_eq!(cause.ended(at(1)), None);
        let warnings = Vec::from_iter((10..790).filter_map(|second| cause.failed(at(second), Duration::ZERO, 0)));
        assert_eq!(warnings, [0, 300, 600]);
        assert_eq!([cause.ended(at(790)), cause.ended(at(791))], [Some(780), None]);
        assert_eq!(cause.failed(at(792), Duration::ZERO, 0), Some(0));
    }

    #[test]
    fn a_cause_that_ends_within_its_grace_logs_nothing() {
        let (mut cause, grace) = (LastingCause::NONE, Duration::from_secs(10));
        assert_eq!([cause.failed(at(0), grace, 0), cause.failed(at(9), grace, 0), cause.ended(at(9))], [None; 3]);
        assert_eq!([20, 29, 30].map(|second| cause.failed(at(second), grace, 0)), [None, None, Some(10)]);
        assert_eq!(cause.ended(at(31)), Some(11));
        assert_eq!([40, 200].map(|second| cause.failed(at(second), grace, 0)), [None; 2], "two separate failures");
    }

    #[test]
    fn another_kind_is_logged_at_once() {
        let mut cause = LastingCause::NONE;
        let warnings = [(0, 1), (1, 1), (2, 2)].map(|(second, kind)| cause.failed(at(second), Duration::ZERO, kind));
        assert_eq!(warnings, [Some(0), None, Some(2)]);
    }

    #[test]
    fn a_cause_that_comes_and_goes_is_limited_and_logged_again_if_it_stays() {
        let mut cause = LastingCause::NONE;
        let lines = (0..100).flat_map(|second| [cause.failed(at(second), Duration::ZERO, 0), cause.ended(at(second))]);
        assert_eq!(lines.flatten().count(), 2 * WARNINGS_MAX as usize);
        assert_eq!([250, 299, 300].map(|second| cause.failed(at(second), Duration::ZERO, 0)), [None, None, Some(50)]);
    }
}
