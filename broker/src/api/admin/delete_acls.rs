//! DeleteAcls (key 31, versions 0-3). The coordinator applies the filters, so they also find ACLs that this broker has not seen yet.

use thalweg_model::acl::Acl;
use thalweg_proto::v1;
use thalweg_proto::v1::alter_security_request::Change;
use thalweg_wire::messages::delete_acls::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use thalweg_wire::messages::{DeleteAclsRequest, DeleteAclsResponse};

use super::security_calls::alter;
use crate::api::acl_records;
use crate::api::group_gateway::code_and_message;
use crate::api::request::RequestContext;
use crate::api::services::Services;

pub(crate) async fn handle(services: &Services, _: &RequestContext, request: DeleteAclsRequest) -> DeleteAclsResponse {
    let filters = request.filters.iter().map(acl_records::filter).collect();
    let results = alter(services, Change::DeleteAcls(v1::DeleteAcls { filters })).await;
    let results = results.iter().map(|result| {
        let (code, error_message) = code_and_message(result.error.as_ref());
        let matching_acls = result.deleted.iter().filter_map(v1::AclRecord::to_acl).map(deleted).collect();
        DeleteAclsFilterResult { error_code: code.code(), error_message, matching_acls }
    });
    DeleteAclsResponse { filter_results: results.collect(), ..Default::default() }
}

fn deleted(acl: Acl) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl {
        error_code: 0,
        error_message: None,
        resource_type: acl.resource_type.code(),
        resource_name: acl.name,
        pattern_type: acl.pattern.code(),
        principal: acl.principal,
        host: acl.host,
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
    }
}
