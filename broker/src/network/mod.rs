//! Listeners and client connections.

pub mod advertised;
pub mod connection;
pub mod in_flight;
pub mod listener;
