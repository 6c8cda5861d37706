//! Bounds on the true time that survive a wrong wall clock (REPLICATION 3.12).
//!
//! Each node has a [`ClockGuard`], which compares the wall clock with the machine's uptime and with the other nodes. Each
//! coordinator has a [`ClockSurvey`], which collects the nodes' readings.

mod gaps;
mod guard;
mod survey;
#[cfg(test)]
mod tests;

#[doc(hidden)]
pub use gaps::Gap;
pub use guard::{ClockGuard, Estimate, SavedClock};
pub use survey::{ClockSurvey, Comparison, NodeClock};

use crate::Timestamp;

/// Both clocks of a machine, read together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reading {
    pub wall: Timestamp,
    /// Since the machine booted. Nobody can set it.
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
#[non_exhaustive]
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

/// What a node's own history says of its wall clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Standing {
    /// The node has no history, and no comparison has confirmed its clock yet.
    New,
    /// The clock matches the estimate.
    Steady,
    /// The machine was off, and only its wall clock says for how long.
    Rebooted,
    /// The clock has left the estimate.
    Jumped,
    /// Other nodes contradict the clock.
    Disagrees,
}

/// Clocks that differ by no more than this agree.
pub const TOLERANCE_MS: i64 = 10_000;

fn agree(one_ms: i64, other_ms: i64) -> bool {
    one_ms.abs_diff(other_ms) <= TOLERANCE_MS.unsigned_abs()
}
