//! Charges requests to the client quotas, and tells clients how long to pause.

use std::time::Duration;

use thalweg_model::quota::QuotaKey;
use thalweg_wire::Message;
use tokio::time::Instant;
use tracing::debug;

use super::request::RequestContext;
use super::services::Services;
use crate::machine::api::quota::{Limit, QuotaBuckets};

/// Counts `amount`, in bytes or seconds, and returns how long the client must pause. `None` if it has no such quota.
pub(crate) fn charge(services: &Services, cx: &RequestContext, key: QuotaKey, amount: f64) -> Option<Duration> {
    let pause = with_limit(services, cx, key, |buckets, limit| buckets.charge(services.clock.mono(), limit, amount))?;
    if !pause.is_zero() {
        services.metrics.count_throttle(key, pause);
        let caller = cx.caller();
        let user = caller.principal.strip_prefix("User:").unwrap_or(&caller.principal);
        services.limit_usage.throttled.lock().note(services.clock.mono(), user, key, pause);
        debug!(target: "quota", principal = caller.principal, client_id = cx.client_id(), quota = key.name(), ?pause, "throttled");
    }
    Some(pause)
}

/// The most bytes of records that a consumer's fetch may return.
pub(crate) fn fetch_allowance(services: &Services, cx: &RequestContext) -> usize {
    let key = QuotaKey::ConsumerByteRate;
    with_limit(services, cx, key, |buckets, limit| buckets.allowance(services.clock.mono(), limit))
        .unwrap_or(usize::MAX)
}

/// How long the consumers that share this one's quota must still pause.
pub(crate) fn fetch_debt(services: &Services, cx: &RequestContext) -> Duration {
    let key = QuotaKey::ConsumerByteRate;
    with_limit(services, cx, key, |buckets, limit| buckets.charge(services.clock.mono(), limit, 0.0))
        .unwrap_or_default()
}

/// Tells the client of its pause, if the response has a field for it.
pub(crate) fn throttled<M: Message>(mut response: M, muted_until: Option<Instant>) -> M {
    if let Some(field) = response.throttle_time_ms_mut() {
        *field = throttle_time_ms(muted_until).max(*field);
    }
    response
}

/// What is left of a pause, rounded up.
pub(crate) fn throttle_time_ms(muted_until: Option<Instant>) -> i32 {
    let left = muted_until.map(|end| end.saturating_duration_since(Instant::now()));
    left.map_or(0, |left| i32::try_from(left.as_micros().div_ceil(1_000)).unwrap_or(i32::MAX))
}

fn with_limit<T>(
    services: &Services,
    cx: &RequestContext,
    key: QuotaKey,
    action: impl FnOnce(&mut QuotaBuckets, Limit<'_>) -> T,
) -> Option<T> {
    let image = services.next_image();
    let (table, caller) = (image.quotas.as_ref()?, cx.caller());
    let user = caller.principal.strip_prefix("User:").unwrap_or(&caller.principal);
    let limit = table.limit(key, user, cx.client_id())?;
    Some(action(&mut services.quota_buckets.lock(), limit))
}
