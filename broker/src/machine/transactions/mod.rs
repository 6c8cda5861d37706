//! Decisions of transactions on a partition's leader.

pub mod gate;
pub(crate) mod verifications;
