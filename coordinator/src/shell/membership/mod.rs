//! Forming the Raft group and changing its members.

pub mod contact;
pub(crate) mod drains;
pub mod expiry;
pub mod formation;
pub mod lockout;
pub mod members;
pub(crate) mod reachability;
pub mod rebalancing;
pub mod recall;
pub(crate) mod removal;
pub mod retirement;
pub mod store_monitor;
pub mod vote_guard;
pub mod voter_manager;
