//! Drives a leader's [`Handover`] with the progress of its followers.

use thalweg_model::{MonoTime, NodeId, Offset, mutant};

use super::{Judgement, Leader};
use crate::machine::replication::handover::{Admission, Cause, Handover};
use crate::machine::replication::isr::{IsrMember, IsrProposal};
use crate::machine::replication::worker_wait::WorkerWait;

/// The leader's own offsets, all exclusive.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OwnOffsets {
    pub log_end_offset: Offset,
    pub counted: Offset,
    pub high_watermark: Offset,
}

impl Leader {
    pub fn handover(&self) -> Handover {
        self.handover
    }

    pub(crate) fn admission(&self, now: MonoTime) -> Admission {
        if self.is_closed { Admission::Closed } else { self.handover.admission(now) }
    }

    pub(crate) fn is_losing_min_isr(&self) -> bool {
        self.is_losing_min_isr && !mutant!("stop-refuses-below-min-isr")
    }

    /// See [`crate::machine::replication::replica::Replica::handover_proposal`].
    pub(crate) fn handover_proposal(
        &mut self,
        is_move_planned: bool,
        is_stopping: bool,
        worker_wait: &mut WorkerWait,
        own: OwnOffsets,
        is_forced: bool,
        by: Judgement<'_>,
    ) -> Option<IsrProposal> {
        let shuts_down = |id: &NodeId| by.brokers.get(id).is_some_and(|broker| broker.shutting_down);
        let staying_count = || 1 + self.replicas.iter().filter_map(|id| self.eligible(*id, by)).count();
        self.is_losing_min_isr = self.isr.agreed().iter().any(shuts_down) && staying_count() < self.min_isr();

        // The coordinators elect a successor only once they know of the stop.
        let is_announced = shuts_down(&self.node);
        self.is_closed = (is_stopping || is_announced) && !self.expects_successor(by) && !mutant!("stop-closes");

        let cause = if is_announced { Some(Cause::Stop) } else { is_move_planned.then_some(Cause::Move) };
        let successors = if cause.is_some() { self.successors(own, by) } else { Vec::new() };
        let cause = cause.filter(|_| !successors.is_empty());

        let awaits_workers = worker_wait.update(by.now, self.cause_of_pause(by.now, cause, own));
        if !awaits_workers || cause.is_none() {
            self.handover.update(by.now, cause);
        }
        if self.handover == Handover::Idle {
            return None;
        }

        // The wait for a rejoining follower ends with the next input. Until then it keeps batches unanswered.
        let is_drained = self.backlog(own) == 0 && self.awaited_followers().next().is_none();
        if !awaits_workers && self.handover.is_ready(by.now, is_forced || is_drained) {
            let smaller_isr = self.without_laggards(&successors, own, by);
            let is_election = smaller_isr.is_none();
            let proposal = IsrProposal {
                broker_epoch: by.broker_epoch,
                leader_epoch: self.epoch,
                partition_epoch: self.isr.partition_epoch(),
                isr: smaller_isr.unwrap_or(successors),
                recovered: false,
            };
            if self.isr.propose(proposal) && is_election {
                self.handover.proposed(by.now);
            }
        }
        self.isr.take_due()
    }

    /// `cause`, unless ordered queues may deliver. They do between the attempts of a move that its followers keep waiting.
    fn cause_of_pause(&self, now: MonoTime, cause: Option<Cause>, own: OwnOffsets) -> Option<Cause> {
        match self.handover {
            Handover::Electing { .. } => Some(Cause::Move),
            Handover::Draining { .. } if self.handover.is_in_longest_rest(now) && self.backlog(own) > 0 => None,
            Handover::Idle | Handover::Draining { .. } => cause,
        }
    }

    /// A smaller ISR with which the whole log commits at once, if there is one. A stop that cannot wait proposes it before the
    /// election, so that one stalled follower leaves no batch unanswered.
    fn without_laggards(&self, successors: &[IsrMember], own: OwnOffsets, by: Judgement<'_>) -> Option<Vec<IsrMember>> {
        let mut isr = successors.to_vec();
        isr.push(IsrMember { id: self.node, broker_epoch: by.broker_epoch });
        isr.sort_by_key(|member| member.id);

        let commits = isr.len() >= self.min_isr() && isr.iter().all(|member| self.missing_count(member.id, own) == 0);
        (commits && self.backlog(own) > 0 && !mutant!("stop-drops-laggards")).then_some(isr)
    }

    /// The sum of the records that each member of the maximal ISR has yet to count. At 0, every stored batch is answered.
    ///
    /// The high watermark would not do, because it stands still below min ISR.
    pub(crate) fn backlog(&self, own: OwnOffsets) -> i64 {
        let members = self.isr.maximal().filter(|id| *id != self.node || !mutant!("handover-own-sync"));
        members.map(|id| self.missing_count(id, own)).sum()
    }

    /// What a stop waits for. A leader without a successor also waits for the ELR, because one of its members leads next.
    pub(crate) fn stop_backlog(&self, now: MonoTime, own: OwnOffsets) -> i64 {
        match self.admission(now) {
            Admission::Open | Admission::CommittedOnly => 0,
            Admission::Held => self.backlog(own),
            Admission::Closed => {
                self.backlog(own) + self.elr.iter().map(|id| self.missing_count(*id, own)).sum::<i64>()
            }
        }
    }

    /// The number of records that an ISR or ELR member has yet to count.
    pub(crate) fn missing_count(&self, id: NodeId, own: OwnOffsets) -> i64 {
        let fetched = self.followers.get(&id).and_then(|progress| progress.fetched);
        let counted =
            if id == self.node { own.counted } else { fetched.map_or(Offset::ZERO, |fetched| fetched.counted) };
        own.log_end_offset.since(counted.max(own.high_watermark)).max(0)
    }

    /// The eligible ISR members with the most records.
    fn successors(&self, own: OwnOffsets, by: Judgement<'_>) -> Vec<IsrMember> {
        let mut members: Vec<IsrMember> = self.isr.agreed().iter().filter_map(|id| self.eligible(*id, by)).collect();
        let least = members.iter().map(|member| self.missing_count(member.id, own)).min();
        members.retain(|member| Some(self.missing_count(member.id, own)) == least || mutant!("handover-longest-log"));
        members
    }

    /// Whether a follower is eligible. Those outside the ISR count only while no other replica can be elected.
    fn expects_successor(&self, by: Judgement<'_>) -> bool {
        let counts = |id: &&NodeId| self.isr.agreed().len() + self.elr.len() == 1 || self.isr.agreed().contains(id);
        self.replicas.iter().filter(counts).any(|id| self.eligible(*id, by).is_some())
    }

    pub(super) fn eligible(&self, id: NodeId, by: Judgement<'_>) -> Option<IsrMember> {
        let broker = by.brokers.get(&id).filter(|broker| broker.is_eligible())?;
        (id != self.node).then_some(IsrMember { id, broker_epoch: broker.epoch })
    }
}
