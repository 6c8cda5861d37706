//! The coordinator from the outside: its machine, its services, and several nodes as one.

mod cluster;
mod corpus;
#[path = "../../../tests/fuzz/src/group_targets.rs"]
pub mod group_targets;
mod limits;
mod machine;
mod planner;
mod planner_goals;
mod raft_suite;
mod reassignment;
mod replay;
mod services;
mod support;
#[path = "../../../tests/fuzz/src/text_targets.rs"]
pub mod text_targets;
mod tokens;
