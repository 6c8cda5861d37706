//! One node's estimate of the time (REPLICATION W1 to W3).

use super::gaps::{Gap, Gaps};
use super::{Comparison, Reading, Standing, TOLERANCE_MS, TimeBounds, agree};
use crate::{Timestamp, mutant};

/// Keeps an estimate of the time that advances with the uptime, and decides when it follows the wall clock.
///
/// A new node has no history, so its estimate is its wall clock, and nothing expires by it. That ends when a majority
/// confirms a time, when the node proves to be the only one, or after 30 s without a step or another node's report.
///
/// From then on, the estimate moves in four cases:
/// - A majority of the nodes confirms a time. The estimate takes it at once.
/// - The wall clock is within the tolerance. The estimate approaches it by at most 1% of the elapsed time, so it
///   follows ordinary drift, but many small steps cannot drag it away quickly.
/// - The wall clock is beyond the tolerance. The estimate follows each step after a wait, unless other nodes contradict
///   it.
/// - An operator accepts the wall clock.
///
/// For example, a single node's wall clock jumps from January to December. The estimate stays in January, so no data
/// expires early, and new data is dated December. If the clock is set back within 30 days, the estimate never moves.
#[derive(Clone, Debug)]
pub struct ClockGuard {
    /// The estimated boot time. The estimate of the present time is this plus the uptime.
    boot_ms: i64,
    origin: Origin,
    /// For a new node: how long its wall clock has run without a step, and without a report from another node.
    held_ms: i64,
    gaps: Gaps,
    /// The reading of the last tick, for detecting steps.
    last: Reading,
    /// The last comparison, converted to boot times, and the uptime at which it was made.
    others: Option<(Comparison, i64)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    /// The node has no history, so the estimate is only its unchecked wall clock.
    New,
    /// The estimate lacks the time for which the machine was off.
    Rebooted,
    /// The uptime covers all the time since the estimate was last trusted, or the wall clock was set since the reboot.
    Continuous,
}

/// The part of a [`ClockGuard`] that is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SavedClock {
    pub estimate: Timestamp,
    /// When the estimate was made.
    pub reading: Reading,
    pub held_ms: i64,
    pub is_rebooted: bool,
}

impl SavedClock {
    pub fn new(estimate: Timestamp, reading: Reading, held_ms: i64, is_rebooted: bool) -> SavedClock {
        SavedClock { estimate, reading, held_ms, is_rebooted }
    }
}

/// A snapshot of the guard that turns a reading into bounds. It counts from the uptime, so it stays valid when the wall
/// clock jumps, and readers need not wait for the next tick.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Estimate {
    earliest_boot_ms: i64,
    latest_boot_ms: i64,
    is_confirmed: bool,
}

impl Estimate {
    /// The bounds cover both the estimate and the wall clock, with two exceptions for `latest`. It is the wall clock
    /// while the two agree, and otherwise the estimate if that is confirmed.
    pub fn bounds(self, now: Reading) -> TimeBounds {
        if mutant!("clock-trusts-wall") {
            return TimeBounds::exact(now.wall);
        }

        let at = |boot_ms: i64| Timestamp(boot_ms.saturating_add(now.uptime_ms).max(0));
        let latest = match at(self.latest_boot_ms) {
            estimate if agree(estimate.0, now.wall.0) || mutant!("clock-dates-by-wall") => now.wall,
            estimate if self.is_confirmed => estimate,
            estimate => estimate.max(now.wall),
        };
        TimeBounds { earliest: at(self.earliest_boot_ms).min(now.wall).min(latest), latest }
    }
}

impl ClockGuard {
    /// For a node without a saved estimate.
    pub fn new(now: Reading) -> ClockGuard {
        ClockGuard {
            boot_ms: now.boot_ms(),
            origin: Origin::New,
            held_ms: 0,
            gaps: Gaps::default(),
            last: now,
            others: None,
        }
    }

    /// Continues from a stored estimate. `is_same_boot` says that the machine has not rebooted since `saved`, so that
    /// its uptime shows how much time has passed. After a reboot, the downtime becomes a gap that has to wait.
    pub fn restored(saved: SavedClock, is_same_boot: bool, now: Reading) -> ClockGuard {
        let gap = Gap { size_ms: saved.reading.wall.ms_since(saved.estimate), held_ms: saved.held_ms };
        ClockGuard::resumed(saved, Some(gap).filter(|gap| gap.held_ms > 0).as_slice(), is_same_boot, now)
    }

    /// As [`ClockGuard::restored`], with the [`ClockGuard::gaps`] that belong to `saved`.
    pub fn resumed(saved: SavedClock, gaps: &[Gap], is_same_boot: bool, now: Reading) -> ClockGuard {
        let is_continuous = is_same_boot && now.uptime_ms >= saved.reading.uptime_ms;
        let is_same_clock = is_continuous && agree(now.boot_ms(), saved.reading.boot_ms());
        let is_rebooted = !is_continuous || (saved.is_rebooted && is_same_clock);

        let mut guard = ClockGuard {
            // After a reboot, or on another machine, the uptime does not show the time since the save. Assume that none
            // has passed, which can only delay expiry.
            boot_ms: saved.estimate.0.saturating_sub(if is_continuous {
                saved.reading.uptime_ms
            } else {
                now.uptime_ms
            }),
            origin: if is_rebooted { Origin::Rebooted } else { Origin::Continuous },
            held_ms: 0,
            gaps: Gaps(gaps.to_vec()),
            last: now,
            others: None,
        };

        let stopped_ms = if is_continuous { now.uptime_ms.saturating_sub(saved.reading.uptime_ms) } else { 0 };
        guard.gaps.observe(stopped_ms, now.boot_ms().saturating_sub(guard.boot_ms));
        if guard.origin == Origin::Rebooted && mutant!("clock-trusts-reboot") {
            guard.accept(now);
        }
        guard
    }

    /// The state to store. `None` for a new node, whose unchecked clock must not become its history.
    pub fn saved(&self) -> Option<SavedClock> {
        let (reading, is_rebooted) = (self.last, self.origin == Origin::Rebooted);
        let estimate = Timestamp(self.boot_ms.saturating_add(reading.uptime_ms));
        let held_ms = self.gaps.0.last().map_or(0, |gap| gap.held_ms);
        (self.origin != Origin::New).then_some(SavedClock { estimate, reading, held_ms, is_rebooted })
    }

    /// The steps of the wall clock that wait to be accepted, oldest first.
    pub fn gaps(&self) -> &[Gap] {
        &self.gaps.0
    }

    /// Checks the wall clock, and moves the estimate if the rules allow it. To be called every few seconds.
    pub fn tick(&mut self, now: Reading) {
        let elapsed_ms = now.uptime_ms.saturating_sub(self.last.uptime_ms).max(0);
        let was_set = !agree(now.boot_ms(), self.last.boot_ms());
        self.last = now;
        self.others.take_if(|(_, at)| now.uptime_ms.saturating_sub(*at) > COMPARISON_KEPT_MS);
        let difference_ms = now.boot_ms().saturating_sub(self.boot_ms);

        if self.origin == Origin::New {
            self.boot_ms = now.boot_ms();
            // A new node waits for a confirmation, but not for ever: it may be the only one.
            let has_company = self.others.is_some_and(|(others, _)| others.node_count > 1);
            self.held_ms = if was_set || has_company { 0 } else { self.held_ms.saturating_add(elapsed_ms) };
            if self.held_ms >= NEW_HELD_MS {
                self.accept(now);
            }
        } else if agree(now.boot_ms(), self.boot_ms) {
            // Follow ordinary drift, at a limited rate.
            let step_ms = elapsed_ms / SLEW_DIVISOR;
            self.boot_ms = self.boot_ms.saturating_add(difference_ms.clamp(-step_ms, step_ms));
            (self.origin, self.gaps) = (Origin::Continuous, Gaps::default());
        } else {
            // The clock was set while the node ran, so a reboot no longer explains the difference.
            if was_set {
                self.origin = Origin::Continuous;
            }
            // Time during which other nodes contradict the clock does not count towards accepting it.
            if self.contradiction_ms(now).is_some() {
                self.gaps = Gaps::default();
                return;
            }

            self.gaps.observe(elapsed_ms, difference_ms);
            self.boot_ms = self.boot_ms.saturating_add(self.gaps.take_due_ms());
            if self.gaps.0.is_empty() {
                self.accept(now);
            }
        }
    }

    /// Applies a coordinator's comparison. Its times must refer to the moment of `now`.
    pub fn compared(&mut self, now: Reading, comparison: Comparison) {
        let comparison = comparison.shifted(now.uptime_ms.saturating_neg());
        self.others = Some((comparison, now.uptime_ms));
        if let Some(confirmed) = comparison.confirmed {
            (self.boot_ms, self.origin, self.gaps) = (confirmed.0, Origin::Continuous, Gaps::default());
        } else if self.origin == Origin::New && comparison.is_only_node {
            self.accept(now);
        } else if self.contradiction_ms(now).is_some() {
            self.gaps = Gaps::default();
        }
    }

    /// Accepts the wall clock as the true time.
    pub fn accept(&mut self, now: Reading) {
        (self.boot_ms, self.origin, self.gaps, self.last) = (now.boot_ms(), Origin::Continuous, Gaps::default(), now);
    }

    /// Without a confirmed time, the bounds widen to include the other nodes' clocks. A new node has no lower bound, so
    /// nothing expires on it.
    pub fn estimate(&self) -> Estimate {
        let others = self.others.map(|(others, _)| others).unwrap_or_default();
        let own_earliest_ms = if self.origin == Origin::New { i64::MIN } else { self.boot_ms };
        Estimate {
            earliest_boot_ms: others.earliest.map_or(own_earliest_ms, |other| own_earliest_ms.min(other.0)),
            latest_boot_ms: others.latest.map_or(self.boot_ms, |other| self.boot_ms.max(other.0)),
            is_confirmed: others.confirmed.is_some(),
        }
    }

    /// The standing by this node's own history, which is never [`Standing::Disagrees`]. Nodes report this one to the
    /// survey, so that a comparison does not depend on the results of earlier ones.
    pub fn standing(&self, now: Reading) -> Standing {
        match self.origin {
            Origin::New => Standing::New,
            _ if agree(now.boot_ms(), self.boot_ms) => Standing::Steady,
            Origin::Rebooted if now.boot_ms() > self.boot_ms && agree(now.boot_ms(), self.last.boot_ms()) => {
                Standing::Rebooted
            }
            Origin::Rebooted | Origin::Continuous => Standing::Jumped,
        }
    }

    /// Why the wall clock is not trusted, and how far it is ahead of the better source; negative if it is behind.
    pub fn doubt(&self, now: Reading) -> Option<(Standing, i64)> {
        match (self.contradiction_ms(now), self.standing(now)) {
            (Some(ahead_ms), _) => Some((Standing::Disagrees, ahead_ms)),
            (None, Standing::New | Standing::Steady) => None,
            (None, standing) => Some((standing, now.boot_ms().saturating_sub(self.boot_ms))),
        }
    }

    /// How far the wall clock is ahead of the other nodes, if that is beyond the tolerance.
    fn contradiction_ms(&self, now: Reading) -> Option<i64> {
        let (others, _) = self.others?;
        let times = [others.confirmed, others.earliest, others.latest].into_iter().flatten();
        times.map(|time| now.boot_ms().saturating_sub(time.0)).find(|ms| ms.saturating_abs() > TOLERANCE_MS)
    }
}

const SLEW_DIVISOR: i64 = 100;
const NEW_HELD_MS: i64 = 30_000;
const COMPARISON_KEPT_MS: i64 = 30_000;
