//! Decides which new connections a listener admits, what the close of a connection means, and which client library gets what.

pub(crate) mod connection_limits;
pub(crate) mod heartbeats;
pub(crate) mod libraries;
pub(crate) mod peer_claim;
