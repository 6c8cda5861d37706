//! Inspect: group lag, now and over time.

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_inspect::history::GroupLag;
use thalweg_model::acl::ResourceType;
use thalweg_model::{ErrorCode, Refusal};
use thalweg_wire::Api;
use tokio::time::timeout;

use crate::api::access::Access;
use crate::api::access::table::Action;
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::machine::api::history::GroupTopic;

/// The current lag of each group.
pub(super) async fn lags(services: &Services, cx: &RequestContext) -> Result<BTreeMap<String, GroupLag>, Refusal> {
    refresh(services, CURRENT_AGE_MAX).await?;
    let is_allowed = permission(services, cx);
    let history = services.history.lock();
    Ok(history.lags(is_allowed).into_iter().map(|(group, lag)| (group.to_owned(), lag)).collect())
}

/// The lag of `group` by time.
pub(super) async fn lag_history(
    services: &Services,
    cx: &RequestContext,
    group: &str,
) -> Result<BTreeMap<i64, GroupLag>, Refusal> {
    refresh(services, HISTORY_AGE_MAX).await?;
    let is_allowed = permission(services, cx);
    Ok(services.history.lock().lag_history(|key| key.group == group && is_allowed(key)))
}

/// Waits for a new measurement if the last one is older than `age_max`.
async fn refresh(services: &Services, age_max: Duration) -> Result<(), Refusal> {
    let mut measured_at = services.history.lag_measured_at.subscribe();
    let is_stale = measured_at.borrow_and_update().is_none_or(|at| at.elapsed() > age_max);
    if is_stale {
        services.history.lag_requested.notify_one();
        if timeout(MEASURE_TIMEOUT, measured_at.changed()).await.is_err() {
            return Err(ErrorCode::CoordinatorNotAvailable.into());
        }
    }
    Ok(())
}

/// Whether the caller may see the lag of a group in a topic.
fn permission<'a>(services: &'a Services, cx: &'a RequestContext) -> impl Fn(&GroupTopic) -> bool + 'a {
    let access = Access::of(services, cx).map(|access| access.to(Action::Api(Api::OffsetFetch)));
    move |key: &GroupTopic| {
        access.as_ref().is_none_or(|access| {
            access.allows(ResourceType::Group, &key.group) && access.allows(ResourceType::Topic, &key.topic)
        })
    }
}

const CURRENT_AGE_MAX: Duration = Duration::from_secs(3);
const HISTORY_AGE_MAX: Duration = Duration::from_secs(45);
const MEASURE_TIMEOUT: Duration = Duration::from_secs(4);
