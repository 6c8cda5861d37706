//! The broker's queries of the process's descriptor budget ([`thalweg_world::descriptors`]).

use std::os::fd::AsFd;

use thalweg_world::descriptors::{Budget, Purpose};

/// How many Kafka connections may be open.
pub(crate) fn for_connections() -> usize {
    usize::try_from(Budget::current().share(Purpose::Kafka)).unwrap_or(usize::MAX)
}

/// Whether a connection that was just accepted may stay open.
pub(crate) fn leave_room_for(connection: &impl AsFd) -> bool {
    Budget::current().admits(Purpose::Kafka, connection)
}

/// How many connections of other nodes may be open. They rank with gRPC connections, which also carry the cluster's own traffic.
pub(crate) fn for_nodes() -> usize {
    usize::try_from(Budget::current().share(Purpose::Grpc)).unwrap_or(usize::MAX)
}

/// As [`leave_room_for`], for a connection that may be another node's.
pub(crate) fn leave_room_for_node(connection: &impl AsFd) -> bool {
    Budget::current().admits(Purpose::Grpc, connection)
}

/// The limit, if it leaves no room for a partition in addition to `partition_count`.
pub(crate) fn too_many_for_partition(partition_count: usize) -> Option<u64> {
    let budget = Budget::current();
    let has_room = (partition_count as u64) < budget.replica_count_max() && budget.has_room(Purpose::ActiveSegment);
    (!has_room).then_some(budget.limit())
}

/// Whether so many descriptors are open that sealed segments should be closed.
pub(crate) fn are_scarce() -> bool {
    !Budget::current().has_room(Purpose::SealedSegment)
}
