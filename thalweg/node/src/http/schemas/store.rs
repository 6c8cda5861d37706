//! The registry's store: the coordinators, over gRPC.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, StreamExt, TryStreamExt};
use thalweg_broker::{SchemaClient, Services};
use thalweg_coordinator::Coordinator;
use thalweg_proto::v1::{SchemaChange, SchemaChangeResult, SchemaPosition, SchemaUpdate};
use thalweg_schema_registry::{Store, StoreError};
use thalweg_world::net::own_address;

use crate::node::config::NodeConfig;

struct Coordinators(SchemaClient);

pub(super) fn of_broker(services: &Services) -> Arc<dyn Store> {
    Arc::new(Coordinators(SchemaClient::new(Arc::clone(&services.coordinators))))
}

pub(super) fn of_coordinator(coordinator: &Coordinator, config: &NodeConfig) -> Arc<dyn Store> {
    let address = own_address(coordinator.local_addr()).to_string();
    Arc::new(Coordinators(SchemaClient::through(address, config.tls.clone())))
}

impl Store for Coordinators {
    fn follow(&self, after: SchemaPosition) -> BoxStream<'static, Result<SchemaUpdate, StoreError>> {
        self.0.follow(after).map_err(StoreError::Unavailable).boxed()
    }

    fn position(&self) -> BoxFuture<'_, Result<SchemaPosition, StoreError>> {
        Box::pin(async { self.0.position().await.map_err(StoreError::Unavailable) })
    }

    fn change(&self, change: SchemaChange) -> BoxFuture<'_, Result<SchemaChangeResult, StoreError>> {
        Box::pin(async move {
            let mut result = self.0.change(change).await.map_err(StoreError::Unavailable)?;
            match result.error.take().filter(|error| error.code != 0) {
                Some(refused) => Err(StoreError::Refused(refused.message)),
                None => Ok(result),
            }
        })
    }
}
