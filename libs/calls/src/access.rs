//! How the brokers see the caller, and what they allow it.

use serde_json::json;
use thalweg_client::{Admin, ClientError, Result};
use thalweg_inspect::access::{CallerReport, Rights, RightsRequest};
use thalweg_inspect::typed;
use thalweg_model::acl::ResourceType;

/// What this client may do with each named resource. Asking causes no denial. Apache Kafka and releases before 0.7.0 do
/// not tell, so their entries are empty.
///
/// # Errors
/// No broker responds.
pub async fn rights(admin: &Admin, resource_type: ResourceType, names: &[String]) -> Result<Vec<Rights>> {
    let mut all = Vec::new();
    for some in names.chunks(RightsRequest::NAMES_MAX) {
        let subject = json!(RightsRequest { resource_type: resource_type.code(), names: some.to_vec() });
        match admin.inspect_any::<typed::Rights>(&subject.to_string(), "the caller's rights").await {
            Err(ClientError::UnsupportedApi { .. } | ClientError::Broker { .. }) => break,
            rights => all.extend(rights?),
        }
    }
    all.resize(names.len(), Rights::new());
    Ok(all)
}

/// How the brokers see this client. `None` from Apache Kafka and from releases before 0.7.0.
///
/// # Errors
/// No broker responds.
pub async fn caller(admin: &Admin) -> Result<Option<CallerReport>> {
    match admin.inspect_any::<typed::Caller>("", "the caller").await {
        Err(ClientError::UnsupportedApi { .. } | ClientError::Broker { .. }) => Ok(None),
        report => report.map(Some),
    }
}
