//! Positions in a partition's log.

use std::fmt;
use std::ops::Range;

/// A logical record position. Whether a bound is inclusive stands in its name's rule (CONVENTIONS.md).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Offset(pub i64);

impl Offset {
    pub const ZERO: Offset = Offset(0);
    /// What Kafka answers where there is no offset, and on every error.
    pub const NONE: Offset = Offset(-1);
    pub const MAX: Offset = Offset(i64::MAX);

    /// The offset `count` records further on; stays at the end of the range instead of wrapping.
    #[must_use]
    pub fn plus(self, count: i64) -> Offset {
        Offset(self.0.saturating_add(count))
    }

    /// How many records lie from `earlier` up to here; negative if `earlier` is later.
    pub fn since(self, earlier: Offset) -> i64 {
        self.0.saturating_sub(earlier.0)
    }

    /// The lag of a group that has committed this offset. `log` runs from the log start offset to the high watermark:
    /// deleted records cannot be read, so they do not count.
    pub fn lag_in(self, log: Range<Offset>) -> i64 {
        log.end.since(self.max(log.start)).max(0)
    }
}

impl fmt::Display for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
