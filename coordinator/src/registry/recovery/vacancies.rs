//! The brokers of a cluster that was restored from its bucket, until a process starts for each.
//!
//! Their disks are empty, so any new broker is as complete a replica as they are. A broker that starts under a vacant id keeps that
//! id's replicas. A broker with an unknown id takes those of a vacant one, so clusters with assigned ids need no election.

use thalweg_model::NodeId;
use thalweg_proto::LEVEL_OF_TIERING;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{BrokerRecord, BrokerRemoved, Record, RegisterBrokerRequest};

use crate::registry::election::Partition;
use crate::registry::features;
use crate::registry::state::{State, record_of_partition};

/// The address and the rack only guide [`fill`].
pub(super) fn vacated(broker: BrokerRecord) -> BrokerRecord {
    let BrokerRecord { id, endpoints, rack, .. } = broker;
    BrokerRecord { id, endpoints, rack, fenced: true, version: VACANT.to_owned(), ..BrokerRecord::default() }
}

/// The records that give the unknown broker `new` the replicas of a vacant one: at its address, or else in its rack, or else any.
pub(in crate::registry) fn fill(state: &State, new: NodeId, request: &RegisterBrokerRequest) -> Vec<Record> {
    if state.broker(new).is_some() || state.feature_level(features::VERSION) < LEVEL_OF_TIERING {
        return Vec::new();
    }
    let vacant = state.brokers().filter(|(_, broker)| broker.epoch == 0 && broker.version == VACANT);
    let distance = |broker: &BrokerRecord| (broker.endpoints != request.endpoints, broker.rack != request.rack);
    let Some((old, _)) = vacant.min_by_key(|(_, broker)| distance(broker)) else { return Vec::new() };
    let moved =
        state.partitions_on(old).map(|(id, index, one)| record_of_partition(id, index, &renamed(one, old, new)));
    moved.chain([Record { kind: Some(Kind::BrokerRemoved(BrokerRemoved { id: old.0 })) }]).collect()
}

/// A vacant broker has never been unfenced, so it neither leads nor is in an ISR.
fn renamed(partition: &Partition, old: NodeId, new: NodeId) -> Partition {
    let mut next = partition.clone();
    let sets = [&mut next.replicas, &mut next.elr, &mut next.lost, &mut next.adding, &mut next.removing];
    sets.into_iter().flatten().filter(|id| **id == old).for_each(|id| *id = new);
    next.elr.sort_unstable();
    next.lost.sort_unstable();
    next.count_changes_since(partition);
    next
}

/// In place of a binary's version. No process has epoch 0, so no registration can imitate it.
const VACANT: &str = "vacant";
