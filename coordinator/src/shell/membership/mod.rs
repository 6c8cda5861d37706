//! Forming the Raft group and changing its members.

pub(crate) mod contact;
pub(crate) mod drains;
pub(crate) mod expiry;
pub(crate) mod formation;
pub(crate) mod lockout;
pub(crate) mod members;
pub(crate) mod reachability;
pub(crate) mod rebalancing;
pub(crate) mod recall;
pub(crate) mod removal;
pub(crate) mod retirement;
pub(crate) mod store_monitor;
pub(crate) mod vote_guard;
pub(crate) mod voter_manager;
