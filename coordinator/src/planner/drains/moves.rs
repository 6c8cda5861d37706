//! The moves of one round of the drains: where the replicas fit, and which of them wait for their rack.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::{NodeId, TopicId};
use thalweg_proto::DISK_REPORT_REPLICAS_MAX;
use thalweg_proto::v1::{BrokerRecord, DiskReport, PlanStep};

use super::{STEPS_MAX, held};
use crate::planner::automatic::replica_sizes;
use crate::planner::{self, BrokerPicture, Goals, Move, PartitionPicture, Picture};
use crate::registry::election::Partition;
use crate::registry::resources::has_shortage;
use crate::registry::state::{State, id_bytes};

pub(super) struct Round<'a> {
    pub state: &'a State,
    pub disks: &'a BTreeMap<NodeId, DiskReport>,
    /// Brokers that may be restarting.
    pub awaited: Vec<NodeId>,
}

/// The bytes that each broker can take.
type Room = BTreeMap<NodeId, u64>;

impl Round<'_> {
    /// Moves the chosen partitions off the draining brokers. A move that could not end is left out: it would hold up every other plan.
    pub fn steps(&self, is_chosen: impl Fn(NodeId, &Partition) -> bool) -> Vec<PlanStep> {
        let state = self.state;
        let chosen = held(state, |id, partition| self.leader_disk(partition).is_some() && is_chosen(id, partition));
        if chosen.is_empty() {
            return Vec::new();
        }
        let mut room: Room = self.disks.iter().map(|(id, disk)| (*id, room_on(disk))).collect();
        let broker = |(id, broker): (NodeId, &BrokerRecord)| BrokerPicture {
            id,
            rack: broker.rack.clone(),
            is_open: state.takes_replicas(id) && !has_shortage(state, id) && self.disks.contains_key(&id),
            is_leaving: broker.draining,
        };
        let mut picture = Picture { brokers: state.brokers().map(broker).collect(), partitions: Vec::new() };
        let (sizes, mut keys) = (replica_sizes(self.disks), Vec::new());
        for (topic, index, partition) in state.partitions() {
            // A replica that a full report omits is no larger than the last one in it.
            let bound = || Some(self.leader_disk(partition)?.replicas.get(DISK_REPORT_REPLICAS_MAX - 1)?.bytes);
            let bytes = sizes.get(&(topic, index)).copied().or_else(bound).unwrap_or(0);
            take(&mut room, partition.adding.iter().copied(), bytes);
            let (replicas, is_busy) = (partition.target(), !chosen.contains_key(&(topic, index)));
            let factor = replicas.len();
            picture.partitions.push(PartitionPicture { factor, replicas, bytes, bytes_per_second: 0, is_busy });
            keys.push((topic, index));
        }
        let moves = self.fitting_moves(&mut picture, &room);
        let step = |one: &Move| self.step(one, keys[one.partition], picture.partitions[one.partition].bytes);
        moves.iter().filter_map(step).take(STEPS_MAX).collect()
    }

    /// The planner chooses brokers by their number of replicas. While no move fits, the fullest of its choices is closed.
    fn fitting_moves(&self, picture: &mut Picture, room: &Room) -> Vec<Move> {
        loop {
            let (mut left, mut too_full) = (room.clone(), BTreeSet::new());
            let mut moves = planner::plan(picture, Goals::NONE).moves;
            moves.retain(|one| one.to.iter().all(|id| self.state.is_eligible(*id)) && !self.waits_for_rack(one));
            moves.retain(|one| {
                let bytes = picture.partitions[one.partition].bytes;
                let full = one.newcomers().find(|id| left.get(id).is_none_or(|left| *left < bytes));
                too_full.extend(full);
                if full.is_none() {
                    take(&mut left, one.newcomers(), bytes);
                }
                full.is_none()
            });
            let refusing = picture.brokers.iter_mut().filter(|one| one.is_open && too_full.contains(&one.id));
            match refusing.min_by_key(|one| room.get(&one.id).copied()) {
                Some(fullest) if moves.is_empty() => fullest.is_open = false,
                _ => return moves,
            }
        }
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

    fn step(&self, planned: &Move, (topic, partition): (TopicId, i32), bytes: u64) -> Option<PlanStep> {
        Some(PlanStep {
            topic: self.state.topic_name(topic)?.to_owned(),
            topic_id: id_bytes(topic),
            partition,
            from: planned.from.iter().map(|id| id.0).collect(),
            to: planned.to.iter().map(|id| id.0).collect(),
            bytes: bytes.saturating_mul(planned.newcomers().count() as u64),
            reason: planned.reason.text().to_owned(),
        })
    }
}

/// A volume of unknown size takes everything.
fn room_on(disk: &DiskReport) -> u64 {
    match disk.total_bytes {
        0 => u64::MAX,
        total => disk.free_bytes.saturating_sub((total / 100 * KEPT_FREE_PERCENT).max(KEPT_FREE_BYTES_MIN)),
    }
}

fn take(room: &mut Room, brokers: impl Iterator<Item = NodeId>, bytes: u64) {
    for id in brokers {
        room.entry(id).and_modify(|left| *left = left.saturating_sub(bytes));
    }
}

const KEPT_FREE_PERCENT: u64 = 5;
/// Twice the default of `log.dir.reserve.bytes`, below which a broker refuses writes.
const KEPT_FREE_BYTES_MIN: u64 = 128 << 20;
