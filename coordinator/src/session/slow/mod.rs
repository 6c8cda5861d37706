//! Marks the brokers that are much slower than their peers, and lifts the marks (REPLICATION D3, D7).
//!
//! ```text
//! no mark --slow, and it cannot be excluded--> Named
//! no mark, Named, Recalled --slow, and it can be excluded--> Excluded
//! Excluded --it is needed, it lags, the setting is off, or the wait is over--> Recalled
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
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{BrokerHeartbeatRequest, CopyTime, MarkSlow, SlowMark, SlowStage};

use self::evidence::Evidence;
use super::events::Effect;
use super::{Purpose, Session};
use crate::registry::state::State;
use crate::registry::{resources, slow};

#[derive(Default)]
pub(super) struct SlowWatch {
    evidence: Evidence,
    reporters: BTreeMap<NodeId, Reporter>,
    /// Brokers that are fenced or stopping, or have not rejoined all ISRs since, with the time when they could begin to.
    absent: BTreeMap<NodeId, MonoTime>,
    /// When each marked broker was last found slow, or this leadership began.
    slow_at: BTreeMap<NodeId, MonoTime>,
    /// When a broker last had a mark, or this leadership began.
    marked_at: MonoTime,
    /// Brokers that fell behind while they were excluded, and the end of the time in which they are not excluded again.
    lagged: BTreeMap<NodeId, MonoTime>,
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
    pub(super) fn restore(state: &State, now: MonoTime) -> SlowWatch {
        let slow_at: BTreeMap<NodeId, MonoTime> = slow::marks(state).map(|(id, _)| (id, now)).collect_tree();
        // Which brokers are catching up is unknown, until the first round finds the others in sync.
        let absent = state.brokers().map(|(id, _)| (id, now)).filter(|_| slow_at.is_empty()).collect_tree();
        let exclusion_count = slow::marks(state).map(|(_, mark)| mark.exclusion_count).max().unwrap_or(0);
        SlowWatch { absent, slow_at, marked_at: now, exclusion_count, ..SlowWatch::default() }
    }

    /// Keeps only what concerns registered brokers, which bounds its size.
    pub(super) fn heard(&mut self, now: MonoTime, state: &State, request: &BrokerHeartbeatRequest) {
        let id = NodeId(request.broker_id);
        if state.broker(id).is_none_or(|stored| stored.epoch != request.broker_epoch) {
            return;
        }

        let times = request.copy_times.iter().filter(|time| state.is_eligible(NodeId(time.broker_id)));
        self.evidence.reported(now, id, &Vec::from_iter(times.copied()));

        for lagging in request.lagging_brokers.iter().copied().map(NodeId).filter(|id| slow::is_excluded(state, *id)) {
            self.lagged.insert(lagging, now.plus(wait_after(self.exclusion_count) + REJOIN_TIME));
        }

        let unreached = request.unreached_brokers.iter().map(|peer| NodeId(peer.broker_id));
        let unreached = unreached.filter(|peer| state.is_eligible(*peer)).collect_tree();
        self.reporters.insert(id, Reporter { coordinator_id: request.coordinator_id, unreached });
    }

    /// A change of a broker's standing makes the next round due at once.
    pub(super) fn settled(&mut self, purpose: &Purpose) {
        self.is_proposing &= *purpose != Purpose::SlowMark;
        if matches!(
            purpose,
            Purpose::Register(_) | Purpose::Broker { .. } | Purpose::Fence(_) | Purpose::Reported { .. }
        ) {
            self.next_round = MonoTime::ZERO;
        }
    }

    /// Whether a round is due that reads all partitions of a broker.
    pub(super) fn walks_replicas(&self, now: MonoTime, state: &State) -> bool {
        let is_walked = |id: &NodeId| state.is_eligible(*id) && state.replica_count(*id) > QUICK_REPLICAS_MAX;
        now >= self.next_round && self.absent.keys().chain(self.slow_at.keys()).any(is_walked)
    }

    fn round(&mut self, now: MonoTime, state: &State) -> Option<MarkSlow> {
        if now < self.next_round || self.is_proposing {
            return None;
        }
        self.next_round = now.plus(ROUND_INTERVAL);
        self.drop_outdated(now, state);
        let reviews = Vec::from_iter(slow::marks(state).map(|(id, mark)| (id, mark, self.verdict(now, state, id))));
        let changed = reviews.into_iter().find_map(|(id, mark, verdict)| {
            Some((id, Some(self.reviewed(now, state, id, mark, verdict)).filter(|next| *next != Some(mark))?))
        });
        let (id, mark) = changed.or_else(|| self.first_mark(now, state).map(|(id, mark)| (id, Some(mark))))?;
        let broker_epoch = state.broker(id)?.epoch;
        self.is_proposing = true;
        Some(MarkSlow { broker_id: id.0, broker_epoch, mark })
    }

    fn drop_outdated(&mut self, now: MonoTime, state: &State) {
        self.absent.retain(|id, _| state.is_eligible(*id) && !is_in_sync(state, *id));
        self.absent.extend(state.brokers().map(|(id, _)| (id, now)).filter(|(id, _)| !state.is_eligible(*id)));
        self.reporters.retain(|id, _| state.is_eligible(*id));
        self.lagged.retain(|_, until| now < *until);
        self.slow_at.retain(|id, _| mark_of(state, *id).is_some());

        self.evidence.expire(now);
        for (id, _) in self.absent.iter().filter(|(_, since)| now.since(**since) < CATCH_UP_TIME) {
            self.evidence.forget(*id);
        }
        if !self.slow_at.is_empty() {
            self.marked_at = now;
        } else if now.since(self.marked_at) >= EXCLUSIONS_REMEMBERED {
            self.exclusion_count = 0;
        }
    }

    /// The broker's worst time, if it is slow. That restarts its wait.
    fn verdict(&mut self, now: MonoTime, state: &State, id: NodeId) -> Option<CopyTime> {
        let has_marked_peers = slow::marks(state).any(|(other, _)| other != id);
        let time = self.evidence.verdict(id, mark_of(state, id).map(|mark| mark.median_ms), has_marked_peers)?;
        self.slow_at.insert(id, now);
        Some(time)
    }

    /// The mark for the slowest broker that has none.
    fn first_mark(&mut self, now: MonoTime, state: &State) -> Option<(NodeId, SlowMark)> {
        let is_free =
            |id: &NodeId| mark_of(state, *id).is_none() && slow::rival(state, *id, SlowStage::Named).is_none();
        let unmarked = Vec::from_iter(self.evidence.brokers().filter(is_free));
        let time =
            unmarked.into_iter().filter_map(|id| self.verdict(now, state, id)).max_by_key(|time| time.median_ms)?;
        let id = NodeId(time.broker_id);
        if is_copying_a_move(state, id) {
            self.evidence.forget(id);
            return None;
        }

        let stage = if self.can_exclude(state, time) { SlowStage::Excluded } else { SlowStage::Named };
        Some((id, self.new_mark(time, stage)))
    }

    /// The mark as it should be now.
    fn reviewed(
        &mut self,
        now: MonoTime,
        state: &State,
        id: NodeId,
        mark: SlowMark,
        verdict: Option<CopyTime>,
    ) -> Option<SlowMark> {
        if !state.is_eligible(id) {
            return None;
        }

        let normal_for = now.since(*self.slow_at.entry(id).or_insert(now));
        let wait = wait_after(mark.exclusion_count);
        match (mark.stage(), verdict) {
            (SlowStage::Excluded, _) if normal_for < wait && self.can_spare(state, id) => Some(mark),
            (SlowStage::Excluded, _) => Some(SlowMark { stage: SlowStage::Recalled.into(), ..mark }),
            (SlowStage::Named | SlowStage::Recalled, Some(time))
                if self.can_exclude(state, time) && !is_copying_a_move(state, id) =>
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

    /// Whether an exclusion may begin. A broker that is behind already would be recalled at once.
    fn can_exclude(&self, state: &State, time: CopyTime) -> bool {
        let id = NodeId(time.broker_id);
        time.median_ms < EXCLUDED_TIME_MS_MAX
            && slow::rival(state, id, SlowStage::Excluded).is_none()
            && self.can_spare(state, id)
            && is_in_sync(state, id)
    }

    /// Whether the setting allows it, the broker has not lagged, and no broker that shares a partition with it has a fault.
    fn can_spare(&self, state: &State, id: NodeId) -> bool {
        let others = self.reporters.iter().filter(|(other, _)| **other != id);
        let unreached = others.flat_map(|(_, reporter)| &reporter.unreached);
        let short = state.brokers().map(|(other, _)| other).filter(|other| resources::has_shortage(state, *other));
        let mut faulty: BTreeSet<NodeId> = self.absent.keys().chain(unreached).copied().chain(short).collect_tree();
        faulty.extend(
            slow::marks(state).map(|(other, _)| other).filter(|other| *other != id && !is_in_sync(state, *other)),
        );
        faulty.remove(&id);

        let is_needed =
            || state.partitions_on(id).flat_map(|(_, _, one)| &one.replicas).any(|one| faulty.contains(one));
        slow::is_exclusion_enabled(state) && !self.lagged.contains_key(&id) && (faulty.is_empty() || !is_needed())
    }
}

fn mark_of(state: &State, id: NodeId) -> Option<SlowMark> {
    state.broker(id)?.slow_mark
}

/// How long an excluded broker must not be slow before it is recalled.
fn wait_after(exclusion_count: u32) -> Duration {
    FIRST_WAIT * (1 << exclusion_count.saturating_sub(1).min(WAIT_DOUBLINGS_MAX))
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
/// An excluded follower may lag by twice its median, and must be able to rejoin within the 15 s of a stop (H5).
const EXCLUDED_TIME_MS_MAX: u32 = 5_000;
const REJOIN_TIME: Duration = Duration::from_secs(60);
/// How long catching up excuses a broker. A slow one may never rejoin its busy partitions, while it delays the quiet ones.
const CATCH_UP_TIME: Duration = Duration::from_secs(60);
const EXCLUSIONS_REMEMBERED: Duration = Duration::from_secs(3_600);
const QUICK_REPLICAS_MAX: usize = 1_000;
