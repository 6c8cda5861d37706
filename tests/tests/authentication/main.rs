//! TLS and SASL on a node's listeners. Certificates come from the `openssl` command.

mod configuration;
mod fixture;
mod sasl;
mod tls;
