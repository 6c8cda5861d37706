//! Identifies the requests that brokers send each other about share partitions.

pub const CLIENT_ID: &str = "thalweg-share";
