//! Topics.

pub mod change;
pub mod describe;
pub mod list;
pub mod retention;
pub mod tiers;
