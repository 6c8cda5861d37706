//! An operator changes the topic's `durability` while records are written.
//!
//! What becomes `replicated` counts unsynced records at once. What becomes `flushed` has such records still: no more is promised of
//! it than before until every broker has synced them and the coordinators know.

use thalweg_coordinator::registry::durability;
use thalweg_model::{Durability, NodeId};
use thalweg_proto::v1;
use thalweg_proto::v1::command::Kind;

use crate::coordinator::TOPIC;
use crate::nemesis::TOPIC_KIND;
use crate::plan::MS;
use crate::world::{Phase, World};

impl World {
    /// The topic's durability as the registries have it; that of the plan while there is no topic.
    pub fn registered_durability(&self) -> Durability {
        let state = self.coordinator.machine.state();
        state.topic(TOPIC).map_or(self.plan.durability, |topic| durability::of_topic(state, topic.id))
    }

    /// What the topic's records are promised to survive now.
    pub fn promised_durability(&self) -> Durability {
        let state = self.coordinator.machine.state();
        let flushed_index = state.topic(TOPIC).map_or(0, |topic| topic.flushed_index);
        let is_synced = state.brokers().all(|(_, broker)| broker.synced_index >= flushed_index);
        if is_synced && !self.coordinator.is_proposed(is_change) {
            self.registered_durability()
        } else {
            Durability::Replicated
        }
    }

    /// To the other one.
    pub fn change_durability(&mut self) -> bool {
        let wanted = match self.registered_durability() {
            Durability::Flushed => Durability::Replicated,
            Durability::Replicated => Durability::Flushed,
        };
        // A broker that has lost power and not registered yet will count as lossy, whatever the topic's durability was
        // then.
        if wanted == Durability::Replicated && !self.hit_the_doubted() {
            return false;
        }
        let change = v1::ConfigChange { key: KEY.to_owned(), value: Some(wanted.to_string()), ..Default::default() };
        let (kind, name, changes) = (TOPIC_KIND, TOPIC.to_owned(), vec![change]);
        let topic = v1::ConfigResource { kind, name, changes, ..v1::ConfigResource::default() };
        let is_asked =
            self.ask_coordinator(Kind::AlterConfigs(v1::AlterConfigs { resources: vec![topic], ..Default::default() }));
        if is_asked {
            self.checker.durability = self.promised_durability();
            self.trace(|_| format!("FAULT durability is to be {wanted}"));
        }
        is_asked
    }

    /// Counts brokers in doubt as hit by a disk event; `false` if those would be more than replication promises to survive.
    fn hit_the_doubted(&mut self) -> bool {
        for partition in self.parts.live() {
            let Some(registered) = self.partition(partition) else { return false };
            let is_hit = |id: &&NodeId| self.is_hit(partition, id) || self.is_doubted((id.0 - 1) as usize);
            let hit = registered.replicas.iter().filter(is_hit).count();
            if hit >= self.checker.copies(partition).min(registered.factor()) {
                return false;
            }
        }
        for broker in 0..self.brokers.len() {
            if self.is_doubted(broker) {
                self.checker.damage(broker);
            }
        }
        true
    }

    /// Whether its next registration may report a loss of power. One that had stopped cleanly before lost nothing, but
    /// only its first process run since can say so.
    fn is_doubted(&self, broker: usize) -> bool {
        let this = &self.brokers[broker];
        let stored = self.coordinator.machine.state().broker(this.id);
        this.is_in_trouble() || stored.is_some_and(|stored| this.has_lost_power_since(&stored.boot_id))
    }

    /// From an append to the start of its flush.
    pub fn flush_wait(&self) -> u64 {
        // The promise may wait for a lost broker, and acknowledgements must not.
        let is_timed = matches!(self.phase, Phase::Liveness { .. });
        let durability = if is_timed { self.registered_durability() } else { self.checker.durability };
        match (self.plan.durability, durability) {
            (Durability::Flushed, Durability::Replicated) => LATE_FLUSH,
            (Durability::Replicated, Durability::Flushed) => self.plan.flush_wait.min(PROMPT_FLUSH),
            (Durability::Flushed, Durability::Flushed) | (Durability::Replicated, Durability::Replicated) => {
                self.plan.flush_wait
            }
        }
    }
}

fn is_change(kind: &Kind) -> bool {
    let Kind::AlterConfigs(request) = kind else { return false };
    request.resources.iter().flat_map(|resource| &resource.changes).any(|change| change.key == KEY)
}

const KEY: &str = "durability";
const LATE_FLUSH: u64 = 700 * MS;
const PROMPT_FLUSH: u64 = 8 * MS;
