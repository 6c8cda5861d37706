//! Inspect: group lag, now and over time.

use std::time::Duration;

use serde_json::{Value, json};
use thalweg_model::ErrorCode;
use thalweg_model::acl::ResourceType;
use thalweg_wire::Api;
use tokio::time::timeout;

use crate::api::access::Access;
use crate::api::access::table::Action;
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::machine::api::history::GroupTopic;

/// The lag of `group` by time, or without one the current lag of each group.
pub async fn lag(services: &Services, cx: &RequestContext, group: Option<&str>) -> Result<Value, ErrorCode> {
    let shared = &services.history;
    let age_max = if group.is_none() { CURRENT_AGE_MAX } else { HISTORY_AGE_MAX };
    let mut measured_at = shared.lag_measured_at.subscribe();
    let is_stale = measured_at.borrow_and_update().is_none_or(|at| at.elapsed() > age_max);
    if is_stale {
        shared.lag_requested.notify_one();
        if timeout(MEASURE_TIMEOUT, measured_at.changed()).await.is_err() {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
    }
    let access = Access::of(services, cx).map(|access| access.to(Action::Api(Api::OffsetFetch)));
    let is_allowed = |key: &GroupTopic| {
        access.as_ref().is_none_or(|access| {
            access.allows(ResourceType::Group, &key.group) && access.allows(ResourceType::Topic, &key.topic)
        })
    };
    let history = shared.lock();
    Ok(match group {
        None => json!(history.lags(is_allowed)),
        Some(group) => json!(history.lag_history(|key| key.group == group && is_allowed(key))),
    })
}

const CURRENT_AGE_MAX: Duration = Duration::from_secs(3);
const HISTORY_AGE_MAX: Duration = Duration::from_secs(45);
const MEASURE_TIMEOUT: Duration = Duration::from_secs(4);
