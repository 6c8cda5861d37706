//! Identifies the requests that brokers send each other about share partitions.

pub(crate) const CLIENT_ID: &str = "thalweg-share";
