//! What is known of the cluster: brokers, topics, leaders. A snapshot that is replaced as a whole.

mod tracker;

use std::collections::BTreeMap;

use thalweg_model::{ErrorCode, LeaderEpoch, NodeId, TopicId};
use thalweg_wire::messages::MetadataResponse;
use thalweg_wire::messages::metadata::{MetadataResponsePartition, MetadataResponseTopic};

pub(crate) use tracker::Tracker;

/// One answer of a broker, or the sum of several.
#[derive(Clone, Debug, Default)]
pub struct Metadata {
    pub cluster_id: Option<String>,
    pub controller: Option<NodeId>,
    pub brokers: BTreeMap<NodeId, BrokerInfo>,
    pub topics: BTreeMap<String, TopicInfo>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerInfo {
    pub node: NodeId,
    pub host: String,
    pub port: u16,
    pub rack: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicInfo {
    pub name: String,
    /// Zero from brokers older than topic ids.
    pub id: TopicId,
    pub is_internal: bool,
    /// `None` for a good topic; then `partitions` is not empty.
    pub error: Option<i16>,
    /// In order of their numbers, which run from 0 without holes.
    pub partitions: Vec<PartitionInfo>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionInfo {
    pub index: i32,
    pub leader: Option<NodeId>,
    pub leader_epoch: LeaderEpoch,
    pub replicas: Vec<NodeId>,
    pub isr: Vec<NodeId>,
    pub offline: Vec<NodeId>,
}

impl BrokerInfo {
    /// `host:port`, an IPv6 host in brackets.
    pub fn address(&self) -> String {
        if self.host.contains(':') {
            format!("[{}]:{}", self.host, self.port)
        } else {
            format!("{}:{}", self.host, self.port)
        }
    }
}

impl TopicInfo {
    pub fn partition_count(&self) -> i32 {
        i32::try_from(self.partitions.len()).unwrap_or(i32::MAX)
    }

    pub fn partition(&self, index: i32) -> Option<&PartitionInfo> {
        self.partitions.get(usize::try_from(index).ok()?)
    }

    /// Whether the broker does not know the topic.
    pub(crate) fn is_missing(&self) -> bool {
        self.error == Some(ErrorCode::UnknownTopicOrPartition as i16)
    }

    /// Whether the topic is missing or has an error that waiting does not end.
    pub(crate) fn is_unusable(&self) -> bool {
        let is_retriable = |code| ErrorCode::from_code(code).is_some_and(ErrorCode::is_retriable);
        self.is_missing() || !self.error.is_none_or(is_retriable)
    }

    /// Partitions that records can be sent to now, or all if there is none.
    pub(crate) fn sendable(&self) -> Vec<i32> {
        let with_leader: Vec<i32> = self.partitions.iter().filter(|p| p.leader.is_some()).map(|p| p.index).collect();
        if with_leader.is_empty() { self.partitions.iter().map(|p| p.index).collect() } else { with_leader }
    }
}

impl Metadata {
    /// Reads the response to a [request of the caller's own](crate::raw).
    pub fn from_answer(answer: &MetadataResponse) -> Metadata {
        let brokers = answer.brokers.iter().filter_map(|broker| {
            let port = u16::try_from(broker.port).ok()?;
            let node = NodeId(broker.node_id);
            Some((node, BrokerInfo { node, host: broker.host.clone(), port, rack: broker.rack.clone() }))
        });
        let topics = answer.topics.iter().filter_map(topic);
        Metadata {
            cluster_id: answer.cluster_id.clone(),
            controller: (answer.controller_id >= 0).then_some(NodeId(answer.controller_id)),
            brokers: brokers.collect(),
            topics: topics.map(|topic| (topic.name.clone(), topic)).collect(),
        }
    }

    /// `None` if the topic is absent or in error, or the broker has no topic ids.
    pub(crate) fn topic_id(&self, name: &str) -> Option<TopicId> {
        self.topic(name).filter(|topic| topic.error.is_none() && !topic.id.is_zero()).map(|topic| topic.id)
    }

    pub fn topic(&self, name: &str) -> Option<&TopicInfo> {
        self.topics.get(name)
    }

    /// The leader of a partition, if it is known and alive.
    pub fn leader(&self, topic: &str, partition: i32) -> Option<(NodeId, LeaderEpoch)> {
        let partition = self.topic(topic)?.partition(partition)?;
        let leader = partition.leader.filter(|leader| self.brokers.contains_key(leader))?;
        Some((leader, partition.leader_epoch))
    }
}

/// `None` for a topic without a name: one asked for by an id that is gone.
fn topic(topic: &MetadataResponseTopic) -> Option<TopicInfo> {
    let name = topic.name.clone()?;
    let mut partitions: Vec<PartitionInfo> = topic.partitions.iter().map(partition).collect();
    partitions.sort_by_key(|p| p.index);
    let whole = partitions.iter().zip(0..).all(|(p, index)| p.index == index);
    let error = match topic.error_code {
        0 if !whole || partitions.is_empty() => Some(ErrorCode::LeaderNotAvailable as i16),
        0 => None,
        code => Some(code),
    };
    Some(TopicInfo { name, id: topic.topic_id, is_internal: topic.is_internal, error, partitions })
}

fn partition(partition: &MetadataResponsePartition) -> PartitionInfo {
    let nodes = |ids: &[i32]| ids.iter().map(|id| NodeId(*id)).collect();
    PartitionInfo {
        index: partition.partition_index,
        leader: (partition.leader_id >= 0).then_some(NodeId(partition.leader_id)),
        leader_epoch: LeaderEpoch(partition.leader_epoch),
        replicas: nodes(&partition.replica_nodes),
        isr: nodes(&partition.isr_nodes),
        offline: nodes(&partition.offline_replicas),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn with_leader(id: u8, leader: i32, epoch: i32) -> Metadata {
        let partition = MetadataResponsePartition {
            leader_id: leader,
            leader_epoch: epoch,
            ..MetadataResponsePartition::default()
        };
        let topic = MetadataResponseTopic {
            name: Some("t".into()),
            topic_id: TopicId([id; 16]),
            partitions: vec![partition],
            ..MetadataResponseTopic::default()
        };
        let brokers = [1, 2]
            .map(|node_id| thalweg_wire::messages::metadata::MetadataResponseBroker { node_id, ..Default::default() });
        Metadata::from_answer(&MetadataResponse { brokers: brokers.into(), topics: vec![topic], ..Default::default() })
    }

    pub(super) fn with_topic(name: &str, partition_count: i32) -> Metadata {
        let mut metadata = with_leader(1, 1, 0);
        let topic = metadata.topics.remove("t").unwrap();
        let partitions =
            (0..partition_count).map(|index| PartitionInfo { index, ..topic.partitions[0].clone() }).collect();
        metadata.topics.insert(name.to_owned(), TopicInfo { name: name.to_owned(), partitions, ..topic });
        metadata
    }

    #[test]
    fn a_leader_that_is_not_among_the_brokers_is_none() {
        assert_eq!(with_leader(1, 7, 0).leader("t", 0), None);
        assert_eq!(with_leader(1, -1, 0).leader("t", 0), None);
    }

    #[test]
    fn a_topic_with_holes_is_not_ready() {
        let mut answer = MetadataResponse::default();
        let partition = |index| MetadataResponsePartition { partition_index: index, ..Default::default() };
        answer.topics.push(MetadataResponseTopic {
            name: Some("t".into()),
            partitions: vec![partition(2), partition(0)],
            ..Default::default()
        });
        assert!(Metadata::from_answer(&answer).topics["t"].error.is_some());
    }
}
