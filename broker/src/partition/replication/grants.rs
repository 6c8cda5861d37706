//! Which local partitions the followers' lease covers (REPLICATION B10).

use thalweg_model::MonoTime;

use crate::machine::replication::follower_lease::Claim;
use crate::partition::manager::ReplicaManager;
use crate::partition::partitions::Partition;

impl ReplicaManager {
    /// Whether this broker leads the partition, and may serve it without the coordinators' lease.
    pub(crate) fn is_granted(&self, partition: &Partition) -> bool {
        let covers = |claim| self.lease.followers().covers(self.clock.mono(), &self.next_image(), claim);
        partition.claim().is_some_and(covers)
    }

    /// As [`ReplicaManager::is_granted`], by grants that were asked for after a request `arrived`.
    pub(crate) fn is_confirmed(&self, partition: &Partition, arrived: MonoTime) -> bool {
        let (now, image) = (self.clock.mono(), self.next_image());
        partition.claim().is_some_and(|claim| self.lease.followers().is_confirmed(now, &image, claim, arrived))
    }

    /// Whether followers grant this broker a partition. One that leads none serves if its metadata is as good as any other's.
    pub fn serves_without_coordinators(&self) -> bool {
        let mut led = self.partitions.all();
        led.retain(|partition| partition.leader_epoch().is_some());
        if led.is_empty() { self.are_all_cut_off() } else { led.iter().any(|partition| self.is_granted(partition)) }
    }
}

impl Partition {
    /// `None` unless this replica leads.
    pub(crate) fn claim(&self) -> Option<Claim> {
        Some(Claim { topic_id: self.topic_id, partition: self.index, leader_epoch: self.leader_epoch()? })
    }
}
