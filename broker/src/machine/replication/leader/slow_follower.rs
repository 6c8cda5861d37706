//! Keeps a slow broker out of an ISR that can spare it, and brings it back (REPLICATION D5, D6).

use std::time::Duration;

use thalweg_model::{NodeId, Offset};

use super::{Judgement, Leader};
use crate::machine::replication::handover::Handover;

/// The broker that the coordinators have excluded for being slow, or have recalled since.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlowBroker {
    pub id: NodeId,
    pub is_excluded: bool,
}

impl Leader {
    pub(crate) fn set_slow_broker(&mut self, slow: Option<SlowBroker>) {
        self.slow = slow.filter(|slow| slow.id != self.node && self.replicas.contains(&slow.id));
    }

    /// The replicas whose copy times say something about their brokers. The others are catching up, or opening their logs.
    pub(crate) fn timed_replicas(&self) -> impl Iterator<Item = NodeId> {
        let slow = self.slow.map(|slow| slow.id).filter(|id| !self.adding.contains(id));
        let is_timed = move |id: NodeId| self.isr.agreed().contains(&id) || slow == Some(id);
        let followers =
            self.followers.iter().filter(move |(id, progress)| progress.fetched.is_some() && is_timed(**id));
        followers.map(|(id, _)| *id).chain([self.node])
    }

    /// The slow follower, if the ISR is to do without it.
    pub(super) fn spared_follower(&self, log_end_offset: Offset, by: Judgement<'_>) -> Option<NodeId> {
        // A move ends only when its new replicas are in sync, and enough members remain.
        let slow = self.slow.filter(|slow| slow.is_excluded && !self.adding.contains(&slow.id))?;
        let stays = |id: NodeId| {
            by.brokers.get(&id).is_some_and(|broker| !broker.fenced && !broker.shutting_down)
                && !self.removing.contains(&id)
                && (id == self.node || !self.lags(id, log_end_offset, by))
        };
        let rest_count = self.isr.agreed().iter().filter(|id| **id != slow.id && stays(**id)).count();
        (rest_count >= self.min_isr().max(MEMBERS_MIN)).then_some(slow.id)
    }

    /// The slow follower, if it is to rejoin and is close enough for the high watermark to wait for it. Under steady writes it
    /// would otherwise never reach the high watermark, as L6 requires.
    pub(super) fn rejoining_follower(&self, log_end_offset: Offset, by: Judgement<'_>) -> Option<NodeId> {
        let id = self.slow.map(|slow| slow.id).filter(|id| !self.isr.agreed().contains(id))?;
        let progress = self.followers.get(&id)?;
        let is_current = self.eligible(id, by)?.broker_epoch == progress.fetched?.broker_epoch;
        let is_close = by.now.since(progress.caught_up_at) <= REJOIN_LAG_MAX && !self.lags(id, log_end_offset, by);

        // A handover must answer every stored batch once the ISR has it (H2).
        let is_wanted = self.handover == Handover::Idle && self.spared_follower(log_end_offset, by).is_none();
        (is_current && is_close && is_wanted).then_some(id)
    }
}

/// Speed is never a reason to commit a record on one disk.
const MEMBERS_MIN: usize = 2;
/// Also bounds the wait of producers, if the follower stops.
const REJOIN_LAG_MAX: Duration = Duration::from_secs(5);
