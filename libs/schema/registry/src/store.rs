//! The registry's connection to the coordinators. schema.proto describes each call.

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use thalweg_proto::v1::{SchemaChange, SchemaChangeResult, SchemaPosition, SchemaUpdate};

/// Each call makes one attempt of bounded duration.
pub trait Store: Send + Sync + 'static {
    /// The first update comes at once, even if nothing has changed. The stream fails if its coordinator is silent.
    /// After the stream fails or ends, the caller follows again.
    fn follow(&self, after: SchemaPosition) -> BoxStream<'static, Result<SchemaUpdate, StoreError>>;

    fn position(&self) -> BoxFuture<'_, Result<SchemaPosition, StoreError>>;

    /// A result's `error` comes as [`StoreError::Refused`]. Sending a change again is safe, because it applies at most once.
    fn change(&self, change: SchemaChange) -> BoxFuture<'_, Result<SchemaChangeResult, StoreError>>;
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// No leader answered. A change may or may not have been applied.
    #[error("{0}")]
    Unavailable(String),
    /// A limit or the feature level prevents the change. The message has the way out.
    #[error("{0}")]
    Refused(String),
}
