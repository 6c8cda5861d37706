//! DeleteGroups (key 42, versions 0-3): removes empty groups with their offsets. Not empty: 68; unknown: 69.

use std::collections::HashSet;

use thalweg_proto::v1;
use thalweg_wire::messages::delete_groups::DeletableGroupResult;
use thalweg_wire::messages::{DeleteGroupsRequest, DeleteGroupsResponse};

use crate::api::access::audit;
use crate::api::group_gateway::code_and_message;
use crate::api::request::RequestContext;
use crate::api::services::Services;

pub(crate) async fn handle(
    services: &Services,
    cx: &RequestContext,
    mut request: DeleteGroupsRequest,
) -> DeleteGroupsResponse {
    // Each mention would become a command in the Raft log.
    let mut seen = HashSet::new();
    request.groups_names.retain(|id| seen.insert(id.clone()));
    if request.groups_names.is_empty() {
        return DeleteGroupsResponse::default();
    }
    let forwarded = v1::DeleteRequest { group_ids: request.groups_names.clone() };
    let deleted = async {
        audit::offsets::before_deleting_groups(services, cx, &request.groups_names).await?;
        services.groups.delete(forwarded).await
    };
    let results = match deleted.await {
        Ok(deleted) => deleted.groups.into_iter().map(answer).collect(),
        Err(code) => {
            let names = request.groups_names.into_iter();
            names
                .map(|group_id| DeletableGroupResult { group_id, error_code: code.code(), ..Default::default() })
                .collect()
        }
    };
    DeleteGroupsResponse { results, ..Default::default() }
}

fn answer(group: v1::DeletedGroup) -> DeletableGroupResult {
    let (code, error_message) = code_and_message(group.error.as_ref());
    DeletableGroupResult { group_id: group.group_id, error_code: code.code(), error_message }
}
