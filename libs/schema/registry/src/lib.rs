//! A schema registry with Confluent's REST API, and a client for it and for other registries.

mod access;
pub mod client;
mod server;
mod store;
mod threads;

pub use self::access::{Access, Caller, Operation, Unrestricted};
pub use self::server::link;
pub use self::server::{Metrics, Registry};
pub use self::store::{Store, StoreError};
