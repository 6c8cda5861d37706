//! The metrics of tiered storage, computed for each scrape. Only a partition's leader reports its sizes.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::Registry;
use thalweg_inspect::tiering::ProblemCause;

use super::topic_metrics::MetricsDetail;
use crate::partition::manager::ReplicaManager;
use crate::partition::tier::report::TierSurvey;

pub(super) fn register(registry: &mut Registry, manager: &ReplicaManager, detail: MetricsDetail) {
    let survey = TierSurvey::of(manager);
    register_node(registry, &survey);
    register_requests(registry);
    if detail >= MetricsDetail::Topic {
        register_topics(registry, &survey);
    }
    if detail >= MetricsDetail::Partition {
        register_partitions(registry, &survey);
    }
}

/// Also without a bucket, so that every series exists from the start.
fn register_node(registry: &mut Registry, survey: &TierSurvey) {
    let health = &survey.health;
    let problem = |cause| health.problems.iter().find(|problem| problem.cause == cause);
    let pending_ms = survey.led.iter().filter_map(|(_, tier)| tier.pending_ms).max().unwrap_or(0);
    for (name, help, value) in [
        ("tier_partitions", "tiered partitions led here", signed(health.partition_count)),
        ("tier_bucket_bytes", "their record bytes in the bucket", signed(health.bucket_bytes)),
        ("tier_pending_bytes", "their committed bytes that are not uploaded", signed(health.pending_bytes)),
        ("tier_pending_seconds", "how long the oldest of those has waited", pending_ms / 1_000),
        ("tier_overdue_seconds", "the largest excess over a topic's upload interval", survey.overdue_ms / 1_000),
        (
            "bucket_fenced",
            "1 if another cluster has claimed the bucket",
            problem(ProblemCause::Fenced).is_some().into(),
        ),
        ("bucket_excluded", "1 while this broker cannot read the bucket and others can", health.is_excluded.into()),
        (
            "bucket_upkeep_failing",
            "1 while the claim, metadata backups or the removal of deleted topics fail",
            problem(ProblemCause::Upkeep).is_some().into(),
        ),
    ] {
        registry.register(name, help, ConstGauge::<i64>::new(value));
    }
    let failing = family(registry, "tier_partitions_failing", "tiered replicas here by the activity that fails");
    for (activity, cause) in [
        ("opening", ProblemCause::Opening),
        ("upload", ProblemCause::Upload),
        ("deletion", ProblemCause::Deletion),
        ("read", ProblemCause::Read),
    ] {
        let count = problem(cause).map_or(0, |problem| problem.partition_count);
        failing.get_or_create(&vec![("activity", activity.to_owned())]).set(signed(count));
    }
}

fn register_requests(registry: &mut Registry) {
    let mut counter = |name, help| {
        let family = Family::<Labels, Counter>::default();
        registry.register(name, help, family.clone());
        family
    };
    let requests = counter("bucket_requests", "requests to the bucket, each with its quick retries");
    let errors = counter("bucket_errors", "requests to the bucket that failed");
    let bytes = counter("bucket_bytes", "bytes of objects that were written or read");
    for total in thalweg_bucket::counters() {
        let labels = vec![("kind", total.kind.to_owned())];
        requests.get_or_create(&labels).inc_by(total.requests);
        errors.get_or_create(&labels).inc_by(total.errors);
        bytes.get_or_create(&labels).inc_by(total.bytes);
    }
}

fn register_topics(registry: &mut Registry, survey: &TierSurvey) {
    let stored = family(registry, "topic_bucket_bytes", "record bytes in the bucket, of partitions led here");
    let pending = family(registry, "topic_pending_bytes", "bytes that are not uploaded, of partitions led here");
    for (partition, tier) in &survey.led {
        let labels = vec![("topic", partition.topic.to_string())];
        stored.get_or_create(&labels).inc_by(signed(tier.bucket_bytes));
        pending.get_or_create(&labels).inc_by(signed(tier.pending_bytes));
    }
}

fn register_partitions(registry: &mut Registry, survey: &TierSurvey) {
    let start = family(registry, "partition_local_start_offset", "first offset on the leader's disk");
    let end = family(registry, "partition_uploaded_end_offset", "first offset that is not in the bucket");
    for (partition, tier) in &survey.led {
        let labels = vec![("topic", partition.topic.to_string()), ("partition", tier.partition.to_string())];
        start.get_or_create(&labels).set(tier.local_start_offset);
        end.get_or_create(&labels).set(tier.uploaded_end_offset.unwrap_or(tier.log_start_offset));
    }
}

type Labels = Vec<(&'static str, String)>;

fn family(registry: &mut Registry, name: &str, help: &str) -> Family<Labels, Gauge> {
    let family = Family::<Labels, Gauge>::default();
    registry.register(name, help, family.clone());
    family
}

fn signed(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}
