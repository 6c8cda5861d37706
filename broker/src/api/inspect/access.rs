//! The Inspect requests that explain a principal's rights.

use thalweg_model::acl::{CLUSTER_NAME, Operation, ResourceType};
use thalweg_wire::access::{AccessReport, AccessRequest, CallerReport};

use crate::api::access::table::TABLE;
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::machine::api::authorizer::Query;

/// `None` if the subject is malformed.
pub fn explain(services: &Services, cx: &RequestContext, subject: &str) -> Option<AccessReport> {
    let request: AccessRequest = serde_json::from_str(subject).ok()?;
    let query = Query {
        principal: &request.principal,
        host: request.host.unwrap_or(cx.connection.peer.ip()).to_canonical(),
        operation: Operation::from_code(request.operation)?,
        resource_type: ResourceType::from_code(request.resource_type)?,
        name: &request.name,
    };
    let image = services.next_image();
    let mut decision = services.authorizer.decide(&image, query);
    let mut reason = decision.to_string();
    // Creating or deleting a topic is also allowed by the same operation on the cluster.
    let has_alternative = query.resource_type == ResourceType::Topic
        && TABLE.iter().any(|row| {
            row.needs == [(query.resource_type, query.operation)] && row.or_cluster == Some(query.operation)
        });
    if has_alternative && !decision.is_allowed() {
        decision = services
            .authorizer
            .decide(&image, Query { resource_type: ResourceType::Cluster, name: CLUSTER_NAME, ..query });
        if decision.is_allowed() {
            reason = format!("for the topic as a whole, the permission on the cluster is enough: {decision}");
        }
    }
    Some(AccessReport { allowed: decision.is_allowed(), host: query.host.to_string(), reason })
}

pub fn caller(services: &Services, cx: &RequestContext) -> CallerReport {
    let (caller, authorizer) = (cx.caller(), &services.authorizer);
    CallerReport {
        principal: caller.principal.clone(),
        groups: Vec::new(),
        host: Some(cx.connection.peer.ip().to_canonical()),
        is_restricted: authorizer.is_enabled && !authorizer.is_super_user(&caller.principal),
        is_open_without_acl: authorizer.opens_without_acls(),
    }
}
