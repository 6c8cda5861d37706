//! The clients of tiered storage: one for the bucket, and one for the heads that the coordinators store.

pub(crate) mod bucket;
pub(crate) mod head_client;
