//! The moves of one round of the drains: where the replicas fit, and which of them wait for their rack.

use std::collections::BTreeMap;

use thalweg_model::NodeId;
use thalweg_proto::DISK_REPORT_REPLICAS_MAX;
use thalweg_proto::v1::{DiskReport, PlanStep};

use super::{STEPS_MAX, held};
use crate::planner::inventory::{Inventory, replica_sizes, traffic};
use crate::planner::{self, Goals, Move};
use crate::registry::election::Partition;
use crate::registry::marks::takes_moves;
use crate::registry::state::State;

pub(super) struct Round<'a> {
    pub state: &'a State,
    pub disks: &'a BTreeMap<NodeId, DiskReport>,
    /// Brokers that may be restarting.
    pub awaited: Vec<NodeId>,
}

impl Round<'_> {
    /// Moves the chosen partitions off the draining brokers.
    pub(super) fn steps(&self, is_chosen: impl Fn(NodeId, &Partition) -> bool) -> Vec<PlanStep> {
        let state = self.state;
        let chosen = held(state, |id, partition| self.leader_disk(partition).is_some() && is_chosen(id, partition));
        if chosen.is_empty() {
            return Vec::new();
        }

        // While some of the traffic is unknown, none of it counts.
        let (sizes, traffic) = (replica_sizes(self.disks), traffic(state, self.disks).unwrap_or_default());
        let mut arriving: BTreeMap<NodeId, u64> = BTreeMap::new();
        let mut inventory = Inventory::of(
            state,
            |broker, record| {
                let id = broker.id;
                broker.is_open = takes_moves(state, id) && self.disks.contains_key(&id);
                broker.is_leaving = record.draining;
            },
            |partition, key, stored| {
                // A replica that a full report omits is no larger than the last one in it.
                let bound = || Some(self.leader_disk(stored)?.replicas.get(DISK_REPORT_REPLICAS_MAX - 1)?.bytes);
                partition.bytes = sizes.get(&key).copied().or_else(bound).unwrap_or(0);
                partition.copied_bytes = partition.bytes;
                partition.traffic = traffic.get(&key).copied().unwrap_or_default();
                // A move that keeps a dead broker is left out below, so it must take no room.
                let is_dead =
                    |id: &NodeId| !state.is_eligible(*id) && state.broker(*id).is_none_or(|one| !one.draining);
                partition.is_busy = !chosen.contains_key(&key) || partition.replicas.iter().any(is_dead);
                for id in &stored.adding {
                    let sum = arriving.entry(*id).or_default();
                    *sum = sum.saturating_add(partition.bytes);
                }
            },
        );
        for broker in &mut inventory.cluster.brokers {
            let room = self.disks.get(&broker.id).map_or(0, room_on);
            broker.room_bytes = room.saturating_sub(arriving.get(&broker.id).copied().unwrap_or(0));
            broker.spare_bytes = broker.room_bytes;
        }

        let moves = planner::compute(&inventory.cluster, Goals::NONE).moves;
        let ready = moves.iter().filter(|one| inventory.can_end(one) && !self.waits_for_rack(one));
        ready.filter_map(|one| inventory.step(one)).take(STEPS_MAX).collect()
    }

    /// Whether an awaited broker would spread the partition better. The replacement of a dead replica does not wait.
    fn waits_for_rack(&self, planned: &Move) -> bool {
        let rack = |id: NodeId| self.state.broker(id).and_then(|broker| broker.rack.as_deref());
        let in_rack = |id: NodeId| planned.to.iter().filter(|other| rack(**other) == rack(id)).count();
        planned.from.iter().all(|id| self.state.is_eligible(*id))
            && planned.newcomers().any(|to| self.awaited.iter().any(|away| in_rack(*away) + 2 <= in_rack(to)))
    }

    fn leader_disk(&self, partition: &Partition) -> Option<&DiskReport> {
        self.disks.get(&partition.leader?)
    }
}

/// A volume of unknown size takes everything.
fn room_on(disk: &DiskReport) -> u64 {
    match disk.total_bytes {
        0 => u64::MAX,
        total => disk.free_bytes.saturating_sub((total / 100 * KEPT_FREE_PERCENT).max(KEPT_FREE_BYTES_MIN)),
    }
}

const KEPT_FREE_PERCENT: u64 = 5;
/// Twice the default of `log.dir.reserve.bytes`, below which a broker refuses writes.
const KEPT_FREE_BYTES_MIN: u64 = 128 << 20;
