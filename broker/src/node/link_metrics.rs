//! The metrics of cluster links, computed for each scrape. Only a partition's leader reports its lag.

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::Registry;
use thalweg_inspect::link::{LinkReport, LinkedState};

use super::topic_metrics::MetricsDetail;
use crate::link::{Links, report};

/// Also without a link, so that every series of the node exists from the start.
pub(super) async fn register(registry: &mut Registry, links: &Links, detail: MetricsDetail) {
    let reports = report::of_links(links, "").await;
    let partitions = || reports.iter().flat_map(|report| &report.partitions);
    let topics = reports.iter().flat_map(|report| &report.topics);
    let failed = topics.filter(|topic| topic.failure.is_some() || !topic.failed_partitions.is_empty());
    let late = reports.iter().flat_map(|report| &report.supervisor).flat_map(|status| &status.late_writes);
    let sum = |counts: &mut dyn Iterator<Item = i64>| counts.fold(0, i64::saturating_add);
    for (name, help, value) in [
        (
            "link_lag_records",
            "offsets that linked partitions led here lack",
            sum(&mut partitions().filter_map(|one| one.lag_count)),
        ),
        (
            "link_lag_seconds",
            "the longest time since the copy of one of them was complete",
            partitions().filter_map(|one| one.lag_ms).max().unwrap_or(0) / 1_000,
        ),
        ("link_topics_failed", "linked topics of the cluster whose copy has failed", sum(&mut failed.map(|_| 1))),
        (
            "link_sources_failing",
            "running links whose source this broker cannot read",
            sum(&mut reports.iter().map(|report| is_failing(report).into())),
        ),
        (
            "link_late_records",
            "offsets of promoted topics that only the source has",
            sum(&mut late.map(|write| write.to_offset.saturating_sub(write.from_offset))),
        ),
    ] {
        registry.register(name, help, ConstGauge::<i64>::new(value));
    }
    if detail < MetricsDetail::Topic {
        return;
    }
    let lags = Family::<Vec<(&str, String)>, Gauge>::default();
    registry.register("topic_link_lag_records", "offsets that the topic's partitions led here lack", lags.clone());
    for report in &reports {
        for partition in &report.partitions {
            let labels = vec![("link", report.link.name.clone()), ("topic", partition.topic.clone())];
            lags.get_or_create(&labels).inc_by(partition.lag_count.unwrap_or(0));
        }
    }
}

/// The source of a link that has promoted all its topics may be gone.
fn is_failing(report: &LinkReport) -> bool {
    let is_finished =
        !report.topics.is_empty() && report.topics.iter().all(|topic| topic.state == LinkedState::Promoted);
    let has_error = report.login_error.is_some()
        || report.supervisor.as_ref().is_some_and(|status| status.source_error.is_some())
        || report.partitions.iter().any(|partition| partition.error.is_some());
    has_error && !is_finished && !report.link.is_paused
}
