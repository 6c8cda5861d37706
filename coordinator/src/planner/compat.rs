//! The released input of the planner, which knows neither topics nor disks. Only programs outside this crate use it.

use thalweg_model::NodeId;

use super::{Broker, Cluster, Flow, Goals, Partition, Plan, compute};

/// The cluster as the planner sees it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Picture {
    /// Each id once.
    pub brokers: Vec<BrokerPicture>,
    pub partitions: Vec<PartitionPicture>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct BrokerPicture {
    pub id: NodeId,
    pub rack: Option<String>,
    /// May be given replicas: alive, not cordoned, not draining.
    pub is_open: bool,
    /// All its replicas must move away.
    pub is_leaving: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub struct PartitionPicture {
    /// Ordered, the first preferred as leader; never empty, each broker once.
    pub replicas: Vec<NodeId>,
    /// The wanted number of replicas. A value above the current number only adds replicas.
    pub factor: usize,
    /// Of one replica.
    pub bytes: u64,
    /// Written to it, and so to each of its replicas.
    pub bytes_per_second: u64,
    /// Left alone, because it is being moved already.
    pub is_busy: bool,
}

/// The moves that bring the cluster nearest to the goals. All partitions count as one topic.
pub fn plan(picture: &Picture, goals: Goals) -> Plan {
    let broker = |one: &BrokerPicture| Broker {
        is_open: one.is_open,
        is_leaving: one.is_leaving,
        ..Broker::new(one.id, one.rack.clone())
    };
    let partition = |one: &PartitionPicture| Partition {
        topic: 0,
        replicas: one.replicas.clone(),
        factor: one.factor,
        bytes: one.bytes,
        copied_bytes: one.bytes,
        traffic: Flow { bytes_in: one.bytes_per_second, bytes_out: 0 },
        is_busy: one.is_busy,
    };
    let brokers = picture.brokers.iter().map(broker).collect();
    let partitions = picture.partitions.iter().map(partition).collect();
    compute(&Cluster { brokers, partitions, ..Cluster::default() }, goals)
}
