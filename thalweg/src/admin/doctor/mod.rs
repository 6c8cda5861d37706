//! Checks for common faults, each with a remedy.

mod clients;
pub mod findings;
pub mod listeners;
pub mod queues;
pub mod security;
pub mod transactions;
