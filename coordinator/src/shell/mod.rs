//! Everything that touches the network, the disk or a clock.
//!
//! Each module uses only those after it: `coordinator`, `grpc`, `leader`, `restore`, `backup`, `membership`, `raft`.

pub mod backup;
pub mod coordinator;
pub(crate) mod grpc;
pub mod leader;
pub(crate) mod membership;
pub mod raft;
pub mod restore;
