//! Listeners and client connections.

pub mod advertised;
mod authenticator;
pub mod connection;
pub mod http_gate;
pub mod in_flight;
mod list_offsets_v0;
pub mod listener;
mod login;
mod node_login;
mod password_cache;
pub mod schema_gate;
mod throttle;
mod token_validator;
