//! The parts of a debug bundle. A part that could not be read has no key.

use serde::Serialize;
use serde_json::{Value, json};
use thalweg_client::admin::placement::{PlacedPartition, PlacedTopic, PlanReport};
use thalweg_client::admin::report::NodeReport;
use thalweg_client::admin::{ConfigEntry, GroupListing};
use thalweg_common::redact::{HIDDEN, is_secret_name};
use thalweg_inspect::health::{BrokerHealth, QuorumReport};

use crate::broker::describe::LogDirView;
use crate::doctor::findings::Finding;
use crate::health::view::HealthView;

#[derive(Serialize)]
pub(super) struct Document<'a> {
    pub collected_at: String,
    pub version: &'static str,
    pub missing: &'a [String],
    #[serde(flatten)]
    pub cluster: Option<&'a ClusterPart>,
    #[serde(flatten)]
    pub coordinators: Option<&'a QuorumPart>,
}

#[derive(Serialize)]
pub(super) struct ClusterPart {
    pub cluster_id: Option<String>,
    pub brokers: Vec<BrokerPart>,
    pub plan: Option<PlanReport>,
    pub topics: Vec<TopicPart>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub groups: Option<Vec<GroupPart>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub health: Option<HealthView>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub doctor: Option<Vec<Finding>>,
}

#[derive(Serialize)]
pub(super) struct BrokerPart {
    pub broker: i32,
    pub state: Option<&'static str>,
    #[serde(flatten)]
    pub answers: Option<BrokerAnswers>,
}

#[derive(Serialize)]
pub(super) struct BrokerAnswers {
    pub report: NodeReport,
    /// Unlike the other parts, it is `null` if it could not be read.
    pub health: Option<BrokerHealth>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log_dirs: Option<Vec<LogDirView>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub configs: Option<Vec<ConfigPart>>,
    /// The metrics and the log, in whatever form the node's version gives them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<Value>,
}

#[derive(Serialize)]
pub(super) struct QuorumPart {
    pub quorum: QuorumReport,
    pub coordinators: Vec<CoordinatorPart>,
}

#[derive(Serialize)]
pub(super) struct CoordinatorPart {
    pub coordinator: u64,
    /// As [`BrokerAnswers::node`].
    pub node: Value,
}

#[derive(Serialize)]
pub(super) struct TopicPart {
    pub topic: String,
    pub id: String,
    pub min_isr: i32,
    /// One line for each partition keeps the file small.
    pub partitions: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub configs: Option<Vec<ConfigPart>>,
}

impl TopicPart {
    pub(super) fn of(topic: &PlacedTopic) -> TopicPart {
        let line =
            |(index, one): (usize, &PlacedPartition)| format!("{index}: {}", json!(one).to_string().replace('"', ""));
        TopicPart {
            topic: topic.name.clone(),
            id: topic.id.clone(),
            min_isr: topic.min_isr,
            partitions: topic.partitions.iter().enumerate().map(line).collect(),
            configs: None,
        }
    }
}

#[derive(Serialize)]
pub(super) struct GroupPart {
    pub group: String,
    #[serde(rename = "type")]
    pub kind: String,
    pub state: String,
}

impl GroupPart {
    pub(super) fn of(group: GroupListing) -> GroupPart {
        GroupPart { group: group.group_id, kind: group.kind, state: group.state }
    }
}

#[derive(Serialize)]
pub(super) struct ConfigPart {
    pub name: String,
    pub value: Option<String>,
    pub source: &'static str,
}

impl ConfigPart {
    pub(super) fn of(entry: ConfigEntry) -> ConfigPart {
        let is_secret = entry.is_sensitive || is_secret_name(&entry.name);
        let value = if is_secret { Some(HIDDEN.to_owned()) } else { entry.value };
        ConfigPart { name: entry.name, value, source: entry.source.name() }
    }
}
