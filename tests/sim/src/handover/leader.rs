//! Drives the product's handover as a partition's writer does.

use thalweg_broker::machine::replication::handover::{Admission, Cause, Handover};
use thalweg_broker::machine::replication::isr::IsrProposal;
use thalweg_model::{BrokerEpoch, ErrorCode};

use super::{Situation, Step};
use crate::hosting::Waiting;
use crate::log::Sequence;
use crate::plan::Acks;
use crate::world::World;

pub struct HeldBatch {
    pub waiting: Waiting,
    values: Vec<u64>,
    sequence: Option<Sequence>,
}

impl World {
    /// Returns the `acks` with which the batch is written now, or `None` if it is held or refused.
    pub fn pass_handover(
        &mut self,
        broker: usize,
        partition: usize,
        waiting: Waiting,
        values: &[u64],
        sequence: Option<Sequence>,
    ) -> Option<Acks> {
        let (now, may_lead) = (self.local(broker), self.may_lead(broker));
        let Some((hosted, _)) = self.hosted(broker, partition) else { return Some(waiting.acks) };
        match hosted.replica.admission(now) {
            Admission::Held if may_lead => {
                hosted.held.push(HeldBatch { waiting, values: values.to_vec(), sequence });
                self.handovers.reached.insert(Situation::HeldBatch);
                None
            }
            Admission::CommittedOnly if waiting.acks == Acks::Leader => {
                self.handovers.reached.insert(Situation::UnknownOutcome);
                Some(Acks::All)
            }
            Admission::Closed => {
                self.answer_produce(broker, waiting.client, waiting.request, Err(ErrorCode::NotLeaderOrFollower));
                None
            }
            Admission::Open | Admission::Held | Admission::CommittedOnly => Some(waiting.acks),
        }
    }

    pub fn release_held(&mut self, broker: usize, partition: usize) {
        let now = self.local(broker);
        let Some((hosted, _)) = self.hosted(broker, partition) else { return };
        if hosted.held.is_empty() || hosted.replica.admission(now) == Admission::Held {
            return;
        }

        for HeldBatch { waiting, values, sequence } in std::mem::take(&mut hosted.held) {
            let granted = self.granted_write(broker, partition);
            self.produced(broker, partition, Waiting { granted, ..waiting }, &values, sequence);
        }
    }

    pub fn handover_proposal(&mut self, broker: usize, partition: usize, epoch: BrokerEpoch) -> Option<IsrProposal> {
        let now = self.local(broker);
        let process = self.brokers[broker].process.as_mut()?;
        let is_forced = process.forces_handovers_at.is_some_and(|at| self.now >= at);
        let replica = &mut process.hosted[partition].as_mut()?.replica;

        self.handovers.reached.extend(replica.awaits_rejoin().then_some(Situation::AwaitedRejoin));

        let before = replica.handover();
        let proposal = replica.handover_proposal(now, epoch, &process.image.brokers, is_forced);
        let after = replica.handover();
        if after == before {
            return proposal;
        }

        let leadership = (partition, replica.known_epoch()?);
        self.trace(|_| format!("broker {}: partition {partition}: {after:?}", broker + 1));
        match after {
            Handover::Idle => {}
            Handover::Draining { attempt, .. } => {
                self.handovers.reached.extend((attempt > 0).then_some(Situation::SecondAttempt));
                self.reach_step(Step::Draining, broker, partition);
            }
            Handover::Electing { .. } => {
                let is_late =
                    matches!(before, Handover::Draining { cause: Cause::Stop, holds_until, .. } if now >= holds_until);
                if is_forced || is_late {
                    self.handovers.forced.insert(leadership);
                    self.handovers.reached.insert(Situation::ForcedStop);
                } else {
                    self.check_answered(broker, partition);
                }
                self.reach_step(Step::Proposed, broker, partition);
            }
        }
        proposal
    }
}
