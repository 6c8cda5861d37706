//! The deleted topics that a shorter grace erases sooner.

use std::collections::BTreeSet;

use thalweg_client::admin::Admin;
use thalweg_common::time;
use thalweg_proto::undeletion::{GRACE_KEY, grace_ms};

use super::{LossView, some_of};
use crate::failure::Failure;

/// `before` and `after` are values of [`GRACE_KEY`].
pub(super) async fn of_change(admin: &Admin, before: &str, after: &str) -> Result<Option<LossView>, Failure> {
    let [before_ms, after_ms] = [before, after].map(|value| grace_ms(Some(&value.to_owned())));
    if after_ms >= before_ms {
        return Ok(None);
    }
    let mut deleted = thalweg_calls::deleted_topics(admin).await?.unwrap_or_default();
    deleted.retain(|topic| topic.deleted_at_ms.saturating_add(after_ms) < topic.expires_at_ms);
    let topics = Vec::from_iter(BTreeSet::from_iter(deleted.into_iter().map(|topic| topic.name)));
    if topics.is_empty() {
        return Ok(None);
    }

    let when = if after_ms == 0 { "now".to_owned() } else { format!("{} after their deletion", time::span(after_ms)) };
    let description = format!("With this {GRACE_KEY}, these deleted topics go for good {when}: {}.", some_of(&topics));
    Ok(Some(LossView {
        topics,
        key: Some(GRACE_KEY.to_owned()),
        before: Some(before_ms.to_string()),
        after: Some(after_ms.to_string()),
        deletes_records: true,
        record_count: None,
        description,
    }))
}
