//! Everything that touches the network, the disk or a clock.
//!
//! Each module uses only those after it: `coordinator`, `grpc`, `leader`, `restore`, `backup`, `membership`, `raft`.

pub mod backup;
pub(crate) mod coordinator;
pub(crate) mod grpc;
pub(crate) mod leader;
pub(crate) mod membership;
pub mod raft;
pub mod restore;
