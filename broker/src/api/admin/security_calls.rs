//! Forwards changes of ACLs, users and quotas to the coordinators.

use std::time::Duration;

use prost::Message;
use thalweg_model::{ErrorCode, Refusal};
use thalweg_proto::v1::alter_security_request::Change;
use thalweg_proto::v1::security_client::SecurityClient;
use thalweg_proto::{SECURITY_CHANGES_MAX, v1};

use crate::api::admin_calls::{ANSWER_BYTES_MAX, refused};
use crate::api::services::Services;
use crate::cluster::rpc::in_time;

pub(super) fn require_authorizer(services: &Services) -> Result<(), Refusal> {
    if services.authorizer.is_enabled {
        return Ok(());
    }
    Err(Refusal::new(
        ErrorCode::SecurityDisabled,
        "no authorizer is configured; start the brokers with authorizer.enable=true",
    ))
}

/// One result for each ACL, filter or user of the change. Returns when this broker enforces the change.
pub(super) async fn alter(services: &Services, change: Change) -> Vec<v1::SecurityResult> {
    let count = match &change {
        Change::CreateAcls(change) => change.acls.len(),
        Change::DeleteAcls(change) => change.filters.len(),
        Change::AlterUsers(change) => change.users.len(),
        Change::AlterQuotas(change) => change.quotas.len(),
    };
    if count == 0 {
        return Vec::new();
    }
    call(services, change, count).await.unwrap_or_else(|Refusal { code, message }| {
        let error = Some(v1::KafkaError { code: code.code().into(), message });
        vec![v1::SecurityResult { error, deleted: Vec::new() }; count]
    })
}

pub(super) async fn call(
    services: &Services,
    change: Change,
    count: usize,
) -> Result<Vec<v1::SecurityResult>, Refusal> {
    if matches!(change, Change::CreateAcls(_) | Change::DeleteAcls(_)) {
        require_authorizer(services)?;
    }
    let request = v1::AlterSecurityRequest { change: Some(change) };
    if count > SECURITY_CHANGES_MAX || request.encoded_len() > REQUEST_BYTES_MAX {
        return Err(Refusal::new(ErrorCode::PolicyViolation, "the request is too large; split it"));
    }
    let call = services.coordinators.call_change(TIMEOUT, |channel| {
        let request = request.clone();
        let mut client = SecurityClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
        async move { in_time(TIMEOUT, client.alter_security(request)).await }
    });
    let response = call.await.map_err(|error| Refusal::new(error.admin_code(), error.to_string()))?;
    refused(response.error.as_ref())?;
    services.applied(response.index).await;
    Ok(response.results)
}

const TIMEOUT: Duration = Duration::from_secs(20);
const REQUEST_BYTES_MAX: usize = 16 << 20;
