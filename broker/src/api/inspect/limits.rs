//! The Inspect request of `thalweg limit set` and `delete`.

use std::time::Duration;

use thalweg_inspect::limit::LimitOrder;
use thalweg_model::{ErrorCode, Refusal};
use thalweg_proto::v1::limits_client::LimitsClient;
use thalweg_proto::v1::{ChangeLimit, LimitRecord};

use crate::api::admin_calls::refused;
use crate::api::services::Services;
use crate::cluster::rpc::in_time;
use crate::machine::image::limits::to_record;

/// Returns when this broker has the change.
pub(super) async fn change(services: &Services, subject: &str) -> Result<(), Refusal> {
    let invalid = |message| Refusal::new(ErrorCode::InvalidRequest, message);
    let limit = match serde_json::from_str(subject).map_err(|error| invalid(error.to_string()))? {
        // Without this check, a limit that lacks prefixes would be a removal.
        LimitOrder::Set(limit) => limit.check().map(|()| to_record(limit)).map_err(invalid)?,
        LimitOrder::Delete(name) => LimitRecord::removal(&name),
    };

    let call = services.coordinators.call_change(TIMEOUT, |channel| {
        let request = ChangeLimit { limit: Some(limit.clone()) };
        async move { in_time(TIMEOUT, LimitsClient::new(channel).change(request)).await }
    });
    let response = call.await.map_err(|error| Refusal::new(error.admin_code(), error.to_string()))?;
    refused(response.error.as_ref())?;
    services.applied(response.index).await;
    Ok(())
}

const TIMEOUT: Duration = Duration::from_secs(20);
