//! The broker's state machines. Each takes an input and the time, does no I/O, and returns effects.
//!
//! A folder here has the name of the folder that drives its machines. All of them may read the cluster's [`image`].

pub mod api;
pub mod cluster;
pub mod image;
pub mod link;
pub(crate) mod network;
pub mod node;
pub mod partition;
pub mod replication;
pub mod share;
pub mod tier;
pub mod transactions;
