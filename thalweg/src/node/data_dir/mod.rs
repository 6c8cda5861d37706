//! The data directory: its lock, the coordinator's files and the reserved space.

pub mod coordinator;
pub mod kafka;
pub mod reserve;
