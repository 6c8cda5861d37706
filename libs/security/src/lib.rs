//! TLS settings, SASL exchanges and principal names, shared by the broker and the client. Only `http` opens connections.

mod algorithms;
pub mod authority;
pub mod certified;
mod chain;
mod client_verifier;
mod der;
pub mod distinguished_name;
pub mod http;
mod key_store;
pub mod oauth;
mod pem;
pub mod principal_rules;
pub mod sasl;
pub mod scram;
mod secret;
mod self_signature;
mod server_verifier;
pub mod stores;
pub mod subject;
pub mod tls;
mod trust_store;

pub use secret::{Secret, secret_file_name};
