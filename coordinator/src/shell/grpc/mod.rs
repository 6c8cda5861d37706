//! The gRPC services and their connections.

pub mod access;
mod audit;
pub mod connections;
pub mod fair_stream;
mod guards;
pub mod handshakes;
mod permissions;
pub mod port;
mod private;
pub mod server;
pub mod services;
mod stamped;
