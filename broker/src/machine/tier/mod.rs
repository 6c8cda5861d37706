//! Decisions of tiered storage: uploads, eviction, restarts from the bucket, the read cache and maintenance.

pub(crate) mod bucket_maintenance;
pub(crate) mod chunk_admission;
pub(crate) mod reach;
pub mod replica;
pub(crate) mod space;
pub(crate) mod torn_transactions;
pub mod upload;
