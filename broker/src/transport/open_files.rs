//! The broker's questions to the process's descriptor budget ([`thalweg_world::descriptors`]).

use std::os::fd::AsFd;

use thalweg_world::descriptors::{Budget, Purpose};

/// How many Kafka connections may be open. Raises the soft limit to the hard limit.
pub fn for_connections() -> usize {
    usize::try_from(Budget::raise().share(Purpose::Kafka)).unwrap_or(usize::MAX)
}

/// Whether a connection that was just accepted may stay open.
pub fn leave_room_for(connection: &impl AsFd) -> bool {
    Budget::current().admits(Purpose::Kafka, connection)
}

/// The limit, if it leaves no room for a partition in addition to `partition_count`.
pub fn too_many_for_partition(partition_count: usize) -> Option<u64> {
    let budget = Budget::current();
    let has_room = (partition_count as u64) < budget.replica_count_max() && budget.has_room(Purpose::ActiveSegment);
    (!has_room).then_some(budget.limit())
}

/// Whether so many descriptors are open that sealed segments should be closed.
pub fn are_scarce() -> bool {
    !Budget::current().has_room(Purpose::SealedSegment)
}
