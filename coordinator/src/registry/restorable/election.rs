//! Chooses a restored partition's replicas and leader from the logs that survive (REPLICATION U3).
//!
//! The stored ISR elects nobody, because a disk may have been replaced since. It only tells whether records can be missing: a
//! surviving log of the ISR or the ELR that has lost nothing has every committed record (KIP-966).

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::{LeaderEpoch, MinIsr, NodeId, PartitionEpoch, mutant};
use thalweg_proto::v1::{HeldLog, HeldLogs, UndeletedPartition};

use crate::registry::adoption::PARTITIONS_MAX;
use crate::registry::election::{Partition, Rules};
use crate::registry::marks;
use crate::registry::state::State;

/// What the brokers have of one topic.
pub(super) struct Survivors<'a> {
    state: &'a State,
    answered: BTreeSet<NodeId>,
    logs: BTreeMap<i32, BTreeMap<NodeId, HeldLog>>,
    /// The replicas that each broker has been given in place of a removed one.
    added: BTreeMap<NodeId, usize>,
}

impl<'a> Survivors<'a> {
    /// A broker that has registered again since its answer may have other disks.
    pub(super) fn new(state: &'a State, brokers: &[HeldLogs]) -> Survivors<'a> {
        let mut survivors =
            Survivors { state, answered: BTreeSet::new(), logs: BTreeMap::new(), added: BTreeMap::new() };
        for held in brokers {
            let id = NodeId(held.broker_id);
            if state.broker(id).is_some_and(|stored| stored.epoch == held.broker_epoch) {
                survivors.answered.insert(id);
                for log in &held.logs {
                    survivors.logs.entry(log.partition).or_default().insert(id, *log);
                }
            }
        }
        survivors
    }

    /// Up to the last partition that has a log.
    pub(super) fn partition_count(&self) -> usize {
        self.logs.range(0..PARTITIONS_MAX).next_back().map_or(0, |(index, _)| index.unsigned_abs() as usize + 1)
    }

    /// The partition that follows `stored`, in `first_epoch` or later. `None` if no broker can take it.
    pub(super) fn elect(
        &mut self,
        index: i32,
        stored: &Partition,
        first_epoch: LeaderEpoch,
        min_isr: MinIsr,
    ) -> Option<(Partition, UndeletedPartition)> {
        let (state, logs) = (self.state, self.logs.remove(&index).unwrap_or_default());
        let reach = |log: &HeldLog| (log.leader_epoch, log.log_end_offset);
        let counted = || stored.isr.iter().chain(&stored.elr);
        let complete = counted().filter_map(|id| logs.get(id)).filter(|log| log.is_whole).map(reach).max();
        // Only a log that ends in the same epoch is sure to continue a complete one. Else: 1. broker 1 writes x in epoch 1 and
        // fails; 2. broker 2 writes y in epoch 2 and fails; 3. broker 1 leads from the ELR and commits x; 4. y looks further.
        let epoch = complete.map(|(epoch, _)| epoch).filter(|_| !mutant!("undelete-continues-complete-log"));
        let usable = logs.values().filter(|log| epoch.is_none_or(|epoch| log.leader_epoch == epoch));
        let furthest = usable.max_by_key(|log| (reach(log), log.log_start_offset)).copied().unwrap_or_default();
        let holders = Vec::from_iter(logs.iter().filter(|(_, log)| reach(log) == reach(&furthest)).map(|(id, _)| *id));
        let replicas = self.replicas(stored, &holders);

        // Without a log the partition begins empty, if possible on brokers that are known to have none.
        let live = replicas.iter().copied().filter(|id| state.is_eligible(*id));
        let sure = Vec::from_iter(live.clone().filter(|id| self.answered.contains(id)));
        let mut candidates = if !holders.is_empty() {
            holders.clone()
        } else if sure.is_empty() {
            live.collect()
        } else {
            sure
        };
        if mutant!("undelete-elects-from-logs") {
            candidates.clone_from(&stored.isr);
        }
        candidates.retain(|id| replicas.contains(id));
        candidates.sort_unstable();
        candidates.first()?;

        let mut lost = Vec::from_iter(replicas.iter().copied().filter(|id| !candidates.contains(id)));
        lost.sort_unstable();
        let last_epoch = logs.values().map(|log| log.leader_epoch).fold(stored.leader_epoch.0, i32::max);
        let unled = Partition {
            isr: candidates.clone(),
            lost,
            leader: None,
            last_leader: None,
            leader_epoch: LeaderEpoch(last_epoch.saturating_add(1).max(first_epoch.0)),
            partition_epoch: PartitionEpoch(stored.partition_epoch.0.saturating_add(1)),
            ..Partition::new(replicas)
        };
        candidates.retain(|id| state.is_eligible(*id));
        let rules = Rules { min_isr: min_isr.of(unled.factor()), is_eligible: &|id| state.is_eligible(id) };
        let partition = unled.change(&candidates, rules).ok()?;

        let absent = counted().filter(|id| !self.answered.contains(id) && state.broker(**id).is_some());
        let report = UndeletedPartition {
            log_start_offset: furthest.log_start_offset,
            log_end_offset: furthest.log_end_offset,
            holders: holders.iter().map(|id| id.0).collect(),
            is_complete: complete.is_some(),
            known_end_offset: logs.values().map(|log| log.high_watermark).max().unwrap_or(0),
            absent_brokers: absent.map(|id| id.0).collect(),
        };
        Some((partition, report))
    }

    /// The stored target, with one of the `holders`, and with other brokers in place of those that were removed.
    fn replicas(&mut self, stored: &Partition, holders: &[NodeId]) -> Vec<NodeId> {
        let (state, mut replicas) = (self.state, stored.target());
        let factor = replicas.len();
        replicas.retain(|id| state.broker(*id).is_some());
        if let Some(holder) = holders.first().filter(|_| !holders.iter().any(|id| replicas.contains(id))) {
            replicas.insert(0, *holder);
            replicas.truncate(factor);
        }

        let rack = |id: NodeId| state.broker(id).and_then(|broker| broker.rack.as_ref());
        while replicas.len() < factor {
            let free = state.brokers().filter(|(id, broker)| !replicas.contains(id) && !marks::is_closed(broker));
            let Some(best) = free.map(|(id, _)| id).min_by_key(|id| {
                let rack_count = replicas.iter().filter(|other| rack(**other) == rack(*id)).count();
                (!state.takes_replicas(*id), rack_count, state.replica_count(*id) + self.added.get(id).unwrap_or(&0))
            }) else {
                break;
            };
            *self.added.entry(best).or_default() += 1;
            replicas.push(best);
        }
        replicas
    }
}
