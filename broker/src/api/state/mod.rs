//! The parts of [`crate::Services`] that requests keep between them. None of them knows a handler.

pub mod codec_pool;
pub mod connection_registry;
pub mod denial_limit;
pub mod disk_status;
pub mod fetch_sessions;
pub mod history;
pub mod limit_usage;
pub mod offsets_readers;
pub mod own_clients;
pub mod patterns;
pub mod quota_buckets;
pub mod refusals;
pub mod registered_ids;
pub mod session_watch;
pub mod staleness;
