//! The triggers of `rebalance.auto`, and the moves that the planner finds for each.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::NodeId;
use thalweg_proto::v1::{DiskReport, StartAutomaticPlan};

use super::Settings;
use super::traffic::Traffic;
use crate::planner::inventory::{Inventory, key, replica_sizes};
use crate::planner::{self, Flow, Goals, Move};
use crate::registry::state::State;

pub(super) struct Planning<'a> {
    pub state: &'a State,
    pub settings: Settings,
    pub disks: &'a BTreeMap<NodeId, DiskReport>,
    /// The brokers that may be given replicas.
    pub open: &'a BTreeSet<NodeId>,
    pub traffic: &'a Traffic,
}

impl Planning<'_> {
    /// The uncordoned brokers above the limit, the fullest first.
    pub(super) fn full_brokers(&self) -> Vec<NodeId> {
        let is_full = |id: &NodeId| {
            self.state.is_eligible(*id)
                && self.state.broker(*id).is_some_and(|broker| !broker.cordoned)
                && self.fill_percent(*id) > self.settings.disk_percent
        };
        let mut full: Vec<NodeId> = self.disks.keys().copied().filter(is_full).collect();
        full.sort_by_key(|id| Reverse(self.fill_percent(*id)));
        full
    }

    /// The broker with the fewest replicas, if it is further below the mean than the threshold allows.
    pub(super) fn light_broker(&self) -> Option<NodeId> {
        let counts: Vec<(u64, NodeId)> = self
            .open
            .iter()
            .filter(|id| self.fill_percent(**id) < self.target_percent())
            .map(|id| (self.state.replica_count(*id) as u64, *id))
            .collect();
        let ((fewest, id), (most, _)) = (*counts.iter().min()?, *counts.iter().max()?);
        let sum: u64 = counts.iter().map(|(count, _)| count).sum();
        let is_light = fewest * counts.len() as u64 * 100 < sum * (100 - self.settings.threshold_percent);
        (is_light && fewest + 2 <= most).then_some(id)
    }

    pub(super) fn repair(&self, dead: &BTreeSet<NodeId>) -> Option<StartAutomaticPlan> {
        let ids: Vec<String> = dead.iter().map(ToString::to_string).collect();
        let subject = match &ids[..] {
            [] => return None,
            [id] => format!("broker {id} has"),
            _ => format!("brokers {} have", ids.join(", ")),
        };
        let cause = format!("{subject} been down for more than {} s", self.settings.delay_ms / 1_000);
        let inventory = self.inventory(dead, self.settings.disk_percent);
        start(&inventory, &moves(&inventory, Goals::NONE), cause).map(with_cause_as_reason)
    }

    /// Moves the largest replicas that fit elsewhere, until the volume would be at the target.
    pub(super) fn relieve(&self, full: NodeId) -> Option<StartAutomaticPlan> {
        let disk = self.disks.get(&full)?;
        let mut inventory = self.inventory(&BTreeSet::new(), self.target_percent());
        let on_volume = disk.replicas.iter().filter(|replica| replica.is_on_volume);
        let positions =
            on_volume.filter_map(|one| inventory.keys.binary_search(&key(&one.topic_id, one.partition)?).ok());
        let held = positions.filter(|at| inventory.cluster.partitions[*at].replicas.contains(&full)).collect();
        let broker = inventory.cluster.brokers.iter_mut().find(|broker| broker.id == full)?;
        broker.on_full_volume = held;
        broker.excess_bytes = used(disk).saturating_sub(part(disk.total_bytes, self.target_percent()));

        let cause = format!("a disk of broker {full} is {} % full", self.fill_percent(full));
        start(&inventory, &moves(&inventory, Goals::NONE), cause).map(with_cause_as_reason)
    }

    pub(super) fn even_out(&self, light: NodeId) -> Option<StartAutomaticPlan> {
        let inventory = self.inventory(&BTreeSet::new(), self.target_percent());
        // Racks can keep a broker light for good. That alone must not start plans for topics or traffic.
        let mut by_count = inventory.cluster.clone();
        by_count.partitions.iter_mut().for_each(|partition| partition.topic = 0);
        by_count.brokers.iter_mut().for_each(|broker| broker.is_open &= broker.spare_bytes > 0);
        if planner::compute(&by_count, Goals { racks: true, replicas: true, ..Goals::NONE }).moves.is_empty() {
            return None;
        }

        let moves = moves(&inventory, Goals { bytes: false, ..Goals::ALL });
        let count = |id: &NodeId| self.state.replica_count(*id);
        let mut gains: BTreeMap<NodeId, isize> = BTreeMap::new();
        for planned in &moves {
            planned.to.iter().for_each(|id| *gains.entry(*id).or_default() += 1);
            planned.from.iter().for_each(|id| *gains.entry(*id).or_default() -= 1);
        }
        // Traffic, which ranks above the counts, can keep a broker light too. So the plan must lower the sum of the
        // counts' squares.
        if gains.iter().map(|(id, gain)| gain * (2 * count(id) as isize + gain)).sum::<isize>() >= 0 {
            return None;
        }
        let mean = self.open.iter().map(count).sum::<usize>() / self.open.len().max(1);
        start(&inventory, &moves, format!("broker {light} has {} replicas, and the mean is {mean}", count(&light)))
    }

    /// Balances the daily peaks, if that also helps now. It copies replicas only with `may_copy`.
    pub(super) fn share_traffic(&self, cause: &str, may_copy: bool) -> Option<StartAutomaticPlan> {
        let mut inventory = self.inventory(&BTreeSet::new(), self.target_percent());
        inventory.cluster.leads_only = !may_copy;
        let moves = moves(&inventory, Goals { traffic: true, ..Goals::NONE });
        let moved = moves.iter().map(|one| (inventory.keys[one.partition], &one.to[..])).collect();
        start(&inventory, &moves, cause.to_owned()).filter(|_| self.traffic.is_evened_by(self.state, self.open, &moved))
    }

    pub(super) fn spread_over_racks(&self) -> Option<StartAutomaticPlan> {
        let racks = BTreeSet::from_iter(self.open.iter().map(|id| self.state.broker(*id)?.rack.as_deref()));
        // While brokers get their racks one by one, the first would receive a replica of every partition.
        if racks.len() < 2 || racks.contains(&None) {
            return None;
        }
        let inventory = self.inventory(&BTreeSet::new(), self.target_percent());
        let moves = moves(&inventory, Goals { racks: true, ..Goals::NONE });
        start(&inventory, &moves, planner::Reason::Racks.text().to_owned())
    }

    /// No move fills a volume beyond `fill_percent_max`.
    fn inventory(&self, leaving: &BTreeSet<NodeId>, fill_percent_max: u64) -> Inventory<'_> {
        let sizes = replica_sizes(self.disks);
        Inventory::of(
            self.state,
            |broker, _| {
                broker.is_open = self.open.contains(&broker.id);
                broker.is_leaving = leaving.contains(&broker.id);
                if let Some(disk) = self.disks.get(&broker.id).filter(|disk| disk.total_bytes > 0) {
                    broker.room_bytes = part(disk.total_bytes, fill_percent_max).saturating_sub(used(disk));
                    broker.spare_bytes = broker.room_bytes;
                }
            },
            |partition, key, stored| {
                partition.bytes = sizes.get(&key).copied().unwrap_or(0);
                // Even an empty replica needs room.
                partition.copied_bytes = partition.bytes.max(1);
                // While some of the traffic is unknown, none of it counts.
                partition.traffic =
                    if self.traffic.present.is_some() { self.traffic.peak(key) } else { Flow::default() };
                // Otherwise it would count as empty, and fit on any disk.
                let is_measured = stored.leader.is_some_and(|leader| self.disks.contains_key(&leader));
                let keeps_dead = stored.replicas.iter().any(|id| !self.state.is_eligible(*id) && !leaving.contains(id));
                partition.is_busy |= !is_measured || keeps_dead;
            },
        )
    }

    /// Balancing fills volumes only up to here. The distance to the limit keeps replicas from moving back and forth.
    fn target_percent(&self) -> u64 {
        match self.settings.disk_percent {
            100 => 100,
            limit => limit.saturating_sub(DISK_MARGIN_PERCENT),
        }
    }

    /// Rounded up. 0 for a volume of unknown size.
    fn fill_percent(&self, id: NodeId) -> u64 {
        let Some(disk) = self.disks.get(&id).filter(|disk| disk.total_bytes > 0) else { return 0 };
        let percent = (u128::from(used(disk)) * 100).div_ceil(u128::from(disk.total_bytes));
        u64::try_from(percent).unwrap_or(u64::MAX)
    }
}

fn moves(inventory: &Inventory<'_>, goals: Goals) -> Vec<Move> {
    let moves = planner::compute(&inventory.cluster, goals).moves;
    moves.into_iter().filter(|planned| inventory.can_end(planned)).take(STEPS_MAX).collect()
}

/// `None` without moves.
fn start(inventory: &Inventory<'_>, moves: &[Move], cause: String) -> Option<StartAutomaticPlan> {
    let steps = Vec::from_iter(moves.iter().filter_map(|planned| inventory.step(planned)));
    (!steps.is_empty()).then_some(StartAutomaticPlan { steps, cause })
}

fn with_cause_as_reason(mut plan: StartAutomaticPlan) -> StartAutomaticPlan {
    plan.steps.iter_mut().for_each(|step| step.reason.clone_from(&plan.cause));
    plan
}

fn used(disk: &DiskReport) -> u64 {
    disk.total_bytes.saturating_sub(disk.free_bytes)
}

fn part(bytes: u64, percent: u64) -> u64 {
    bytes / 100 * percent + bytes % 100 * percent / 100
}

/// Plans fill a disk only to this many points below the limit, so that replicas do not move back and forth.
const DISK_MARGIN_PERCENT: u64 = 10;
/// Of one plan; the rest comes with the next.
const STEPS_MAX: usize = 10_000;
