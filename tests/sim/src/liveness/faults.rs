//! The faults that last through the liveness phase.

use super::racks::Racks;
use crate::disk::Stuck;
use crate::message::Node;
use crate::plan::MS;
use crate::rng::Rng;
use crate::world::World;

/// A closed port stops connections in one direction: their requests and their responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lasting {
    /// No other node reaches the broker's inter-broker port.
    Inbound(Node),
    /// The broker reaches no other broker's port.
    Outbound(Node),
    /// Either may be the coordinators.
    Port {
        caller: Node,
        callee: Node,
    },
    StuckDisk {
        broker: Node,
        is_frozen: bool,
    },
    /// Its nodes end without closing their connections. Their disks keep everything.
    LostRack(usize),
}

impl Lasting {
    pub(super) fn draw(racks: &Racks, rng: &mut Rng) -> Lasting {
        let broker_count = racks.of_brokers.len();
        let broker = Node(1 + rng.index(broker_count));
        let other = Node((broker.0 + 1 + rng.index(broker_count)) % (broker_count + 1));
        match rng.below(12) {
            0..4 => Lasting::Inbound(broker),
            4 => Lasting::Outbound(broker),
            5 | 6 => Lasting::Port { caller: other, callee: broker },
            7 => Lasting::Port { caller: broker, callee: Node::COORDINATOR },
            8 | 9 => Lasting::StuckDisk { broker, is_frozen: rng.chance(500) },
            _ => Lasting::LostRack(racks.of_brokers[broker.0 - 1]),
        }
    }

    pub(super) fn is_of_network(&self) -> bool {
        matches!(self, Lasting::Inbound(_) | Lasting::Outbound(_) | Lasting::Port { .. })
    }
}

impl World {
    pub(super) fn impose(&mut self, fault: Lasting) {
        self.trace(|_| format!("FAULT that lasts: {fault:?}"));
        self.counts.faults += 1;
        let nodes = (0..=self.brokers.len()).map(Node);
        match fault {
            Lasting::Inbound(callee) => nodes.for_each(|caller| self.links.close(caller, callee)),
            Lasting::Outbound(caller) => nodes.skip(1).for_each(|callee| self.links.close(caller, callee)),
            Lasting::Port { caller, callee } => self.links.close(caller, callee),
            Lasting::StuckDisk { broker, is_frozen } => {
                self.brokers[broker.0 - 1].disk.stuck = Some(Stuck { since: self.now, is_frozen });
            }
            Lasting::LostRack(rack) => self.lose_rack(rack),
        }
    }

    fn lose_rack(&mut self, lost: usize) {
        let Some(liveness) = &self.liveness else { return };
        for (broker, _) in self.brokers.iter_mut().zip(&liveness.racks.of_brokers).filter(|(_, rack)| **rack == lost) {
            (broker.process, broker.is_lost) = (None, true);
        }
        self.coordinator.has_quorum =
            liveness.racks.has_quorum_without(|rack| liveness.faults.contains(&Lasting::LostRack(rack)));
        let had_leader = self.rng.pick(&liveness.racks.of_voters) == Some(&lost);
        if had_leader || !self.coordinator.has_quorum {
            let downtime = self.rng.between(300, 1_500) * MS;
            self.end_leadership(downtime);
            self.coordinator.deposed = None;
        }
    }
}
