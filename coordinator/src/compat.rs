//! The modules of `shell` in release a486749. Only programs outside this crate use these paths.

pub use crate::shell::grpc::connections;
pub use crate::shell::grpc::services;
pub use crate::shell::membership::formation;
pub use crate::shell::membership::members;
pub use crate::shell::raft::codec;
pub use crate::shell::raft::feed;
pub use crate::shell::raft::identity;
pub use crate::shell::raft::log_store;
pub use crate::shell::raft::network;
pub use crate::shell::raft::proposer as batcher;
pub use crate::shell::raft::rpc_codec as raft_codec;
pub use crate::shell::raft::snapshot;
pub use crate::shell::raft::state_machine;
pub use crate::shell::raft::types;
