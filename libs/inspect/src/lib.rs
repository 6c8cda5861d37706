//! The questions of Thalweg's own Inspect API and their JSON documents (docs/internals/decisions/0004-inspect-api.md).
//!
//! The two ends may be of different releases, so fields are only ever added. The client returns many of these types to its users.

pub mod access;
pub mod clients;
pub mod clocks;
pub mod compaction;
pub mod compression;
pub mod diagnosis;
pub mod erasure;
pub mod exposure;
pub mod group_rebalance;
pub mod health;
pub mod history;
pub mod holds;
pub mod limit;
pub mod link;
pub mod log_dirs;
pub mod obstacles;
pub mod paths;
pub mod pause;
pub mod placement;
mod question;
pub mod queues;
pub mod replicas;
pub mod report;
pub mod reset;
pub mod several;
pub mod tiering;
pub mod undeletion;

pub use question::{Question, TypedQuestion, typed};
