//! Aims a fault at a step of a handover.

use thalweg_broker::machine::replication::handover::ELECTION_HOLD;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{MarkSlow, SlowMark, SlowStage};

use super::{Situation, Step, Strike};
use crate::message::Event;
use crate::plan::MS;
use crate::world::{Phase, World};

impl World {
    /// The fault is an event of its own, because the caller is in the middle of a node's work.
    pub(super) fn reach_step(&mut self, step: Step, leader: usize, partition: usize) {
        let per_mille = self.handovers.fault_per_mille;
        if per_mille > 0 && self.rng.chance(per_mille) {
            self.after(0, Event::HandoverFault { step, leader, partition });
        }
    }

    /// Sets the mark directly, because no simulated fault lasts long enough to be judged. The coordinators' session lifts it.
    pub fn exclude(&mut self, broker: usize) -> bool {
        let Some(stored) = self.coordinator.machine.state().broker(self.brokers[broker].id) else { return false };
        let mark = Some(SlowMark { stage: SlowStage::Excluded.into(), ..SlowMark::default() });
        let command = MarkSlow { broker_id: stored.id, broker_epoch: stored.epoch, mark };
        self.trace(|_| format!("FAULT broker {} is excluded as slow", broker + 1));
        self.ask_coordinator(Kind::MarkSlow(command))
    }

    pub fn handover_fault(&mut self, step: Step, leader: usize, partition: usize) {
        let Some(registered) = self.partition(partition).filter(|_| matches!(self.phase, Phase::Faults { .. })) else {
            return;
        };
        let members = registered.isr.iter().map(|id| (id.0 - 1) as usize);
        let followers: Vec<usize> = members.filter(|broker| *broker != leader).collect();

        let strike = Strike::ALL[self.rng.index(Strike::ALL.len())];
        let has_struck = match strike {
            Strike::Leader(fault) => self.strike(fault, leader),
            Strike::Follower(fault) => self.rng.pick(&followers).is_some_and(|broker| self.strike(fault, *broker)),
            Strike::LostProposals => {
                let duration = ELECTION_HOLD.as_nanos() as u64 + self.rng.between(0, 2_000) * MS;
                self.trace(|_| format!("FAULT proposals are lost for {} ms", duration / MS));
                self.handovers.proposals_lost_until = self.now + duration;
                true
            }
        };
        if has_struck {
            self.handovers.reached.insert(Situation::Fault(step, strike));
        }
    }
}
