//! Cluster links, for the command line and the console. Thalweg only.

use std::time::Duration;

use serde::de::DeserializeOwned;
use serde_json::json;
use thalweg_inspect::link::{LinkOrder, LinkReport, TopicLink};
use thalweg_inspect::{Question, typed};
use thalweg_model::NodeId;

use super::Admin;
use super::inspect::read;
use crate::error::{ClientError, Result};

#[doc(hidden)]
impl Admin {
    /// What a broker knows of one link, or with an empty `name` of all. Empty from a broker that has no links.
    ///
    /// # Errors
    /// The broker does not respond, or denies the request.
    pub async fn link_reports(&self, node: NodeId, name: &str) -> Result<Vec<LinkReport>> {
        Ok(self.optional_report::<typed::Links>(node, name, Duration::ZERO).await?.unwrap_or_default())
    }

    /// # Errors
    /// As [`Admin::link_reports`].
    pub async fn topic_link(&self, node: NodeId, topic: &str) -> Result<Option<TopicLink>> {
        Ok(self.optional_report::<typed::TopicLink>(node, topic, Duration::ZERO).await?.flatten())
    }

    /// Sends the order to `node` or else to the broker that takes admin requests.
    ///
    /// # Errors
    /// [`ClientError::UnsupportedApi`] from Apache Kafka; the order is refused.
    pub async fn order_link<T: DeserializeOwned>(&self, node: Option<NodeId>, order: &LinkOrder) -> Result<T> {
        let request = Question::LinkOrder.about(json!(order).to_string());
        let reads_source = matches!(order, LinkOrder::Create { .. } | LinkOrder::Update { .. });
        let extra = if reads_source { SOURCE_TIME_MAX } else { self.timeout() };
        let response = match order {
            // A hold is several changes, and the error of one says nothing about those before it.
            LinkOrder::Hold { .. } => self.change_at(node, &request, extra, |_| None).await?,
            _ => self.change_at(node, &request, extra, |response| Some(response.error_code)).await?,
        };
        ClientError::check(response.error_code, || "the link".to_owned(), response.error_message)?;
        read(node.unwrap_or(NodeId::NONE), &response.document)
    }
}

/// How long a broker may wait for the source.
const SOURCE_TIME_MAX: Duration = Duration::from_secs(150);
