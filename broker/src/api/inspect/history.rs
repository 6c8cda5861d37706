//! Inspect: throughput and group lag over time.

use std::time::Duration;

use serde_json::{Value, json};
use thalweg_model::ErrorCode;
use thalweg_model::acl::ResourceType;
use thalweg_wire::ApiKey;
use thalweg_wire::history::{KIND_LAGS, KIND_THROUGHPUT};
use thalweg_wire::messages::InspectRequest;
use tokio::time::timeout;

use crate::api::access::Access;
use crate::api::access::table::Action;
use crate::api::context::RequestContext;
use crate::api::services::Services;
use crate::machine::api::history::GroupTopic;

pub async fn handle(services: &Services, cx: &RequestContext, request: &InspectRequest) -> Result<Value, ErrorCode> {
    let shared = &services.history;
    if request.kind == KIND_THROUGHPUT {
        return Ok(json!(shared.lock().throughput()));
    }
    let age_max = if request.kind == KIND_LAGS { CURRENT_AGE_MAX } else { HISTORY_AGE_MAX };
    let mut measured_at = shared.lag_measured_at.subscribe();
    let is_stale = measured_at.borrow_and_update().is_none_or(|at| at.elapsed() > age_max);
    if is_stale {
        shared.lag_requested.notify_one();
        if timeout(MEASURE_TIMEOUT, measured_at.changed()).await.is_err() {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
    }
    let access = Access::of(services, cx).map(|access| access.to(Action::Api(ApiKey::OffsetFetch)));
    let is_allowed = |key: &GroupTopic| {
        access.as_ref().is_none_or(|access| {
            access.allows(ResourceType::Group, &key.group) && access.allows(ResourceType::Topic, &key.topic)
        })
    };
    let history = shared.lock();
    Ok(match request.kind {
        KIND_LAGS => json!(history.lags(is_allowed)),
        _ => json!(history.lag_history(|key| key.group == request.subject && is_allowed(key))),
    })
}

const CURRENT_AGE_MAX: Duration = Duration::from_secs(3);
const HISTORY_AGE_MAX: Duration = Duration::from_secs(45);
const MEASURE_TIMEOUT: Duration = Duration::from_secs(4);
