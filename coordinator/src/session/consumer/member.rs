//! A member of a consumer group, and its reconciliation with its target.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::{MonoTime, TopicId, mutant};
use thalweg_proto::v1::{ConsumerMember, ConsumerProfile, ConsumerSettings, PartitionSet};

use crate::registry::state::State;
use crate::session::journal::Who;

pub(super) type Tp = (TopicId, i32);

#[derive(Default)]
pub(super) struct Member {
    pub profile: ConsumerProfile,
    pub subscription: u32,
    pub epoch: i32,
    /// The epoch that the member still has if the last response was lost.
    pub previous_epoch: i32,
    /// The partitions that it may consume, each with the epoch at which it got them.
    pub assigned: BTreeMap<Tp, i32>,
    /// The partitions that it was told to give up and may still consume.
    pub revoking: BTreeMap<Tp, i32>,
    pub target: BTreeSet<Tp>,
    pub session_deadline: MonoTime,
    /// For the revocation, or for a classic member's next JoinGroup or SyncGroup.
    pub rebalance_deadline: Option<MonoTime>,
    /// From its last heartbeat to this leader. Before the first, `epoch` is only a lower bound.
    pub settings: Option<ConsumerSettings>,
    /// The broker's version of topics and ACLs that its pattern was last resolved with.
    pub catalog_version: Option<u64>,
    /// Its reports to this leader show that it has taken its partitions, so it will also report their release.
    pub will_report: bool,
}

impl Member {
    pub fn restore(stored: &ConsumerMember) -> Member {
        let with_epochs = |sets: &[PartitionSet]| {
            partitions(sets).zip(sets.iter().flat_map(|set| set.epochs.iter().copied())).collect()
        };
        Member {
            profile: stored.profile.clone().unwrap_or_default(),
            subscription: stored.subscription,
            epoch: stored.epoch,
            previous_epoch: stored.previous_epoch,
            assigned: with_epochs(&stored.assigned),
            revoking: if mutant!("assign-restore-revoking") { BTreeMap::new() } else { with_epochs(&stored.revoking) },
            target: partitions(&stored.target).collect(),
            ..Member::default()
        }
    }

    pub fn to_record(&self) -> ConsumerMember {
        let with_epochs = |owned: &BTreeMap<Tp, i32>| {
            let (mut sets, mut epochs) = (to_sets(owned.keys()), owned.values().copied());
            for set in &mut sets {
                set.epochs = epochs.by_ref().take(set.partitions.len()).collect();
            }
            sets
        };
        ConsumerMember {
            profile: Some(self.profile.clone()),
            subscription: self.subscription,
            epoch: self.epoch,
            previous_epoch: self.previous_epoch,
            assigned: with_epochs(&self.assigned),
            revoking: with_epochs(&self.revoking),
            target: to_sets(&self.target),
        }
    }

    pub fn who(&self, id: &str) -> Who {
        Who {
            member_id: id.to_owned(),
            instance_id: self.profile.instance_id.clone(),
            client_id: self.profile.client_id.clone(),
            client_host: self.profile.client_host.clone(),
        }
    }

    pub fn is_classic(&self) -> bool {
        self.profile.classic.is_some()
    }

    pub fn is_reconciled(&self) -> bool {
        self.revoking.is_empty() && self.assigned.keys().eq(&self.target)
    }

    pub fn owned(&self) -> impl Iterator<Item = &Tp> {
        self.assigned.keys().chain(self.revoking.keys())
    }

    pub fn deadline(&self) -> MonoTime {
        self.rebalance_deadline.map_or(self.session_deadline, |deadline| deadline.min(self.session_deadline))
    }

    pub fn start_rebalance_timer(&mut self, now: MonoTime) {
        self.rebalance_deadline.get_or_insert(now.plus_ms(self.profile.rebalance_timeout_ms.into()));
    }

    /// Takes one step towards the target: the member first gives up partitions, and then gets the free ones.
    ///
    /// `reported` is what the member says it owns, and `taken` what all members own.
    pub fn reconcile(
        &mut self,
        target_epoch: i32,
        is_joining: bool,
        reported: Option<&BTreeSet<Tp>>,
        taken: &mut BTreeSet<Tp>,
    ) -> Step {
        let mut step = Step::default();
        if !self.revoking.is_empty() {
            if !self.release(reported, taken) {
                return step;
            }
            step.has_released = true;
            // A new epoch fences late commits for the released partitions.
            self.epoch = target_epoch.min(self.epoch.saturating_add(1));
        }
        step.has_new_assignment = self.revoke_surplus();
        // This report predates the revocation. If it lacks assigned partitions, the client may still be taking them and the revoked
        // ones. It will report again, because its new assignment differs from the report.
        let is_settled = |reported: &&BTreeSet<Tp>| is_joining || self.assigned.keys().all(|tp| reported.contains(tp));
        let reported = reported.filter(is_settled);
        if step.has_new_assignment && !self.release(reported, taken) {
            return step;
        }
        self.epoch = target_epoch;
        if self.assigned.len() < self.target.len() {
            for tp in &self.target {
                if taken.insert(*tp) || (mutant!("assign-awaits-release") && !self.assigned.contains_key(tp)) {
                    self.assigned.insert(*tp, target_epoch);
                    step.has_new_assignment = true;
                }
            }
        }
        step
    }

    /// Call it after each step of a member of the consumer protocol.
    pub fn note_report(&mut self, reported: Option<&BTreeSet<Tp>>, step: Step) {
        self.will_report = match reported {
            Some(reported) if self.revoking.is_empty() => self.assigned.keys().all(|tp| reported.contains(tp)),
            Some(reported) => self.revoking.keys().any(|tp| reported.contains(tp)),
            None => self.will_report && !(step.has_new_assignment && self.revoking.is_empty()),
        };
    }

    /// Whether the revocation may wait for a report that never comes.
    ///
    /// librdkafka reports only changes: 1. it is assigned a partition; 2. the topic is deleted before it has looked up the name,
    /// so it never takes the partition; 3. the revocation changes nothing for it.
    pub fn needs_full_heartbeat(&self, state: &State) -> bool {
        !self.revoking.is_empty()
            && !self.will_report
            && self.owned().any(|tp| !exists(state, tp))
            && !mutant!("assign-deleted-topic")
    }

    /// A static member that has left consumes nothing, so it keeps only its target.
    pub fn release_if_away(&mut self, taken: &mut BTreeSet<Tp>) {
        if self.epoch == EPOCH_AWAY {
            self.revoke_surplus();
            self.release(Some(&BTreeSet::new()), taken);
        }
    }

    fn revoke_surplus(&mut self) -> bool {
        self.assigned.retain(|tp, since| {
            let stays = self.target.contains(tp);
            if !stays {
                self.revoking.insert(*tp, *since);
            }
            stays
        });
        !self.revoking.is_empty()
    }

    /// Frees the revoked partitions if the member reports none of them (REPLICATION Q5).
    fn release(&mut self, reported: Option<&BTreeSet<Tp>>, taken: &mut BTreeSet<Tp>) -> bool {
        let is_released = match reported {
            Some(reported) => !self.revoking.keys().any(|tp| reported.contains(tp)) || mutant!("assign-still-reported"),
            None => mutant!("assign-needs-report"),
        };
        if is_released {
            for tp in std::mem::take(&mut self.revoking).keys() {
                taken.remove(tp);
            }
            self.rebalance_deadline = None;
        }
        is_released
    }
}

#[derive(Clone, Copy, Default)]
pub(super) struct Step {
    pub has_released: bool,
    pub has_new_assignment: bool,
}

pub(super) fn exists(state: &State, (topic, index): &Tp) -> bool {
    state.partition(*topic, *index).is_some()
}

pub(super) fn partitions(sets: &[PartitionSet]) -> impl Iterator<Item = Tp> {
    sets.iter().flat_map(|set| set.partitions.iter().map(|index| (set.topic_id(), *index)))
}

pub(super) fn to_sets<'a>(sorted: impl IntoIterator<Item = &'a Tp>) -> Vec<PartitionSet> {
    let mut sets: Vec<PartitionSet> = Vec::new();
    for (topic, index) in sorted {
        match sets.last_mut() {
            Some(set) if set.topic_id() == *topic => set.partitions.push(*index),
            Some(_) | None => sets.push(PartitionSet::new(*topic, vec![*index])),
        }
    }
    sets
}

/// The epoch of a static member that has left and is expected back.
pub(super) const EPOCH_AWAY: i32 = -2;
