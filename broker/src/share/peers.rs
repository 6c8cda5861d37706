//! How a broker's requests about share partitions are known to the others.

pub const CLIENT_ID: &str = "thalweg-share";
/// The Inspect kind with which a broker asks another for the partitions that it leads.
pub const KIND_OF_LEADER: i8 = 120;
