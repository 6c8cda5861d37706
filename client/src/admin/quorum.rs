//! The cluster's leading coordinator and its address.

use thalweg_wire::messages::DescribeQuorumRequest;
use thalweg_wire::messages::describe_quorum::{
    DescribeQuorumPartition, DescribeQuorumTopic, QuorumNode, QuorumPartition,
};

use super::{Admin, missing};
use crate::error::{ClientError, Result};

/// One that votes on the metadata, or learns to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumMember {
    /// Its number among those; no broker's.
    pub id: i32,
    /// host:port of what it serves to brokers and its like; not a Kafka listener.
    pub address: String,
    pub is_leader: bool,
}

impl Admin {
    /// Those whose addresses the cluster tells, the leader first.
    ///
    /// # Errors
    /// No broker answers, none of them reaches the leader now, or it is of a version that tells no addresses (KIP-853).
    pub async fn quorum(&self) -> Result<Vec<QuorumMember>> {
        let (partition, nodes) = self.quorum_state().await?;
        let mut members: Vec<QuorumMember> = nodes
            .into_iter()
            .filter_map(|node| {
                let listener = node.listeners.into_iter().next()?;
                let address = match listener.host.contains(':') {
                    true => format!("[{}]:{}", listener.host, listener.port),
                    false => format!("{}:{}", listener.host, listener.port),
                };
                Some(QuorumMember { id: node.node_id, address, is_leader: node.node_id == partition.leader_id })
            })
            .collect();
        members.sort_by_key(|member| (!member.is_leader, member.id));
        Ok(members)
    }

    /// The positions of the members, and their listeners.
    ///
    /// # Errors
    /// As [`Admin::quorum`].
    pub async fn quorum_state(&self) -> Result<(QuorumPartition, Vec<QuorumNode>)> {
        let partitions = vec![DescribeQuorumPartition { partition_index: 0 }];
        let topic = DescribeQuorumTopic { topic_name: METADATA_TOPIC.to_owned(), partitions };
        let answer = self.client.call_any(&DescribeQuorumRequest { topics: vec![topic] }).await?;
        let subject = || "the quorum of coordinators".to_owned();
        ClientError::check(answer.error_code, subject, answer.error_message)?;
        let partition = answer.topics.into_iter().flat_map(|topic| topic.partitions).next();
        let partition = partition.ok_or_else(|| missing("DescribeQuorum", METADATA_TOPIC))?;
        ClientError::check(partition.error_code, subject, partition.error_message.clone())?;
        Ok((partition, answer.nodes))
    }
}

/// Kafka's name of what its controllers keep.
const METADATA_TOPIC: &str = "__cluster_metadata";
