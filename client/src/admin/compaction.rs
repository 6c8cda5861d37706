//! The compaction of replicas. Thalweg only.

use std::ops::Range;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde_json::json;
use thalweg_inspect::Question;
use thalweg_inspect::compaction::{CompactionRequest, KeyDigest, ReplicaCompaction};
use thalweg_model::{NodeId, Offset, PartitionIndex, TopicPartition};

use super::Admin;
use crate::client::Lane;
use crate::error::Result;

impl Admin {
    /// The cleaner's state for each of a broker's replicas of `topic` that is or was compacted.
    ///
    /// # Errors
    /// [`crate::ClientError::UnsupportedApi`] from Apache Kafka; error 42 from an earlier release; the broker does not respond.
    pub async fn compaction_status(&self, node: NodeId, topic: &str) -> Result<Vec<ReplicaCompaction>> {
        self.call_cleaner(node, &CompactionRequest::Status { topic: topic.to_owned() }).await
    }

    /// As [`Admin::compaction_status`] for each topic, in few requests.
    pub async fn compaction_statuses(&self, node: NodeId, topics: &[&str]) -> Vec<Result<Vec<ReplicaCompaction>>> {
        let status = |topic: &&str| json!(CompactionRequest::Status { topic: (*topic).to_owned() }).to_string();
        let subjects = Vec::from_iter(topics.iter().map(status));
        self.inspect_each(node, Question::Compaction, &subjects, &format!("broker {node}")).await
    }

    /// Has a broker compact its replicas up to the given offsets. [`Admin::compaction_status`] shows when it has finished.
    ///
    /// # Errors
    /// As [`Admin::compaction_status`]; the topic is not compacted; the cleaner is off.
    pub async fn start_compaction(&self, node: NodeId, topic: &str, ends: &[(PartitionIndex, Offset)]) -> Result<()> {
        self.start_compactions(node, &[(topic, ends.to_vec())]).await.remove(0)
    }

    /// As [`Admin::start_compaction`] for each topic, in few requests.
    pub async fn start_compactions(
        &self,
        node: NodeId,
        topics: &[(&str, Vec<(PartitionIndex, Offset)>)],
    ) -> Vec<Result<()>> {
        let subjects = Vec::from_iter(topics.iter().map(|(topic, ends)| {
            let partitions = ends.iter().map(|(index, end)| (index.0, end.0)).collect();
            json!(CompactionRequest::Compact { topic: (*topic).to_owned(), partitions }).to_string()
        }));
        self.inspect_each(node, Question::Compaction, &subjects, &format!("broker {node}")).await
    }

    /// Summarizes the last committed value of each key in `offsets`. Waits while the broker reads them all.
    ///
    /// # Errors
    /// As [`Admin::compaction_status`]; the replica cannot be read.
    pub async fn key_digest(&self, node: NodeId, tp: &TopicPartition, offsets: Range<Offset>) -> Result<KeyDigest> {
        let (topic, partition) = (tp.topic.to_string(), tp.partition.0);
        let (from, to) = (offsets.start.0, offsets.end.0);
        let request = CompactionRequest::Digest { topic, partition, from, to, id: rand::random() };
        loop {
            if let Some(digest) = self.call_cleaner(node, &request).await? {
                return Ok(digest);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn call_cleaner<T: DeserializeOwned>(&self, node: NodeId, request: &CompactionRequest) -> Result<T> {
        let request = Question::Compaction.about(json!(request).to_string());
        let response = self.client.call_node(node, Lane::Control, &request, Duration::ZERO).await?;
        crate::raw::document(node, response, &format!("broker {node}"))
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(50);
