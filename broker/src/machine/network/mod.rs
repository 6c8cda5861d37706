//! Decides which new connections a listener admits.

pub(crate) mod connection_limits;
pub(crate) mod peer_claim;
