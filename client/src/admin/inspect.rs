//! Diagnostics through Thalweg's Inspect API, which Apache Kafka does not have.

use thalweg_inspect::placement::{Order, PlacementReport};
use thalweg_inspect::report::{GroupReport, NodeReport, TopicReport, TrafficReport};
use thalweg_inspect::{Question, typed};
use thalweg_model::NodeId;

use super::Admin;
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
}
