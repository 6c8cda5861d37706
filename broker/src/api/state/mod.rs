//! The parts of [`crate::Services`] that requests keep between them. None of them knows a handler.

pub(crate) mod activity;
pub(crate) mod codec_pool;
pub(crate) mod connection_registry;
pub(crate) mod denial_limit;
pub(crate) mod disk_status;
pub(crate) mod fetch_sessions;
pub(crate) mod history;
pub(crate) mod limit_usage;
pub(crate) mod offsets_readers;
pub(crate) mod own_clients;
pub(crate) mod patterns;
pub(crate) mod quota_buckets;
pub(crate) mod refusals;
pub(crate) mod registered_ids;
pub(crate) mod session_watch;
pub(crate) mod staleness;
pub(crate) mod starts;
