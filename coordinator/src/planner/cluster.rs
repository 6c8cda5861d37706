//! The planner's input.

use thalweg_model::NodeId;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Cluster {
    /// Each id once.
    pub brokers: Vec<Broker>,
    pub partitions: Vec<Partition>,
    /// A replica that must move or be added goes to its best rack even if it fits nowhere there. The caller then reports the
    /// lack of room.
    pub may_overfill: bool,
    /// Balancing moves no replica.
    pub leads_only: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Broker {
    pub id: NodeId,
    pub rack: Option<String>,
    /// May be given replicas and leaders.
    pub is_open: bool,
    /// All its replicas must move away.
    pub is_leaving: bool,
    /// The bytes that may arrive. Replicas that leave add nothing, because they may leave last.
    pub room_bytes: u64,
    /// The part of `room_bytes` that balancing and the relief of other disks may use.
    pub spare_bytes: u64,
    /// The bytes that are to leave its fullest volume.
    pub excess_bytes: u64,
    /// The partitions on that volume, by their position in the cluster.
    pub on_full_volume: Vec<usize>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Partition {
    /// Topics are numbered from 0.
    pub topic: usize,
    /// Ordered, the first preferred as leader; each broker once.
    pub replicas: Vec<NodeId>,
    /// The wanted number of replicas. A value above the current number only adds replicas.
    pub factor: usize,
    /// Of one replica.
    pub bytes: u64,
    /// The bytes that a new replica copies. Less than `bytes` if the partition is tiered.
    pub copied_bytes: u64,
    pub traffic: Flow,
    /// Counts towards the load of its brokers, but does not move.
    pub is_busy: bool,
}

/// Bytes per second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flow {
    pub bytes_in: u64,
    pub bytes_out: u64,
}

impl Broker {
    /// An open broker with unlimited room.
    pub fn new(id: NodeId, rack: Option<String>) -> Broker {
        Broker {
            id,
            rack,
            is_open: true,
            is_leaving: false,
            room_bytes: u64::MAX,
            spare_bytes: u64::MAX,
            excess_bytes: 0,
            on_full_volume: Vec::new(),
        }
    }
}

impl Flow {
    /// The load of this client traffic on the replica at `place` of `count`. Every replica receives the writes, and the leader
    /// sends them to its followers and serves the reads.
    pub fn on_replica(self, place: usize, count: usize) -> Flow {
        let to_followers = self.bytes_in.saturating_mul(count.saturating_sub(1) as u64);
        Flow { bytes_out: if place == 0 { self.bytes_out.saturating_add(to_followers) } else { 0 }, ..self }
    }

    pub fn plus(self, other: Flow) -> Flow {
        Flow {
            bytes_in: self.bytes_in.saturating_add(other.bytes_in),
            bytes_out: self.bytes_out.saturating_add(other.bytes_out),
        }
    }
}
