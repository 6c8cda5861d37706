//! CreateAcls (key 30, versions 0-3). Creating an existing ACL succeeds. An invalid one gets error 42, and the others are created.

use thalweg_model::ErrorCode;
use thalweg_model::acl::{GROUP_PREFIX, Permission};
use thalweg_proto::v1::alter_security_request::Change;
use thalweg_proto::{LEVEL_OF_USER_GROUPS, v1};
use thalweg_wire::messages::create_acls::{AclCreation, AclCreationResult};
use thalweg_wire::messages::{CreateAclsRequest, CreateAclsResponse};

use super::security_calls::alter;
use crate::api::acl_records;
use crate::api::group_gateway::code_and_message;
use crate::api::request::RequestContext;
use crate::api::services::Services;

pub async fn handle(services: &Services, _: &RequestContext, request: CreateAclsRequest) -> CreateAclsResponse {
    // No ACL is created, because an Allow may rely on the Deny beside it.
    let denies_group =
        |one: &AclCreation| one.permission_type == Permission::Deny.code() && one.principal.starts_with(GROUP_PREFIX);
    if services.next_image().level() < LEVEL_OF_USER_GROUPS && request.creations.iter().any(denies_group) {
        let message =
            "older brokers would ignore a Deny for a group; upgrade all, and run: thalweg cluster upgrade finalize";
        let refusal = |_| AclCreationResult {
            error_code: ErrorCode::InvalidRequest.code(),
            error_message: Some(message.to_owned()),
        };
        return CreateAclsResponse { results: request.creations.iter().map(refusal).collect(), ..Default::default() };
    }

    let acls = request.creations.iter().map(acl_records::record).collect();
    let results = alter(services, Change::CreateAcls(v1::CreateAcls { acls })).await;
    let results = results.iter().map(|result| {
        let (code, error_message) = code_and_message(result.error.as_ref());
        AclCreationResult { error_code: code.code(), error_message }
    });
    CreateAclsResponse { results: results.collect(), ..Default::default() }
}
