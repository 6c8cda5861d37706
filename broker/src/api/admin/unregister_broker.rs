//! UnregisterBroker (key 64, version 0): removes a broker's registration permanently.
//!
//! A broker that is alive or holds replicas is refused (42). An unknown broker is error 102.

use thalweg_model::{ErrorCode, Refusal};
use thalweg_proto::v1;
use thalweg_wire::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use v1::operate_request::Kind;

use crate::api::admin_calls;
use crate::api::request::RequestContext;
use crate::api::services::Services;

pub(crate) async fn handle(
    services: &Services,
    _: &RequestContext,
    request: UnregisterBrokerRequest,
) -> UnregisterBrokerResponse {
    let kind = Kind::UnregisterBroker(v1::UnregisterBroker { broker_id: request.broker_id });
    let (code, error_message) = match admin_calls::operate(services, v1::OperateRequest { kind: Some(kind) }).await {
        Ok(()) => (ErrorCode::None, None),
        Err(Refusal { code, message }) => (code, Some(message)),
    };
    UnregisterBrokerResponse { error_code: code.code(), error_message, ..Default::default() }
}
