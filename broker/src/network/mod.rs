//! Listeners and client connections.

mod admission;
pub(crate) mod advertised;
mod authenticator;
mod client_certificate;
mod client_gate;
pub(crate) mod connection;
mod ended;
pub mod http_gate;
pub(crate) mod in_flight;
mod limits;
pub(crate) mod listener;
mod login;
mod node_gate;
mod node_login;
mod password_cache;
mod push_back;
pub(crate) mod schema_gate;
mod throttle;
pub(crate) mod token_gate;
mod users;
mod waiting_room;
