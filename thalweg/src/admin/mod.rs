//! Operations on a cluster for the command line and the console: typed input, typed reports, no printing.

pub mod commands;
pub mod doctor;
pub mod failure;
pub mod group;
pub mod health;
pub mod position;
pub mod rebalance;
pub mod selection;
pub mod traffic;
