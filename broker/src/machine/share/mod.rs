//! Decisions of share groups on a partition's leader.

pub mod partition;
pub(crate) mod sessions;
