//! How a broker's requests about share partitions are known to the others.

pub const CLIENT_ID: &str = "thalweg-share";
