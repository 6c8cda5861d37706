//! Appends to Iceberg tables of format version 2, through a REST catalog (docs/internals/decisions/0015-iceberg-tables.md).
//!
//! This crate is internal to the `thalweg` binary, and promises nothing to other programs.

mod append;
mod catalog;
mod container;
#[cfg(test)]
mod corpus;
mod expiry;
mod files;
pub mod history;
pub mod manifest;
mod metadata;
pub mod properties;
mod published;
mod transport;

pub use append::{Append, NextSchema};
pub use catalog::{Catalog, NewTable, Table, TableName};
pub use expiry::Expiry;
pub use files::Files;
pub use metadata::Metadata;
pub use transport::Login;

/// A message can quote a server, so it may hold control characters.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// Another attempt may succeed. The outcome of a write is unknown.
    #[error("{0}")]
    Unavailable(String),
    /// An operator must change something.
    #[error("{0}")]
    Unusable(String),
}
