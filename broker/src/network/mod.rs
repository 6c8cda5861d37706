//! Listeners and client connections.

pub mod advertised;
mod authenticator;
mod certificates;
pub mod connection;
pub mod in_flight;
pub mod listener;
mod login;
