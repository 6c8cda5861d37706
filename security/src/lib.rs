//! TLS settings, SASL exchanges and principal names, shared by the broker and the client. Only `oauth` opens connections.

pub mod authority;
pub mod certified;
pub mod distinguished_name;
pub mod oauth;
pub mod principal_rules;
pub mod sasl;
pub mod scram;
mod secret;
pub mod subject;
pub mod tls;

pub use secret::Secret;
