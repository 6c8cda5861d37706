//! The adapter for openraft: log, state machine, snapshots, transport and timers.

pub(crate) mod addresses;
pub mod appends;
pub mod blocking;
pub mod callers;
pub mod codec;
mod disk_reports;
pub mod entry_cache;
mod entry_time;
pub mod feed;
pub mod identity;
pub mod log_store;
pub mod network;
pub mod newest_snapshot;
pub mod pending_offsets;
pub mod proposer;
pub mod query_pool;
pub mod queued_store;
pub mod rpc_codec;
pub(crate) mod schema_feed;
pub mod snapshot;
pub mod state_machine;
pub(crate) mod stops;
pub mod timers;
mod turns;
pub mod types;
