//! Connections to brokers: pipelined requests, negotiated versions.

mod connection;
mod stream;
mod versions;

pub(crate) use connection::Answer;
pub use connection::{Connection, ConnectionConfig};
