//! Decides which new connections a listener admits, and what the close of a connection means.

pub(crate) mod connection_limits;
pub(crate) mod heartbeats;
pub(crate) mod peer_claim;
