//! Topics.

pub mod change;
pub mod describe;
pub(crate) mod holds;
pub mod list;
pub mod losses;
pub mod min_isr;
pub mod partitioner;
pub mod policies;
pub mod protection;
pub mod retention;
pub mod tiers;
pub mod trim;
