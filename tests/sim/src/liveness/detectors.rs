//! Drives the machines with which a broker notices silent followers, unreachable leaders and its own stuck disk.
//!
//! They run only in worlds with a liveness phase, because their timers would change the histories of the kept seeds.

use std::time::Duration;

use thalweg_broker::machine::cluster::contacts::Contacts;
use thalweg_broker::machine::cluster::reach::Reach;
use thalweg_broker::machine::node::stuck_disk::{Standing, withdraws};
use thalweg_model::NodeId;
use thalweg_proto::v1::BrokerResources;

use crate::message::{Node, Timer};
use crate::plan::MS;
use crate::world::{Phase, World};

#[derive(Default)]
pub struct Detectors {
    pub contacts: Contacts,
    pub reach: Reach,
    /// The broker asks to be fenced.
    pub is_withdrawn: bool,
    is_stuck: bool,
    /// The targets of the round under way, and whether each answers.
    probes: Vec<(NodeId, bool)>,
}

impl Detectors {
    /// The shortage that a broker reports if it stays in spite of a stuck disk.
    pub fn resources(&self) -> Option<BrokerResources> {
        let shortage = BrokerResources { has_shortage: true, replica_count_max: u64::MAX, ..Default::default() };
        (self.is_stuck && !self.is_withdrawn).then_some(shortage)
    }
}

impl World {
    /// From the arrival of a follower's last fetch until it counts as silent (L5).
    pub(super) fn silence_max(&self) -> u64 {
        self.plan.fetch_wait + self.plan.lag_max.max(u64::from(self.plan.lease_ms) * MS)
    }

    pub fn note_contact(&mut self, broker: usize, follower: NodeId) {
        let silent_at = self.local(broker).plus(Duration::from_nanos(self.silence_max()));
        if let (Some(_), Some(process)) = (&self.liveness, &mut self.brokers[broker].process) {
            process.detectors.contacts.began(follower);
            process.detectors.contacts.ended(follower, silent_at);
        }
    }

    pub fn doubt_leader(&mut self, broker: usize, partition: usize) {
        let Some(process) = &mut self.brokers[broker].process else { return };
        if let Some(follower) = process.hosted[partition].as_ref().and_then(|hosted| hosted.replica.follower()) {
            process.detectors.reach.doubt(follower.leader());
        }
    }

    /// Ends a round of probes and begins the next (B9).
    pub fn probe_peers(&mut self, broker: usize) {
        let this = &mut self.brokers[broker];
        let (Some(_), Some(process)) = (&self.liveness, &mut this.process) else { return };
        for (peer, has_answered) in process.detectors.probes.drain(..) {
            process.detectors.reach.probed(peer, has_answered);
        }
        let targets = process.detectors.reach.targets(this.id, &process.image);
        let probes = targets.into_iter().map(|peer| (peer, self.answers_probe(broker, peer.0 as usize - 1))).collect();
        if let Some(process) = &mut self.brokers[broker].process {
            process.detectors.probes = probes;
        }
        self.timer(broker, self.plan.heartbeat / 2, Timer::Probes);
    }

    fn answers_probe(&mut self, broker: usize, peer: usize) -> bool {
        let is_lost = matches!(self.phase, Phase::Faults { .. }) && self.rng.chance(self.plan.network.loss_per_mille);
        let is_running = self.brokers[peer].is_up() && self.brokers[peer].paused_until <= self.now;
        is_running && !is_lost && self.links.connects(Node(broker + 1), Node(peer + 1))
    }

    /// Comes before each heartbeat.
    pub fn watch_disk(&mut self, broker: usize) {
        let this = &mut self.brokers[broker];
        let Some(process) = &mut this.process else { return };
        let is_stuck = this.disk.stuck.is_some_and(|stuck| self.now >= stuck.since + self.plan.lag_max);
        process.detectors.is_stuck = is_stuck;
        process.detectors.is_withdrawn =
            is_stuck && (process.detectors.is_withdrawn || withdraws(Standing::of(&process.image, this.id), false));
    }
}
