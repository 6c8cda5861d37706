//! Drives a leader's [`Handover`] with the progress of its followers.

use thalweg_model::{MonoTime, NodeId, Offset, mutant};

use super::{Judgement, Leader};
use crate::machine::replication::handover::{Admission, Cause, Handover, Request};
use crate::machine::replication::isr::{IsrMember, IsrProposal};

/// The leader's own offsets, all exclusive.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OwnOffsets {
    pub log_end_offset: Offset,
    pub counted: Offset,
    pub high_watermark: Offset,
}

impl Leader {
    #[doc(hidden)]
    pub fn handover(&self) -> Handover {
        self.handover
    }

    pub(crate) fn admission(&self, now: MonoTime) -> Admission {
        match self.handover.admission(now) {
            // If the followers stop too, there is no successor, and any of them may lead after the restart.
            Admission::Open if self.is_stopping && self.has_min_isr() && !mutant!("stop-acks-all") => {
                Admission::CommittedOnly
            }
            admission => admission,
        }
    }

    /// See [`crate::machine::replication::replica::Replica::handover_proposal`].
    pub(crate) fn handover_proposal(
        &mut self,
        request: Request,
        own: OwnOffsets,
        is_forced: bool,
        by: Judgement<'_>,
    ) -> Option<IsrProposal> {
        let is_stopping = by.brokers.get(&self.node).is_some_and(|broker| broker.shutting_down);
        self.is_stopping = is_stopping && (request != Request::Unsupported || mutant!("handover-level"));
        let cause = if self.is_stopping { Some(Cause::Stop) } else { (request == Request::Now).then_some(Cause::Move) };
        let successors = if cause.is_some() { self.successors(own, by) } else { Vec::new() };
        self.handover.update(by.now, cause.filter(|_| !successors.is_empty()));
        if self.handover == Handover::Idle {
            return None;
        }

        if self.handover.is_ready(by.now, is_forced || self.backlog(own) == 0) {
            let proposal = IsrProposal {
                broker_epoch: by.broker_epoch,
                leader_epoch: self.epoch,
                partition_epoch: self.isr.partition_epoch(),
                isr: successors,
                recovered: false,
            };
            if self.isr.propose(proposal) {
                self.handover.proposed(by.now);
            }
        }
        self.isr.take_due()
    }

    /// The sum of the records that each member of the maximal ISR has yet to count. At 0, every stored batch is answered.
    ///
    /// The high watermark would not do, because it stands still below min ISR.
    pub(crate) fn backlog(&self, own: OwnOffsets) -> i64 {
        let members = self.isr.maximal().filter(|id| *id != self.node || !mutant!("handover-own-sync"));
        members.map(|id| self.missing_count(id, own)).sum()
    }

    /// The number of records that an ISR member has yet to count.
    pub(crate) fn missing_count(&self, id: NodeId, own: OwnOffsets) -> i64 {
        let fetched = self.followers.get(&id).and_then(|progress| progress.fetched);
        let counted =
            if id == self.node { own.counted } else { fetched.map_or(Offset::ZERO, |fetched| fetched.counted) };
        own.log_end_offset.since(counted.max(own.high_watermark)).max(0)
    }

    /// The eligible ISR members with the most records.
    fn successors(&self, own: OwnOffsets, by: Judgement<'_>) -> Vec<IsrMember> {
        let eligible = |id: &NodeId| {
            let broker = by.brokers.get(id).filter(|broker| !broker.fenced && !broker.shutting_down)?;
            (*id != self.node).then_some(IsrMember { id: *id, broker_epoch: broker.epoch })
        };
        let mut members: Vec<IsrMember> = self.isr.agreed().iter().filter_map(eligible).collect();

        let least = members.iter().map(|member| self.missing_count(member.id, own)).min();
        members.retain(|member| Some(self.missing_count(member.id, own)) == least || mutant!("handover-longest-log"));
        members
    }
}
