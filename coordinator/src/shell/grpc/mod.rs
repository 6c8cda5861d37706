//! The gRPC services and their connections.

pub mod connections;
pub mod fair_stream;
pub mod services;
