//! The object store of a cluster: its client, its layout and the format of its objects (REPLICATION 3.13).
//!
//! This crate is internal to the `thalweg` binary, and promises nothing to other programs.

pub mod backups;
mod cause;
mod connect;
pub mod copies;
mod counters;
mod directory;
pub mod discovery;
mod environment;
mod error;
pub mod folder;
pub mod footer;
pub mod garbage;
mod hedge;
pub mod layout;
mod location;
pub mod manifest;
pub mod object;
pub mod owner;
pub mod probe;
pub mod remains;
pub mod scan;
mod store;
pub mod survey;
pub mod sweep;
mod threads;

pub use connect::aws_credentials;
pub use counters::{Counter, counters};
pub use error::BucketError;
pub use store::{Bucket, Listed};
