//! Throughput and group lag over time, for the partitions that one Thalweg broker leads.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::de::DeserializeOwned;
use thalweg_model::NodeId;
use thalweg_wire::Question;
use thalweg_wire::history::{GroupLag, ThroughputSample};

use super::Admin;
use super::inspect::read;
use crate::client::Lane;
use crate::error::{ClientError, Result};

impl Admin {
    /// The last hour, oldest first.
    ///
    /// # Errors
    /// The broker does not respond, denies the request, or keeps no history.
    pub async fn throughput_history(&self, node: NodeId) -> Result<Vec<ThroughputSample>> {
        self.history(node, Question::Throughput, "").await
    }

    /// By Unix time in milliseconds. A broker starts to sample lag at the first request for it.
    ///
    /// # Errors
    /// As [`Admin::throughput_history`].
    pub async fn lag_history(&self, node: NodeId, group_id: &str) -> Result<BTreeMap<i64, GroupLag>> {
        self.history(node, Question::LagHistory, group_id).await
    }

    /// By group; at most a few seconds old.
    ///
    /// # Errors
    /// As [`Admin::throughput_history`].
    pub async fn group_lags(&self, node: NodeId) -> Result<BTreeMap<String, GroupLag>> {
        self.history(node, Question::Lags, "").await
    }

    async fn history<T: DeserializeOwned>(&self, node: NodeId, question: Question, subject: &str) -> Result<T> {
        let request = question.about(subject);
        let response = self.client.call_node(node, Lane::Control, &request, Duration::ZERO).await?;
        ClientError::check(response.error_code, || format!("broker {node}"), response.error_message)?;
        read(node, &response.document)
    }
}
