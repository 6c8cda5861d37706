//! Takes the coordinators away from the brokers, and lets one broker return before the others.

use crate::message::{Event, Node};
use crate::nemesis::Remedy;
use crate::plan::MS;
use crate::world::{Phase, World};

/// `first` is the broker that returns first.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    Prepare,
    Begin { first: usize },
    Return { first: usize },
    ElectUncleanly,
}

impl World {
    pub fn outage_step(&mut self, step: Step) {
        if self.outage.is_none() || !matches!(self.phase, Phase::Faults { .. }) {
            return;
        }
        self.trace(|_| format!("FAULT outage: {step:?}"));
        let lease = u64::from(self.plan.lease_ms) * MS;
        match step {
            Step::Prepare => {
                let (first, mut delay) = (self.rng.index(self.brokers.len()), self.rng.between(100, 800) * MS);
                // The broker falls out of the ISR.
                if self.rng.chance(250) {
                    delay += 2 * self.plan.lag_max;
                    self.brokers[first].disk.full_until = self.now + delay + lease;
                }
                self.after(delay, Event::Outage(Step::Begin { first }));
            }
            Step::Begin { first } => self.begin_outage(first, lease),
            Step::Return { first } => {
                // Its last grants then stand until they expire.
                if self.rng.chance(600) {
                    let others = (0..self.brokers.len()).filter(|other| *other != first);
                    others.for_each(|other| self.separate(Node(first + 1), Node(other + 1), lease));
                }
                if self.rng.chance(500) {
                    let delay = self.rng.between(150, 500) * MS;
                    self.after(delay, Event::Outage(Step::ElectUncleanly));
                }
            }
            Step::ElectUncleanly => self.give_up_on_absent_replicas(),
        }
    }

    /// The coordinators either have no leader, or go on without the brokers.
    fn begin_outage(&mut self, first: usize, lease: u64) {
        let duration = self.rng.between(lease, 3 * lease);
        self.after(duration + 2 * lease, Event::Outage(Step::Prepare));
        if self.rng.chance(200) {
            return self.end_leadership(duration);
        }

        for broker in 0..self.brokers.len() {
            let longer = if broker == first { 0 } else { self.rng.between(lease / 4, lease * 3 / 2) };
            if self.rng.chance(950) {
                self.separate(Node(broker + 1), Node::COORDINATOR, duration + longer);
            }
        }
        self.after(duration, Event::Outage(Step::Return { first }));
    }

    fn separate(&mut self, one: Node, other: Node, duration: u64) {
        self.links.cut(one, other);
        self.links.cut(other, one);
        self.after(duration, Event::Remedy(Remedy::Mend(vec![(one, other), (other, one)])));
    }
}
