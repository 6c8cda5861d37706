//! A network and coordinators that do the worst at the worst moment. Fencing early is always safe (REPLICATION B5), and a copy of any
//! call may come at any time; chance alone seldom hits the few milliseconds in which that matters.

use std::collections::BTreeMap;

use thalweg_broker::machine::replication::isr::IsrProposal;
use thalweg_proto::v1::FenceBroker;
use thalweg_proto::v1::command::Kind;

use crate::message::{Body, Event, Message, Node};
use crate::nemesis::Fault;
use crate::plan::MS;
use crate::world::{Phase, World};

/// Copies that are held back.
#[derive(Debug, Default)]
pub struct HeldBack {
    /// The last proposal of each partition.
    proposals: BTreeMap<usize, Message>,
    /// The last fetch of each replica, and what its broker's earlier process runs had fetched last.
    fetches: BTreeMap<(Node, usize), Message>,
    of_earlier_runs: BTreeMap<(Node, usize), Message>,
}

impl World {
    fn is_untimely(&self) -> bool {
        matches!(self.phase, Phase::Faults { .. }) && self.plan.faults.contains(&Fault::Untimely)
    }

    /// Fences a broker that may be well. It is unfenced again by its next heartbeats.
    pub fn fence_early(&mut self, broker: usize) -> bool {
        let Some(epoch) = self.brokers[broker].process.as_ref().and_then(|process| process.lease.epoch()) else {
            return false;
        };
        let fence = FenceBroker { broker_id: self.brokers[broker].id.0, broker_epoch: epoch.0 };
        let is_asked = self.ask_coordinator(Kind::FenceBroker(fence));
        if is_asked {
            self.trace(|_| format!("FAULT broker {} is fenced early", broker + 1));
        }
        is_asked
    }

    /// A proposal adds a broker to an ISR. That broker may be fenced before the proposal arrives.
    pub fn proposed(&mut self, partition: usize, proposal: &IsrProposal) {
        if !self.is_untimely() || !self.rng.chance(150) {
            return;
        }
        let Some(registered) = self.partition(partition) else { return };
        let is_new = |id: &i32| !registered.isr.iter().any(|member| member.0 == *id);
        if let Some(id) = proposal.isr.iter().map(|member| member.id.0).find(is_new)
            && self.fence_early((id - 1) as usize)
        {
            self.counts.faults += 1;
        }
    }

    /// Keeps copies of what is sent.
    pub fn hold_back(&mut self, from: Node, to: Node, body: &Body) {
        if !self.is_untimely() {
            return;
        }
        let message = || Message { from, to, body: body.clone() };
        match body {
            Body::AlterIsr { partition, .. } => drop(self.held_back.proposals.insert(*partition, message())),
            Body::Fetch { process_run, partition, .. } => {
                let before = self.held_back.fetches.insert((from, *partition), message());
                if let Some(before) = before
                    && matches!(before.body, Body::Fetch { process_run: earlier, .. } if earlier != *process_run)
                {
                    self.held_back.of_earlier_runs.insert((from, *partition), before);
                }
            }
            _ => {}
        }
    }

    /// A broker was unfenced: proposals that were refused for its sake come once more.
    pub fn broker_unfenced(&mut self) {
        if !self.is_untimely() || !self.rng.chance(500) {
            return;
        }
        for message in std::mem::take(&mut self.held_back.proposals).into_values() {
            self.deliver_copy(message);
        }
    }

    /// A replica is in sync again: what its broker's earlier process runs asked for comes once more.
    pub fn in_sync(&mut self, partition: usize, broker: usize) {
        if !self.is_untimely() || !self.rng.chance(500) {
            return;
        }
        if let Some(message) = self.held_back.of_earlier_runs.remove(&(Node(broker + 1), partition)) {
            self.deliver_copy(message);
        }
    }

    fn deliver_copy(&mut self, message: Message) {
        let delay = if self.rng.chance(500) { 0 } else { self.rng.below(20 * MS) };
        self.trace(|_| format!("FAULT a copy of a call of {:?} comes", message.from));
        self.after(delay, Event::Deliver(Box::new(message)));
    }
}
