//! Bounds on the true time that survive a wrong wall clock (REPLICATION 3.12).
//!
//! Retention and expiry delete data for good. If they followed the wall clock, a clock that jumped a year ahead would
//! empty every topic with a retention of a week. A clock that was a year behind would give new data a date that expires
//! as soon as the clock is corrected.
//!
//! So each node has a [`ClockGuard`], which checks the wall clock against the machine's uptime and against the other
//! nodes. Each coordinator has a [`ClockSurvey`], which collects and compares the nodes' readings. The result is a pair
//! of [`TimeBounds`], which are far apart while the sources disagree.
//!
//! Clocks are compared by the *boot time* that they imply: the time minus the uptime. That value stays constant while a
//! clock runs normally, so readings from different moments can be compared directly.

mod gaps;
mod guard;
mod survey;
#[cfg(test)]
mod tests;

pub use gaps::Gap;
pub use guard::{ClockGuard, Estimate, SavedClock};
pub use survey::{ClockSurvey, Comparison, NodeClock};

use crate::Timestamp;

/// Both clocks of a machine, read together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reading {
    pub wall: Timestamp,
    /// The time since the machine booted. Unlike the wall clock, it cannot be set.
    pub uptime_ms: i64,
}

impl Reading {
    pub fn new(wall: Timestamp, uptime_ms: i64) -> Reading {
        Reading { wall, uptime_ms }
    }

    /// The time of the boot according to the wall clock. It changes only when that clock is set.
    fn boot_ms(self) -> i64 {
        self.wall.0.saturating_sub(self.uptime_ms)
    }
}

/// The true time lies between these two.
///
/// Data is dated with `latest` and expires by `earliest`, so uncertainty can only make it last longer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeBounds {
    pub earliest: Timestamp,
    pub latest: Timestamp,
}

impl TimeBounds {
    pub fn exact(now: Timestamp) -> TimeBounds {
        TimeBounds { earliest: now, latest: now }
    }

    pub fn width_ms(self) -> i64 {
        self.latest.ms_since(self.earliest)
    }
}

/// How a node's wall clock compares with its own estimate, or with the other nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// The node has no history, and no comparison has confirmed its clock yet.
    New,
    /// The clock matches the estimate.
    Steady,
    /// The machine was off, and the wall clock is the only evidence of how long.
    Rebooted,
    /// The wall clock differs from the estimate by more than the tolerance, and a reboot does not explain that.
    Jumped,
    /// Other nodes contradict the clock.
    Disagrees,
}

/// Clocks that differ by no more than this agree.
pub const TOLERANCE_MS: i64 = 10_000;

fn agree(one_ms: i64, other_ms: i64) -> bool {
    one_ms.abs_diff(other_ms) <= TOLERANCE_MS.unsigned_abs()
}
