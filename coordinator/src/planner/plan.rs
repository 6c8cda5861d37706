//! The planner's result.

use thalweg_model::NodeId;

/// The moves, and the replicas that have no place to go.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    /// In the order of the cluster's partitions; each at most once.
    pub moves: Vec<Move>,
    pub stuck: Vec<Stuck>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Move {
    /// The position in the cluster's partitions.
    pub partition: usize,
    pub from: Vec<NodeId>,
    /// Ordered, the first preferred as leader.
    pub to: Vec<NodeId>,
    pub reason: Reason,
}

/// The first reason for moving a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// A broker is being emptied.
    Drain,
    /// It has fewer replicas than it should.
    Factor,
    /// Replicas share a rack.
    Racks,
    Replicas,
    Bytes,
    Traffic,
    Leaders,
}

/// A partition with a replica that no broker can take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stuck {
    pub partition: usize,
    /// The broker on which the replica stays; `None`: the partition lacks a replica.
    pub broker: Option<NodeId>,
}

impl Move {
    /// Brokers that copy the partition.
    pub fn newcomers(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.to.iter().copied().filter(|id| !self.from.contains(id))
    }
}

impl Reason {
    /// The reason as `rebalance plan` prints it.
    pub fn text(self) -> &'static str {
        match self {
            Reason::Drain => "a broker is to be empty",
            Reason::Factor => "it lacks a replica",
            Reason::Racks => "replicas share a rack",
            Reason::Replicas => "brokers hold unequally many replicas",
            Reason::Bytes => "brokers hold unequally many bytes",
            Reason::Traffic => "brokers carry unequal traffic",
            Reason::Leaders => "brokers lead unequally many partitions, now or after a failover",
        }
    }
}
