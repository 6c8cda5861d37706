//! Heartbeat (key 12, versions 0-4): renews the session of a classic group's member, by the coordinator's clock.

use thalweg_proto::v1;
use thalweg_wire::messages::{HeartbeatRequest, HeartbeatResponse};

use super::member_request::MemberRequest;
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::cluster::rpc::kafka_code;
use crate::machine::network::heartbeats::Beat;
use crate::share::queue::with_config;

pub(crate) async fn handle(services: &Services, cx: &RequestContext, request: HeartbeatRequest) -> HeartbeatResponse {
    let record = MemberRequest::begin(services, cx);
    let member = v1::MemberHeartbeat {
        group_id: request.group_id.clone(),
        generation_id: request.generation_id,
        member_id: request.member_id.clone(),
        instance_id: request.group_instance_id,
        connection: record.connection(),
        settings: Some(with_config(services, &request.group_id, |config| config.consumer_settings())),
    };
    let code = match services.groups.heartbeat(member).await {
        Ok(error) => kafka_code(Some(&error)),
        Err(code) => code,
    };

    record.answered(request.group_id, request.member_id, if code.is_error() { Beat::Failed } else { Beat::Classic });
    HeartbeatResponse { error_code: code.code(), ..Default::default() }
}
