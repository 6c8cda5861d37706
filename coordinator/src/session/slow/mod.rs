//! Marks a broker that is much slower than its peers, and lifts the mark (REPLICATION D3, D7).
//!
//! ```text
//! no mark --slow, and it cannot be excluded--> Named
//! no mark, Named, Recalled --slow, and it can be excluded--> Excluded
//! Excluded --it is needed, the setting is off, or the wait is over--> Recalled
//! Named --the wait is over--> no mark
//! Recalled --the wait is over, and it has rejoined or has had the time to--> no mark
//! any --it stops or is fenced--> no mark
//! ```
//! The wait begins anew whenever the broker is found slow. Heartbeats drive the rounds, so there is no timer.

mod evidence;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use thalweg_model::collect::CollectTree;
use thalweg_model::{MonoTime, NodeId};
use thalweg_proto::metadata::command::Kind;
use thalweg_proto::v1::{BrokerHeartbeatRequest, CopyTime, MarkSlow, SlowMark, SlowStage};

use self::evidence::Evidence;
use super::events::Effect;
use super::{Purpose, Session};
use crate::registry::state::State;
use crate::registry::{features, resources, slow};

#[derive(Default)]
pub(super) struct SlowWatch {
    evidence: Evidence,
    reporters: BTreeMap<NodeId, Reporter>,
    /// Brokers that are fenced or stopping, or have not rejoined all ISRs since, with the time when they could begin to.
    absent: BTreeMap<NodeId, MonoTime>,
    /// When a broker was last found slow, or this leadership began.
    slow_at: MonoTime,
    /// Of all brokers together, so that a load that follows the leaders does not chase them around the cluster.
    exclusion_count: u32,
    next_round: MonoTime,
    is_proposing: bool,
}

/// From a broker's last heartbeat.
struct Reporter {
    coordinator_id: Option<u64>,
    unreached: BTreeSet<NodeId>,
}

impl Session {
    pub(super) fn tick_slow(&mut self, now: MonoTime, state: &State, out: &mut Vec<Effect>) {
        if let Some(command) = self.slow.round(now, state) {
            self.propose(Purpose::SlowMark, Kind::MarkSlow(command), out);
        }
    }
}

impl SlowWatch {
    pub fn restore(state: &State, now: MonoTime) -> SlowWatch {
        let marked = slow::marked(state);
        // Which brokers are catching up is unknown, until the first round finds the others in sync.
        let absent = state.brokers().map(|(id, _)| (id, now)).filter(|_| marked.is_none()).collect_tree();
        let exclusion_count = marked.map_or(0, |(_, mark)| mark.exclusion_count);
        SlowWatch { absent, slow_at: now, exclusion_count, ..SlowWatch::default() }
    }

    /// Keeps only what concerns registered brokers, which bounds its size.
    pub fn heard(&mut self, now: MonoTime, state: &State, request: &BrokerHeartbeatRequest) {
        let id = NodeId(request.broker_id);
        if state.broker(id).is_none_or(|stored| stored.epoch != request.broker_epoch) {
            return;
        }

        let times = request.copy_times.iter().filter(|time| state.is_eligible(NodeId(time.broker_id)));
        self.evidence.reported(now, id, &Vec::from_iter(times.copied()));

        let unreached = request.unreached_brokers.iter().map(|peer| NodeId(peer.broker_id));
        let unreached = unreached.filter(|peer| state.is_eligible(*peer)).collect_tree();
        self.reporters.insert(id, Reporter { coordinator_id: request.coordinator_id, unreached });
    }

    /// A change of a broker's standing makes the next round due at once.
    pub fn settled(&mut self, purpose: &Purpose) {
        self.is_proposing &= *purpose != Purpose::SlowMark;
        if matches!(
            purpose,
            Purpose::Register(_) | Purpose::Broker { .. } | Purpose::Fence(_) | Purpose::Reported { .. }
        ) {
            self.next_round = MonoTime::ZERO;
        }
    }

    /// Whether a round is due that reads all partitions of a broker.
    pub fn walks_replicas(&self, now: MonoTime, state: &State) -> bool {
        let is_walked = |id: &NodeId| state.is_eligible(*id) && state.replica_count(*id) > QUICK_REPLICAS_MAX;
        now >= self.next_round
            && self.absent.keys().chain(slow::marked(state).as_ref().map(|(id, _)| id)).any(is_walked)
    }

    fn round(&mut self, now: MonoTime, state: &State) -> Option<MarkSlow> {
        if now < self.next_round || self.is_proposing {
            return None;
        }
        self.next_round = now.plus(ROUND_INTERVAL);
        self.drop_outdated(now, state);
        if state.feature_level(features::VERSION) < slow::LEVEL {
            return None;
        }

        let (id, mark) = match slow::marked(state) {
            Some((id, mark)) => (id, Some(self.reviewed(now, state, id, mark)).filter(|next| *next != Some(mark))?),
            None => self.first_mark(now, state).map(|(id, mark)| (id, Some(mark)))?,
        };
        let broker_epoch = state.broker(id)?.epoch;
        self.is_proposing = true;
        Some(MarkSlow { broker_id: id.0, broker_epoch, mark })
    }

    fn drop_outdated(&mut self, now: MonoTime, state: &State) {
        self.absent.retain(|id, _| state.is_eligible(*id) && !is_in_sync(state, *id));
        self.absent.extend(state.brokers().map(|(id, _)| (id, now)).filter(|(id, _)| !state.is_eligible(*id)));
        self.reporters.retain(|id, _| state.is_eligible(*id));

        self.evidence.expire(now);
        for (id, _) in self.absent.iter().filter(|(_, since)| now.since(**since) < CATCH_UP_TIME) {
            self.evidence.forget(*id);
        }
        if now.since(self.slow_at) >= EXCLUSIONS_REMEMBERED {
            self.exclusion_count = 0;
        }
    }

    fn first_mark(&mut self, now: MonoTime, state: &State) -> Option<(NodeId, SlowMark)> {
        let time = self.evidence.slowest()?;
        let id = NodeId(time.broker_id);
        if is_copying_a_move(state, id) {
            self.evidence.forget(id);
            return None;
        }

        self.slow_at = now;
        let stage = if self.can_exclude(state, id) { SlowStage::Excluded } else { SlowStage::Named };
        Some((id, self.new_mark(time, stage)))
    }

    /// The mark as it should be now.
    fn reviewed(&mut self, now: MonoTime, state: &State, id: NodeId, mark: SlowMark) -> Option<SlowMark> {
        if !state.is_eligible(id) {
            return None;
        }
        let verdict = self.evidence.verdict(id, Some(mark.median_ms));
        if verdict.is_some() {
            self.slow_at = now;
        }

        let normal_for = now.since(self.slow_at);
        let wait = FIRST_WAIT * (1 << mark.exclusion_count.saturating_sub(1).min(WAIT_DOUBLINGS_MAX));
        match (mark.stage(), verdict) {
            (SlowStage::Excluded, _) if normal_for < wait && self.can_exclude(state, id) => Some(mark),
            (SlowStage::Excluded, _) => Some(SlowMark { stage: SlowStage::Recalled.into(), ..mark }),
            (SlowStage::Named | SlowStage::Recalled, Some(time))
                if self.can_exclude(state, id) && !is_copying_a_move(state, id) =>
            {
                Some(self.new_mark(time, SlowStage::Excluded))
            }
            (SlowStage::Named, _) => (normal_for < FIRST_WAIT).then_some(mark),
            (SlowStage::Recalled, _) => {
                let has_rejoined = normal_for >= FIRST_WAIT && is_in_sync(state, id);
                (!has_rejoined && normal_for < wait + REJOIN_TIME).then_some(mark)
            }
        }
    }

    fn new_mark(&mut self, time: CopyTime, stage: SlowStage) -> SlowMark {
        self.exclusion_count = self.exclusion_count.saturating_add(u32::from(stage == SlowStage::Excluded));
        SlowMark {
            stage: stage.into(),
            median_ms: time.median_ms,
            peers_median_ms: time.peers_median_ms,
            exclusion_count: self.exclusion_count,
            coordinator_id: self.reporters.get(&NodeId(time.broker_id)).and_then(|reporter| reporter.coordinator_id),
        }
    }

    /// Whether the setting allows it, and no broker that shares a partition with this one has a fault.
    fn can_exclude(&self, state: &State, id: NodeId) -> bool {
        let others = self.reporters.iter().filter(|(other, _)| **other != id);
        let unreached = others.flat_map(|(_, reporter)| &reporter.unreached);
        let short = state.brokers().map(|(other, _)| other).filter(|other| resources::has_shortage(state, *other));
        let mut faulty: BTreeSet<NodeId> = self.absent.keys().chain(unreached).copied().chain(short).collect_tree();
        faulty.remove(&id);

        let is_needed =
            || state.partitions_on(id).flat_map(|(_, _, one)| &one.replicas).any(|one| faulty.contains(one));
        slow::is_exclusion_enabled(state) && (faulty.is_empty() || !is_needed())
    }
}

fn is_in_sync(state: &State, id: NodeId) -> bool {
    state.partitions_on(id).all(|(_, _, one)| one.isr.contains(&id) || one.adding.contains(&id) || one.leader.is_none())
}

/// As the source or as a destination.
fn is_copying_a_move(state: &State, id: NodeId) -> bool {
    state.partitions_on(id).any(|(_, _, one)| one.adding.iter().any(|to| *to == id || one.leader == Some(id)))
}

const ROUND_INTERVAL: Duration = Duration::from_millis(500);
const FIRST_WAIT: Duration = Duration::from_secs(20);
const WAIT_DOUBLINGS_MAX: u32 = 5;
const REJOIN_TIME: Duration = Duration::from_secs(60);
/// How long catching up excuses a broker. A slow one may never rejoin its busy partitions, while it delays the quiet ones.
const CATCH_UP_TIME: Duration = Duration::from_secs(60);
const EXCLUSIONS_REMEMBERED: Duration = Duration::from_secs(3_600);
const QUICK_REPLICAS_MAX: usize = 1_000;
