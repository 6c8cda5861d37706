//! The gRPC services and their connections.

pub(crate) mod access;
mod audit;
pub(crate) mod connections;
pub(crate) mod fair_stream;
mod guards;
pub(crate) mod handshakes;
mod permissions;
pub(crate) mod port;
mod private;
pub(crate) mod server;
pub(crate) mod services;
mod stamped;
