//! Metadata for unit tests.

use thalweg_client::{BrokerInfo, Metadata, PartitionInfo, TopicInfo};
use thalweg_model::{LeaderEpoch, NodeId, TopicId};

/// Has the partition `t-0`, which the first of `isr` leads. Brokers whose ids end in the same digit share an address.
pub(crate) fn cluster(brokers: &[i32], replicas: &[i32], isr: &[i32]) -> Metadata {
    let nodes = |ids: &[i32]| ids.iter().copied().map(NodeId).collect::<Vec<_>>();
    let partition = PartitionInfo {
        index: 0,
        leader: isr.first().copied().map(NodeId),
        leader_epoch: LeaderEpoch(0),
        replicas: nodes(replicas),
        isr: nodes(isr),
        offline: Vec::new(),
    };
    let topic = TopicInfo {
        name: "t".to_owned(),
        id: TopicId::ZERO,
        is_internal: false,
        error: None,
        partitions: vec![partition],
    };
    let broker =
        |id: &i32| (NodeId(*id), BrokerInfo { node: NodeId(*id), host: format!("h{}", id % 10), port: 1, rack: None });
    Metadata {
        cluster_id: None,
        controller: None,
        brokers: brokers.iter().map(broker).collect(),
        topics: [("t".to_owned(), topic)].into(),
    }
}
