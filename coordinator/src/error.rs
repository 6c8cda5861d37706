//! Why a coordinator cannot start or go on.

use std::io;
use std::net::SocketAddr;

use openraft::errors::ForwardToLeader;

use crate::shell::raft::types::TypeConfig;

#[derive(Debug, thiserror::Error)]
pub enum CoordinatorError {
    #[error("the coordinator's store cannot be opened: {0}")]
    Store(#[source] io::Error),
    #[error("the coordinator cannot listen on {address}: {cause}")]
    Listen { address: SocketAddr, cause: io::Error },
    #[error("the coordinator's store belongs to node {stored}, and this is node {configured}; ids are never reused")]
    WrongNode { stored: u64, configured: u64 },
    #[error("Raft cannot start: {0}")]
    Raft(String),
}

/// Why a command has no outcome on this node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Another node may lead. The request had no effect, or can safely be repeated.
    #[error("this node does not lead the coordinators")]
    NotLeader { leader: Option<(u64, String)> },
    /// Whether the command will be applied is unknown.
    #[error("this node ceased to lead the coordinators, or reaches too few of them; the outcome is not known")]
    Unknown,
    #[error("the coordinator is stopping")]
    Stopped,
}

impl ProposeError {
    /// The error for openraft's report that another node leads.
    pub(crate) fn not_leader(forward: ForwardToLeader<TypeConfig>) -> ProposeError {
        let address = forward.leader_node.map(|node| node.address).unwrap_or_default();
        ProposeError::NotLeader { leader: forward.leader_id.map(|id| (id, address)) }
    }
}
