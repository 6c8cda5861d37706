//! Health reports of Thalweg brokers. Each is `None` from Apache Kafka, and from a version that does not have it.

use std::time::Duration;

use thalweg_inspect::clocks::ClockReport;
use thalweg_inspect::exposure::ExposureReport;
use thalweg_inspect::health::{BrokerHealth, MetadataLag, QuorumReport};
use thalweg_inspect::tiering::{BucketHealth, PartitionTier};
use thalweg_inspect::{Question, typed};
use thalweg_model::NodeId;

use super::Admin;
use crate::client::Lane;
use crate::error::{ClientError, Result};

impl Admin {
    /// The state of every coordinator, as seen from a broker. Takes a few seconds if one is not healthy.
    ///
    /// # Errors
    /// The broker does not respond.
    pub async fn quorum_health(&self, node: NodeId) -> Result<Option<QuorumReport>> {
        self.optional_report::<typed::Quorum>(node, "", SURVEY_TIME_MAX).await
    }

    /// # Errors
    /// The broker does not respond.
    pub async fn broker_health(&self, node: NodeId) -> Result<Option<BrokerHealth>> {
        self.optional_report::<typed::BrokerHealth>(node, "", Duration::ZERO).await
    }

    /// How far a broker's metadata is behind the coordinators'. A broker that has stopped serving for that reason still responds.
    ///
    /// # Errors
    /// The broker does not respond.
    pub async fn metadata_lag(&self, node: NodeId) -> Result<Option<MetadataLag>> {
        self.optional_report::<typed::MetadataLag>(node, "", Duration::ZERO).await
    }

    /// The configuration, metrics and recent log entries of a broker's node, as JSON for people. Its fields may change.
    ///
    /// # Errors
    /// The broker does not respond, or denies the request.
    pub async fn diagnostics(&self, node: NodeId) -> Result<Option<String>> {
        self.optional_report::<typed::Diagnostics>(node, "", Duration::ZERO).await
    }

    /// The open ports and the certificates of a broker's node.
    ///
    /// # Errors
    /// The broker does not respond.
    pub async fn exposure(&self, node: NodeId) -> Result<Option<ExposureReport>> {
        self.optional_report::<typed::Exposure>(node, "", Duration::ZERO).await
    }

    /// The nodes that do not trust their wall clocks, as far as a broker knows.
    ///
    /// # Errors
    /// The broker does not respond.
    pub async fn clocks(&self, node: NodeId) -> Result<Option<ClockReport>> {
        self.optional_report::<typed::Clocks>(node, "", Duration::ZERO).await
    }

    /// A broker's uploads, and its problems with the cluster's bucket.
    ///
    /// # Errors
    /// The broker does not respond.
    pub async fn bucket_health(&self, node: NodeId) -> Result<Option<BucketHealth>> {
        self.optional_report::<typed::BucketHealth>(node, "", Duration::ZERO).await
    }

    /// Where the records of `topic` lie, for each partition that the broker leads. Empty if the topic is not tiered.
    ///
    /// # Errors
    /// The broker does not respond, or denies the request.
    pub async fn partition_tiers(&self, node: NodeId, topic: &str) -> Result<Vec<PartitionTier>> {
        Ok(self.optional_report::<typed::Tiers>(node, topic, Duration::ZERO).await?.unwrap_or_default())
    }

    /// Permanently deletes one of [`BrokerHealth::strays`].
    ///
    /// # Errors
    /// The broker has no such directory, or its partition has no leader.
    pub async fn delete_stray(&self, node: NodeId, name: &str) -> Result<()> {
        let request = Question::DeleteStray.about(name);
        let response = self.client.call_node(node, Lane::Control, &request, Duration::ZERO).await?;
        ClientError::check(response.error_code, || format!("broker {node}"), response.error_message)
    }
}

const SURVEY_TIME_MAX: Duration = Duration::from_secs(8);
