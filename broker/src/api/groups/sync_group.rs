//! SyncGroup (key 14, versions 0-5): submits the leader's assignment, and returns each member's part.
//!
//! Assignments are opaque, and are forwarded unchanged. From version 5 on, the member must name the protocol that it
//! expects (KIP-559), or it gets error 23.

use thalweg_model::ErrorCode;
use thalweg_proto::v1;
use thalweg_wire::messages::{SyncGroupRequest, SyncGroupResponse};

use super::member_request::MemberRequest;
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::cluster::rpc::kafka_code;
use crate::machine::network::heartbeats::Beat;

pub(crate) async fn handle(services: &Services, cx: &RequestContext, request: SyncGroupRequest) -> SyncGroupResponse {
    if cx.version() >= 5 && (request.protocol_type.is_none() || request.protocol_name.is_none()) {
        return refused(ErrorCode::InconsistentGroupProtocol);
    }

    let record = MemberRequest::begin(services, cx);
    let (group_id, member_id) = (request.group_id.clone(), request.member_id.clone());
    let response = services.groups.sync(forwarded(request, record.connection())).await.map_or_else(refused, answer);
    record.answered(group_id, member_id, if response.error_code == 0 { Beat::Classic } else { Beat::Failed });
    response
}

fn forwarded(request: SyncGroupRequest, connection: Option<v1::MemberConnection>) -> v1::SyncRequest {
    let assignments = request.assignments.into_iter();
    v1::SyncRequest {
        group_id: request.group_id,
        generation_id: request.generation_id,
        member_id: request.member_id,
        instance_id: request.group_instance_id,
        protocol_type: request.protocol_type,
        protocol_name: request.protocol_name,
        assignments: assignments
            .map(|given| v1::SyncAssignment { member_id: given.member_id, assignment: given.assignment })
            .collect(),
        connection,
    }
}

fn answer(synced: v1::SyncResponse) -> SyncGroupResponse {
    let code = kafka_code(synced.error.as_ref());
    if code.is_error() {
        return refused(code);
    }
    SyncGroupResponse {
        protocol_type: synced.protocol_type,
        protocol_name: synced.protocol_name,
        assignment: synced.assignment,
        ..Default::default()
    }
}

fn refused(code: ErrorCode) -> SyncGroupResponse {
    SyncGroupResponse { error_code: code.code(), ..Default::default() }
}
