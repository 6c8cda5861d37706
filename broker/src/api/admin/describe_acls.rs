//! DescribeAcls (key 29, versions 0-3): the ACLs that this broker enforces. Without an authorizer the error is 54.

use thalweg_model::acl::Acl;
use thalweg_model::{ErrorCode, Refusal};
use thalweg_proto::v1;
use thalweg_wire::messages::describe_acls::{AclDescription, DescribeAclsResource};
use thalweg_wire::messages::{DescribeAclsRequest, DescribeAclsResponse};

use super::security_calls::require_authorizer;
use crate::api::request::RequestContext;
use crate::api::services::Services;

pub(crate) async fn handle(
    services: &Services,
    _: &RequestContext,
    request: DescribeAclsRequest,
) -> DescribeAclsResponse {
    match describe(services, request) {
        Ok(resources) => DescribeAclsResponse { resources, ..Default::default() },
        Err(Refusal { code, message }) => {
            DescribeAclsResponse { error_code: code.code(), error_message: Some(message), ..Default::default() }
        }
    }
}

fn describe(services: &Services, request: DescribeAclsRequest) -> Result<Vec<DescribeAclsResource>, Refusal> {
    require_authorizer(services)?;
    let filter = v1::AclFilter {
        resource_type: request.resource_type_filter.into(),
        name: request.resource_name_filter,
        pattern: request.pattern_type_filter.into(),
        principal: request.principal_filter,
        host: request.host_filter,
        operation: request.operation.into(),
        permission: request.permission_type.into(),
    };
    let invalid = "the resource type, pattern type, operation or permission is not valid";
    let filter = filter.to_filter().ok_or_else(|| Refusal::new(ErrorCode::InvalidRequest, invalid))?;
    let image = services.next_image();
    let acls: Vec<&Acl> = image.acls.iter().filter(|acl| filter.matches(acl)).collect();
    let by_resource =
        acls.chunk_by(|a, b| (a.resource_type, a.pattern, &a.name) == (b.resource_type, b.pattern, &b.name));
    let resources = by_resource.map(|acls| DescribeAclsResource {
        resource_type: acls[0].resource_type.code(),
        resource_name: acls[0].name.clone(),
        pattern_type: acls[0].pattern.code(),
        acls: acls.iter().copied().map(description).collect(),
    });
    Ok(resources.collect())
}

fn description(acl: &Acl) -> AclDescription {
    AclDescription {
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
    }
}
