//! Lets the link of another cluster read the schemas that its login may read through the registry's own port.

use std::sync::Weak;

use serde_json::Value;
use thalweg_model::{ErrorCode, Refusal};

use crate::api::SchemaAccess;
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::link::schemas::LinkedRegistry;

impl Services {
    /// Weak, because the registry holds these services.
    pub fn link_schemas_with(&self, registry: Weak<dyn LinkedRegistry>) {
        self.links.registry.get_or_init(|| registry);
    }
}

pub(super) async fn answer(services: &Services, cx: &RequestContext, question: String) -> Result<Value, Refusal> {
    let registry = services.links.registry();
    let registry = registry.ok_or_else(|| Refusal::new(ErrorCode::InvalidRequest, "this broker has no registry"))?;
    let (caller, host) = (cx.caller(), cx.connection.peer.ip());
    let may_read = |subject: &str| SchemaAccess::may_read(services, &caller, host, subject);
    registry.answer(question, &may_read).await.map_err(|cause| Refusal::new(ErrorCode::CoordinatorNotAvailable, cause))
}
