//! The adapter for openraft: log, state machine, snapshots, transport and timers.

pub(crate) mod addresses;
pub(crate) mod appends;
pub(crate) mod blocking;
pub(crate) mod callers;
pub(crate) mod codec;
mod disk_reports;
pub(crate) mod entry_cache;
mod entry_time;
pub(crate) mod feed;
pub(crate) mod identity;
pub mod log_store;
pub(crate) mod network;
pub(crate) mod newest_snapshot;
pub(crate) mod pending_offsets;
pub mod proposer;
pub(crate) mod query_pool;
pub(crate) mod queued_store;
pub(crate) mod rpc_codec;
pub(crate) mod schema_feed;
pub(crate) mod snapshot;
pub mod state_machine;
pub(crate) mod stops;
pub(crate) mod timers;
mod turns;
pub mod types;
