//! Connects the broker's schema validation to the registry.

use futures_util::future::BoxFuture;
use thalweg_broker::RegisteredIds;
use thalweg_broker::machine::api::schema_ids::SchemaId;
use thalweg_schema_registry::Registry;

pub(super) struct ForValidation(pub Registry);

impl RegisteredIds for ForValidation {
    fn contains(&self, subject: &str, id: SchemaId) -> bool {
        match id {
            SchemaId::Number(id) => self.0.has_id(subject, id),
            SchemaId::Guid(guid) => self.0.has_guid(subject, guid),
        }
    }

    fn catch_up(&self) -> BoxFuture<'_, bool> {
        Box::pin(self.0.catch_up())
    }
}
