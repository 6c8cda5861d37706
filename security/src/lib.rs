//! TLS settings, SASL exchanges and principal names, shared by the broker and the client. Nothing here uses a socket.

pub mod distinguished_name;
pub mod principal_rules;
pub mod sasl;
pub mod scram;
mod secret;
pub mod tls;

pub use secret::Secret;
