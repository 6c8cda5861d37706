//! Reads and changes a cluster's links.

use std::time::Duration;

use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::json;
use thalweg_client::raw::document;
use thalweg_client::{Admin, Result};
use thalweg_inspect::link::{LinkOrder, LinkReport, TopicLink};
use thalweg_inspect::{Question, typed};
use thalweg_model::NodeId;

/// What a broker knows of one link, or with an empty `name` of all. Empty from a broker that has no links.
///
/// # Errors
/// The broker does not respond, or denies the request.
pub async fn link_reports(admin: &Admin, node: NodeId, name: &str) -> Result<Vec<LinkReport>> {
    Ok(admin.optional_report::<typed::Links>(node, name, Duration::ZERO).await?.unwrap_or_default())
}

/// # Errors
/// As [`link_reports`].
pub async fn topic_link(admin: &Admin, node: NodeId, topic: &str) -> Result<Option<TopicLink>> {
    Ok(admin.optional_report::<typed::TopicLink>(node, topic, Duration::ZERO).await?.flatten())
}

/// Sends the order to `node` or else to the broker that takes admin requests.
///
/// # Errors
/// `UnsupportedApi` from Apache Kafka; the order is refused.
pub async fn order_link<T: DeserializeOwned>(admin: &Admin, node: Option<NodeId>, order: &LinkOrder) -> Result<T> {
    let request = Question::LinkOrder.about(json!(order).to_string());
    let reads_source = matches!(order, LinkOrder::Create { .. } | LinkOrder::Update { .. });
    let extra = if reads_source { SOURCE_TIME_MAX } else { admin.client().config().request_timeout };
    let response = match order {
        // A hold is several changes, and the error of one says nothing about those before it.
        LinkOrder::Hold { .. } => admin.change_at(node, &request, extra, |_| None).await?,
        _ => admin.change_at(node, &request, extra, |response| Some(response.error_code)).await?,
    };
    document(node.unwrap_or(NodeId::NONE), response, "the link")
}

/// A result for each order, which one broker carries out in turn. None is repeated. Once a request gets no response, the remaining
/// orders have its error.
pub async fn order_each_link(admin: &Admin, orders: &[LinkOrder]) -> Vec<Result<()>> {
    let subjects = Vec::from_iter(orders.iter().map(|order| json!(order).to_string()));
    let mut results = Vec::new();
    while results.len() < subjects.len() {
        match admin.inspect_first(None, Question::LinkOrder, &subjects[results.len()..]).await {
            Ok(responses) => results.extend(
                responses.into_iter().map(|one| document::<IgnoredAny>(NodeId::NONE, one, "the link").map(drop)),
            ),
            Err(error) => results.resize(subjects.len(), Err(error)),
        }
    }
    results
}

/// How long a broker may wait for the source.
const SOURCE_TIME_MAX: Duration = Duration::from_secs(150);
