//! The metrics of the groups' diagnoses. The coordinator gives them to one broker only, so each series exists once.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use prometheus_client::encoding::{EncodeLabelSet, EncodeMetric, MetricEncoder};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;
use thalweg_proto::v1::{DiagnoseGroupsRequest, GroupDiagnosis, GroupTopicCounts};

use crate::api::services::Services;
use crate::cluster::diagnosis_client;

/// Gauges whose labels are known to differ. With many groups, a `Family` takes much longer to fill.
#[derive(Debug)]
pub(super) struct Gauges<L>(pub Vec<(Arc<L>, i64)>);

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub(super) struct GroupLabel {
    pub group: String,
    pub topic: String,
}

#[derive(Debug, EncodeLabelSet)]
struct ProblemLabel {
    group: String,
    condition: String,
}

/// Empty if the coordinator does not respond in time.
pub(super) async fn diagnoses(services: &Services) -> Vec<GroupDiagnosis> {
    let request = DiagnoseGroupsRequest { group_id: None, metrics_broker_id: Some(services.node_id().0) };
    let response = tokio::time::timeout(TIMEOUT, diagnosis_client::diagnose(services, &request)).await;
    response.ok().and_then(Result::ok).unwrap_or_default().groups
}

pub(super) fn register(registry: &mut Registry, diagnoses: Vec<GroupDiagnosis>) {
    let by_topic = |count: fn(&GroupTopicCounts) -> i64| {
        let topics = diagnoses.iter().flat_map(|one| one.topics.iter().map(move |topic| (&one.group_id, topic)));
        let rows = topics.filter(|(_, counts)| count(counts) > 0);
        let rows = rows
            .map(|(id, counts)| (GroupLabel { group: id.clone(), topic: counts.topic.clone() }.into(), count(counts)));
        Gauges(rows.collect())
    };
    let help = "records that were deleted before the group committed them";
    registry.register("group_deleted_records", help, by_topic(|counts| counts.deleted_count));
    let help = "assigned partitions that have records and no committed offset";
    registry.register("group_partitions_without_offset", help, by_topic(|counts| counts.without_offset_count.into()));
    let help = "partitions that an operator has paused for the group";
    registry.register("group_partitions_paused", help, by_topic(|counts| counts.paused_count.into()));

    let problems = diagnoses.into_iter().filter(|one| one.is_problem);
    let problems = problems.map(|one| (ProblemLabel { group: one.group_id, condition: one.condition }.into(), 1));
    registry.register("group_problem", "1 while the group's diagnosis is a problem", Gauges(problems.collect()));
}

impl<L: EncodeLabelSet> EncodeMetric for Gauges<L> {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|(labels, value)| encoder.encode_family(&**labels)?.encode_gauge(value))
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Gauge
    }

    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

const TIMEOUT: Duration = Duration::from_secs(3);
