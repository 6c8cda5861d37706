//! The broker's state machines. Each takes an input and the time, does no I/O, and returns effects.
//!
//! A folder here has the name of the folder that drives its machines. All of them may read the cluster's [`image`].

#[doc(hidden)]
pub mod api;
#[doc(hidden)]
pub mod cluster;
pub mod image;
#[doc(hidden)]
pub mod link;
pub(crate) mod network;
#[doc(hidden)]
pub mod node;
#[doc(hidden)]
pub mod partition;
#[doc(hidden)]
pub mod replication;
#[doc(hidden)]
pub mod share;
#[doc(hidden)]
pub mod tier;
#[doc(hidden)]
pub mod transactions;

pub use crate::compat::machine::*;
