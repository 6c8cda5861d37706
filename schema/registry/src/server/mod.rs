//! PLACEHOLDER: replaced by the server.
#![allow(clippy::unimplemented, unused_variables)]

use std::sync::Arc;

use axum::Router;

use crate::Store;

/// One node's registry. It starts no task and loads nothing before its first request.
#[derive(Clone)]
pub struct Registry;

impl Registry {
    /// `cluster_id` gives the Kafka cluster id, once the node knows it.
    pub fn new(store: Arc<dyn Store>, cluster_id: Arc<dyn Fn() -> Option<String> + Send + Sync>) -> Registry {
        unimplemented!()
    }

    /// The REST API. Each request must have a [`Caller`](crate::Caller) extension.
    pub fn router(&self) -> Router {
        unimplemented!()
    }

    /// `None` before the first request.
    pub fn metrics(&self) -> Option<Metrics> {
        unimplemented!()
    }

    /// Stops following the store.
    pub fn stop(&self) {}
}

#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Metrics {
    pub schemas: u64,
    pub subjects: u64,
    pub schema_bytes: u64,
    /// False while the copy may be out of date.
    pub is_following: bool,
    /// Responses with the status 2xx, 4xx and 5xx.
    pub responses: [u64; 3],
}
