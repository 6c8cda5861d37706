//! CreateAcls (key 30, versions 0-3). Creating an existing ACL succeeds. An invalid one gets error 42, and the others are created.

use thalweg_proto::v1;
use thalweg_proto::v1::alter_security_request::Change;
use thalweg_wire::messages::create_acls::AclCreationResult;
use thalweg_wire::messages::{CreateAclsRequest, CreateAclsResponse};

use super::security_calls::alter;
use crate::api::acl_records;
use crate::api::group_gateway::code_and_message;
use crate::api::request::RequestContext;
use crate::api::services::Services;

pub(crate) async fn handle(services: &Services, _: &RequestContext, request: CreateAclsRequest) -> CreateAclsResponse {
    let acls = request.creations.iter().map(acl_records::record).collect();
    let results = alter(services, Change::CreateAcls(v1::CreateAcls { acls })).await;
    let results = results.iter().map(|result| {
        let (code, error_message) = code_and_message(result.error.as_ref());
        AclCreationResult { error_code: code.code(), error_message }
    });
    CreateAclsResponse { results: results.collect(), ..Default::default() }
}
