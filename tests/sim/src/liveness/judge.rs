//! Writes to every partition while faults last, and decides from the faults which of them must serve.

use std::collections::BTreeMap;

use thalweg_coordinator::registry::election::Partition;
use thalweg_model::{NodeId, PartitionEpoch};

use crate::checker::Violation;
use crate::message::{Body, Event, Node};
use crate::plan::{Acks, MS};
use crate::world::{Phase, World};

/// The phase passes once nothing has been wrong for longer than any timer, and fails if something is wrong after the bound.
/// An idle phase is followed by one with writes.
#[derive(Default)]
pub(super) struct Judge {
    began_at: u64,
    wrong_at: u64,
    /// One fault has hit a well cluster, so bad placement is no excuse.
    must_serve_all: bool,
    /// By partition.
    acked_at: BTreeMap<usize, u64>,
    epochs: BTreeMap<usize, PartitionEpoch>,
}

impl Judge {
    pub(super) fn new(now: u64, must_serve_all: bool) -> Judge {
        Judge { began_at: now, wrong_at: now, must_serve_all, ..Judge::default() }
    }
}

impl World {
    pub fn judge(&mut self) {
        let (Phase::Liveness { is_idle }, Some(liveness)) = (self.phase, &self.liveness) else { return };
        let wrong = self.parts.live().find_map(|partition| self.find_wrong(&liveness.judge, partition, is_idle));
        let epochs = self.parts.live().filter_map(|one| Some((one, self.partition(one)?.partition_epoch))).collect();
        let (bound, rest) = (self.liveness_bound(), self.rest_time());
        let Some(judge) = self.liveness.as_mut().map(|liveness| &mut liveness.judge) else { return };
        judge.epochs = epochs;
        if let Some(wrong) = wrong {
            judge.wrong_at = self.now;
            if self.now > judge.began_at + bound {
                return self.checker.fail(wrong.invariant, format!("after {} ms, {}", bound / MS, wrong.message));
            }
        } else if self.now > judge.wrong_at + rest {
            if !is_idle {
                return self.end_liveness();
            }
            (judge.began_at, judge.wrong_at) = (self.now, self.now);
            self.phase = Phase::Liveness { is_idle: false };
            self.trace(|_| "writes begin".to_owned());
        }
        if !is_idle {
            self.parts.live().for_each(|partition| self.write_as_judge(partition));
        }
        self.after(INTERVAL, Event::Judge);
    }

    pub fn judge_received(&mut self, body: &Body) {
        if let (Some(liveness), Body::ProduceAnswer { request, result: Ok(_) }) = (&mut self.liveness, body) {
            liveness.judge.acked_at.insert(*request as usize, self.now);
        }
    }

    pub fn write_as_judge(&mut self, partition: usize) {
        let Some(leader) = self.partition(partition).and_then(|registered| registered.leader) else { return };
        let (request, values) = (partition as u64, vec![u64::MAX - self.now]);
        self.send(
            Node::JUDGE,
            node(leader),
            Body::Produce { request, partition, acks: Acks::All, values, sequence: None },
        );
    }

    fn find_wrong(&self, judge: &Judge, partition: usize, is_idle: bool) -> Option<Violation> {
        let registered = self.partition(partition)?;
        let is_acked = judge.acked_at.get(&partition).is_some_and(|at| self.now < at + ACK_GAP_MAX);
        let leader = registered.leader.filter(|leader| self.is_healthy(*leader));
        let (invariant, what) = if judge.epochs.get(&partition) != Some(&registered.partition_epoch) {
            (39, "still changes")
        } else if leader.is_some_and(|leader| registered.isr.iter().any(|id| !self.can_fetch(*id, leader))) {
            (39, "has an ISR member that cannot fetch")
        } else if !is_idle && !is_acked && (judge.must_serve_all || self.has_healthy_core(registered)) {
            (38, "takes no writes")
        } else {
            return None;
        };
        Some(Violation { invariant, message: format!("partition {partition} {what}: {registered:?}") })
    }

    /// Whether min ISR healthy replicas can fetch from one of them that may be elected.
    fn has_healthy_core(&self, partition: &Partition) -> bool {
        let min_isr = self.checker.min_isr().of(partition.factor());
        let healthy = || partition.replicas.iter().copied().filter(|id| self.is_healthy(*id));
        let mut complete = healthy().filter(|id| partition.isr.contains(id) || partition.elr.contains(id));
        complete.any(|leader| healthy().filter(|id| self.can_fetch(*id, leader)).count() >= min_isr)
    }

    fn is_healthy(&self, id: NodeId) -> bool {
        let has_coordinator = self.coordinator.has_quorum && self.links.connects(node(id), Node::COORDINATOR);
        has_coordinator && self.brokers[node(id).0 - 1].can_start()
    }

    fn can_fetch(&self, follower: NodeId, leader: NodeId) -> bool {
        let is_lost = self.brokers[node(follower).0 - 1].is_lost;
        follower == leader || (!is_lost && self.links.connects(node(follower), node(leader)))
    }

    /// Each lasting fault may take a round of its own, and so may the return of the preferred leader.
    fn liveness_bound(&self) -> u64 {
        let round_count = self.liveness.as_ref().map_or(0, |liveness| liveness.faults.len() as u64) + 1;
        round_count * self.rest_time() + if self.plan.faults.is_empty() { 0 } else { AFTERMATH }
    }

    /// The time in which a fault is noticed and an election follows.
    fn rest_time(&self) -> u64 {
        let plan = &self.plan;
        let election = u64::from(plan.preferred_leader_interval_ms) * MS;
        self.silence_max() + plan.lag_max / 2 + plan.fetch_timeout + plan.heartbeat + election
    }
}

fn node(id: NodeId) -> Node {
    Node(id.0 as usize)
}

const INTERVAL: u64 = 150 * MS;
const ACK_GAP_MAX: u64 = 600 * MS;
/// A broker that was asked to stop just before the phase is back after this time.
const AFTERMATH: u64 = 6_000 * MS;
