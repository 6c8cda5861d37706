//! Operations on a cluster for the command line and the console: typed input, typed reports, no printing.
//!
//! A type named `…View` is the form of a report that programs read. Its field names are keys of the JSON and YAML output,
//! so they must not change. `None` appears as `null`, unless the field is skipped or flattened.

pub mod acl;
pub mod broker;
pub mod bundle;
pub mod clients;
pub mod commands;
pub mod configs;
pub mod definitions;
pub mod doctor;
pub mod failure;
pub mod figures;
pub mod gaps;
pub mod group;
pub mod health;
pub mod limit;
pub mod link;
pub mod position;
pub mod quota;
pub mod rebalance;
pub mod restore;
pub mod revert;
pub mod selection;
pub mod topic;
pub mod traffic;
pub mod txn;
pub mod user;

/// Messages for people that accompany a result. An operation that fails keeps those that it has added.
pub type Notes = Vec<String>;
