//! Everything that touches the network, the disk or a clock.

mod appends;
pub mod backup;
pub mod batcher;
pub mod codec;
pub mod connections;
pub mod coordinator;
pub mod feed;
pub mod formation;
pub mod identity;
pub mod leader;
pub mod log_store;
pub mod members;
pub mod network;
mod newest_snapshot;
mod queued_store;
pub mod raft_codec;
mod recent;
pub mod restore;
pub mod services;
pub mod snapshot;
mod staffing;
pub mod state_machine;
mod store_monitor;
mod timers;
pub mod types;
mod unwritten;
mod vote_guard;
