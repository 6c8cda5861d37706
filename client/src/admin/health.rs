//! Health reports of Thalweg brokers. Each is `None` from Apache Kafka, and from a version that does not have it.

use std::time::Duration;

use thalweg_inspect::clocks::ClockReport;
use thalweg_inspect::exposure::ExposureReport;
use thalweg_inspect::health::{BrokerHealth, MetadataLag, QuorumReport, VoterRack};
use thalweg_inspect::holds::GroupHold;
use thalweg_inspect::obstacles::Obstacles;
use thalweg_inspect::paths::TriedPath;
use thalweg_inspect::tiering::{BucketHealth, PartitionTier, TieredSpace};
use thalweg_inspect::{Question, TypedQuestion, typed};
use thalweg_model::{ErrorCode, NodeId};

use super::Admin;
use super::inspect::answer;
use crate::client::Lane;
use crate::error::{ClientError, Result};
use crate::net::Connection;

impl Admin {
    /// The state of every coordinator, as seen from a broker. Takes a few seconds if one is not healthy.
    ///
    /// # Errors
    /// The broker does not respond.
    pub async fn quorum_health(&self, node: NodeId) -> Result<Option<QuorumReport>> {
        self.optional_report::<typed::Quorum>(node, "", SURVEY_TIME_MAX).await
    }

    /// The racks of the voting coordinators, which a broker asks them for.
    ///
    /// # Errors
    /// The broker does not respond, or reaches no coordinator.
    #[doc(hidden)]
    pub async fn voter_racks(&self, node: NodeId) -> Result<Option<Vec<VoterRack>>> {
        self.optional_report::<typed::VoterRacks>(node, "", SURVEY_TIME_MAX).await
    }

    /// # Errors
    /// The broker does not respond.
    pub async fn broker_health(&self, node: NodeId) -> Result<Option<BrokerHealth>> {
        self.optional_report::<typed::BrokerHealth>(node, "", Duration::ZERO).await
    }

    /// # Errors
    /// The broker does not respond.
    #[doc(hidden)]
    pub async fn obstacles(&self, node: NodeId) -> Result<Option<Obstacles>> {
        self.optional_report::<typed::Obstacles>(node, "", Duration::ZERO).await
    }

    /// Has a broker try to reach every other. Takes a few seconds if a path is cut.
    ///
    /// # Errors
    /// The broker does not respond.
    #[doc(hidden)]
    pub async fn try_paths(&self, node: NodeId) -> Result<Option<Vec<TriedPath>>> {
        self.optional_report::<typed::Paths>(node, "", SURVEY_TIME_MAX).await
    }

    /// Asks one of [`Obstacles::fenced_addresses`].
    ///
    /// # Errors
    /// No broker responds there, or it has no such report.
    #[doc(hidden)]
    pub async fn obstacles_at(&self, address: &str) -> Result<Obstacles> {
        let request = typed::Obstacles::about("");
        let connection = Connection::open(address, self.client.connection_config()).await?;
        let response = connection.call(&request, Duration::ZERO).await?;
        answer::<typed::Obstacles>(NodeId::NONE, response, &format!("the broker at {address}"))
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

    /// What the bucket saves on the broker's disks. Empty for a broker of an earlier version.
    ///
    /// # Errors
    /// The broker does not respond.
    #[doc(hidden)]
    pub async fn tiered_space(&self, node: NodeId) -> Result<TieredSpace> {
        Ok(self.optional_report::<typed::TieredSpace>(node, "", Duration::ZERO).await?.unwrap_or_default())
    }

    /// Where the records of `topic` lie, for each partition that the broker leads. Empty if the topic is not tiered.
    ///
    /// # Errors
    /// The broker does not respond, or denies the request.
    pub async fn partition_tiers(&self, node: NodeId, topic: &str) -> Result<Vec<PartitionTier>> {
        Ok(self.optional_report::<typed::Tiers>(node, topic, Duration::ZERO).await?.unwrap_or_default())
    }

    /// See [`Question::Holds`].
    ///
    /// # Errors
    /// The broker does not answer, or denies access.
    #[doc(hidden)]
    pub async fn group_holds(&self, node: NodeId, topic: &str) -> Result<Vec<GroupHold>> {
        Ok(self.optional_report::<typed::Holds>(node, topic, Duration::ZERO).await?.unwrap_or_default())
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

    pub(super) async fn optional_report<Q: TypedQuestion>(
        &self,
        node: NodeId,
        subject: &str,
        extra: Duration,
    ) -> Result<Option<Q::Answer>> {
        let request = Q::about(subject);
        let response = match self.client.call_node(node, Lane::Control, &request, extra).await {
            Err(ClientError::UnsupportedApi { .. }) => return Ok(None),
            Ok(response) if response.error_code == ErrorCode::InvalidRequest.code() => return Ok(None),
            response => response?,
        };
        answer::<Q>(node, response, &format!("broker {node}")).map(Some)
    }
}

const SURVEY_TIME_MAX: Duration = Duration::from_secs(8);
