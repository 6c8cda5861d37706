//! The Inspect document on wall clocks. Fields are only ever added, and each has a default.

use serde::{Deserialize, Serialize};

/// The nodes that do not trust their wall clocks, as far as one broker knows.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ClockReport {
    pub doubts: Vec<ClockDoubt>,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ClockDoubt {
    /// "broker 1" or "coordinator 1".
    pub node: String,
    pub cause: DoubtCause,
    /// How far the clock is ahead of the other nodes or of the node's own estimate; negative if it is behind.
    pub ahead_ms: i64,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum DoubtCause {
    Disagrees,
    /// No other machine can confirm how long this one was off.
    Rebooted,
    #[default]
    #[serde(other)]
    Jumped,
}
