//! The Inspect requests about `retention.groups`.

use std::ops::Range;

use serde_json::{Value, json};
use thalweg_inspect::holds::GroupHold;
use thalweg_inspect::report::SegmentReport;
use thalweg_model::topic_config::retention_groups;
use thalweg_model::{ErrorCode, Offset, Refusal, Timestamp};
use thalweg_storage::LogConfig;
use thalweg_storage::retention::{KeepReason, SegmentAge, Verdict};

use super::segment_report;
use crate::api::access::Access;
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::machine::partition::hold::Hold;
use crate::partition::retention;

pub(super) async fn report(services: &Services, cx: &RequestContext, topic: &str) -> Vec<GroupHold> {
    let (began, mut holds) = (services.clock.mono(), Vec::new());
    for partition in services.partitions.all() {
        let is_asked = topic.is_empty() || partition.topic.as_str() == topic;
        if !is_asked || !partition.holds.has_groups() || holds.len() >= HOLDS_MAX {
            continue;
        }
        let (answer, clock) = (services.answer_for(&partition, began).await, services.clock.clone());
        let asked = services.workers().ask(&partition, move |writer| {
            let hold = writer.partition().hold(&answer, clock.mono());
            writer.partition().report_holds(writer.log(), &hold, clock.bounds().earliest, clock.mono())
        });
        let found = asked.await.unwrap_or_default().into_iter();
        holds.extend(found.filter(|one| !topic.is_empty() || one.held_since_ms.is_some() || one.lost_count > 0));
    }
    if let Some(access) = Access::of(services, cx) {
        access.filter_holds(&mut holds);
    }
    holds
}

pub(super) async fn make_space(services: &Services, subject: &str) -> Result<Value, Refusal> {
    let wanted =
        serde_json::from_str(subject).map_err(|error| Refusal::new(ErrorCode::InvalidRequest, error.to_string()))?;
    retention::make_space(services, wanted).await;
    Ok(json!({}))
}

/// Explains a log without a bucket as retention decides it: an unread segment has no age.
pub(super) fn explain(
    ages: &[SegmentAge],
    offsets: Range<Offset>,
    now: Timestamp,
    config: &LogConfig,
    hold: &Hold,
) -> Vec<SegmentReport> {
    let is_old = |age: &SegmentAge| {
        config.retention_ms >= 0 && age.newest.is_some_and(|newest| now.ms_since(newest) > config.retention_ms)
    };
    let seen = Vec::from_iter(ages.iter().map(|age| if is_old(age) { age.if_read(hold.read_end()) } else { *age }));
    let verdicts = thalweg_storage::retention::explain(&seen, now, offsets.end, offsets.start, config);
    let reports = ages.iter().zip(verdicts).enumerate().map(|(at, (age, verdict))| {
        let mut report = segment_report(age, verdict, at + 1 == ages.len(), config);
        if is_old(age) && matches!(verdict, Verdict::Held(KeepReason::WithinLimits { .. })) {
            let behind = Vec::from_iter(hold.readers.iter().filter(|one| one.read_end() < age.next_offset));
            let cause = match &behind[..] {
                [one] if hold.is_known => format!("group {} has not read it", one.group),
                [one, rest @ ..] if hold.is_known => {
                    format!("group {} and {} more have not read it", one.group, rest.len())
                }
                _ => "the coordinator has not said how far the groups have read".to_owned(),
            };
            report.why = format!("it is older than retention.ms, but {cause}");
            (report.rule, report.until_ms) = (retention_groups::KEY.to_owned(), None);
        }
        report
    });
    reports.collect()
}

const HOLDS_MAX: usize = 50_000;
