//! Diagnostics through Thalweg's Inspect API, which Apache Kafka does not have.

use std::time::Duration;

use thalweg_inspect::diagnosis::Diagnoses;
use thalweg_inspect::placement::{Order, PlacementReport};
use thalweg_inspect::report::{GroupReport, NodeReport, TopicReport, TrafficReport};
use thalweg_inspect::{Question, TypedQuestion, typed};
use thalweg_model::NodeId;
use thalweg_wire::messages::api_versions::ApiVersion;
use thalweg_wire::messages::{ApiVersionsRequest, InspectResponse};

use super::Admin;
use crate::client::Lane;
use crate::error::{ClientError, Result};

impl Admin {
    /// What a group went through lately: its rebalances, and how fast it commits.
    ///
    /// # Errors
    /// [`ClientError::UnsupportedApi`] from Apache Kafka; error 69 if there is no such group.
    pub async fn explain_group(&self, group_id: &str) -> Result<GroupReport> {
        let ask = || async {
            let node = self.client.find_group_coordinator(group_id).await?;
            self.inspect::<typed::Group>(node, group_id, format!("group {group_id}")).await
        };
        self.client.retrying(ask).await
    }

    /// The diagnosis and timeline of one group, or the diagnoses of all that the user may describe. A share group has one only while it is paused.
    ///
    /// # Errors
    /// [`ClientError::UnsupportedApi`] from Apache Kafka; error 42 if the broker or the coordinator is too old.
    #[doc(hidden)]
    pub async fn diagnose_groups(&self, group_id: Option<&str>) -> Result<Diagnoses> {
        let group_id = group_id.unwrap_or_default();
        self.client.retrying(|| self.inspect_any::<typed::Diagnoses>(group_id, "the diagnosis of groups")).await
    }

    /// Why each segment of a topic is kept, from all brokers that lead a part of it.
    ///
    /// # Errors
    /// [`ClientError::UnsupportedApi`] from Apache Kafka; the topic does not exist, or a leader does not answer.
    pub async fn explain_topic(&self, topic: &str) -> Result<TopicReport> {
        let info = self.topic(topic).await?;
        let leaders: std::collections::BTreeSet<NodeId> = info.partitions.iter().filter_map(|p| p.leader).collect();
        let mut sum = TopicReport::default();
        for node in leaders {
            let part = self.inspect::<typed::Topic>(node, topic, format!("topic {topic}")).await?;
            sum.partitions.extend(part.partitions);
            sum.left_out_count += part.left_out_count;
        }
        sum.partitions.sort_by_key(|partition| partition.partition);
        Ok(sum)
    }

    /// What a broker says of itself.
    ///
    /// # Errors
    /// [`ClientError::UnsupportedApi`] from Apache Kafka; the broker does not answer.
    pub async fn explain_broker(&self, node: NodeId) -> Result<NodeReport> {
        self.inspect::<typed::Node>(node, "", format!("broker {node}")).await
    }

    /// The APIs that a broker offers to Kafka's clients. It offers others to the software name `thalweg`.
    ///
    /// # Errors
    /// The broker does not answer.
    #[doc(hidden)]
    pub async fn api_versions(&self, node: NodeId) -> Result<Vec<ApiVersion>> {
        let request = ApiVersionsRequest {
            client_software_name: "kafka-broker-api-versions".to_owned(),
            client_software_version: env!("CARGO_PKG_VERSION").to_owned(),
            ..ApiVersionsRequest::default()
        };
        let answer = self.client.call_node(node, Lane::Control, &request, Duration::ZERO).await?;
        ClientError::check(answer.error_code, || format!("API versions of broker {node}"), None)?;
        Ok(answer.api_keys)
    }

    /// What clients write to and read from the partitions that a broker leads.
    ///
    /// # Errors
    /// [`ClientError::UnsupportedApi`] from Apache Kafka; the broker does not answer, or is too old to measure it.
    pub async fn traffic(&self, node: NodeId) -> Result<TrafficReport> {
        self.inspect::<typed::Traffic>(node, "", format!("broker {node}")).await
    }

    /// What the broker that answered first says of itself, wherever it tells clients to connect.
    ///
    /// # Errors
    /// [`ClientError::UnsupportedApi`] from Apache Kafka; no broker answers.
    pub async fn explain_any_broker(&self) -> Result<NodeReport> {
        self.inspect_any::<typed::Node>("", "a broker").await
    }

    /// Where replicas lie, as the broker that answers first knows it.
    ///
    /// # Errors
    /// [`ClientError::UnsupportedApi`] from Apache Kafka; no broker answers.
    pub async fn placement(&self) -> Result<PlacementReport> {
        self.inspect_any::<typed::Placement>("", "a broker").await
    }

    /// As [`Admin::placement`], for a caller that waits for a state. A report that `is_final` is read again, with all changes that
    /// were committed before this call. Brokers before 0.5.0 do not confirm that.
    #[doc(hidden)]
    pub async fn confirmed_placement(&self, is_final: impl Fn(&PlacementReport) -> bool) -> Result<PlacementReport> {
        let report = self.placement().await?;
        if !is_final(&report) {
            return Ok(report);
        }
        self.client.retrying(|| self.inspect_any::<typed::Placement>("current", "a broker")).await
    }

    /// Has the coordinators carry out an order.
    ///
    /// # Errors
    /// [`ClientError::UnsupportedApi`] from Apache Kafka; the order is refused.
    pub async fn order(&self, order: &Order) -> Result<()> {
        let subject = serde_json::to_string(order)
            .map_err(|error| ClientError::InvalidUse { what: error.to_string(), remedy: "report it".to_owned() })?;
        let request = Question::Order.about(subject);
        let answer = self.change(&request, |response| Some(response.error_code)).await?;
        ClientError::check(answer.error_code, || "refused".to_owned(), answer.error_message)
    }

    /// Asks one broker. `what` names the subject in an error.
    pub(super) async fn inspect<Q: TypedQuestion>(
        &self,
        node: NodeId,
        subject: &str,
        what: String,
    ) -> Result<Q::Answer> {
        let request = Q::about(subject);
        let response = self.client.call_node(node, Lane::Control, &request, Duration::ZERO).await?;
        answer::<Q>(node, response, &what)
    }

    /// As [`Admin::inspect`], of any broker.
    pub(super) async fn inspect_any<Q: TypedQuestion>(&self, subject: &str, what: &str) -> Result<Q::Answer> {
        let request = Q::about(subject);
        answer::<Q>(NodeId::NONE, self.client.call_any(&request).await?, what)
    }
}

/// The answer in a response to `Q`, or the response's error. `what` names the subject in that error.
pub(super) fn answer<Q: TypedQuestion>(node: NodeId, response: InspectResponse, what: &str) -> Result<Q::Answer> {
    ClientError::check(response.error_code, || what.to_owned(), response.error_message)?;
    read(node, &response.document)
}

pub(super) fn read<T: serde::de::DeserializeOwned>(node: NodeId, document: &str) -> Result<T> {
    serde_json::from_str(document).map_err(|error| ClientError::Malformed {
        what: "Inspect",
        address: format!("broker {node}"),
        detail: error.to_string(),
    })
}
