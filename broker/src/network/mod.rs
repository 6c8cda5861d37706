//! Listeners and client connections.

pub mod connection;
pub mod in_flight;
pub mod listener;
