//! Reads tiered partitions and reports their state. The tasks that change the bucket are in [`crate::tier`].

pub(crate) mod read;
pub(crate) mod report;
pub(crate) mod state;
