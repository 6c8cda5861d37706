//! A member of a streams group, and its reconciliation with its target.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::{MonoTime, mutant};
use thalweg_proto::v1::{
    StreamsMember, StreamsProfile, StreamsSettings, StreamsTaskSet, StreamsTasks, StreamsTopology,
};

use crate::session::journal::Who;

/// The position of a subtopology in the topology, and a partition.
pub(super) type Task = (usize, i32);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    Active,
    Standby,
}

/// A task in one role.
pub(super) type Replica = (Role, Task);

#[derive(Default)]
pub(super) struct Member {
    pub profile: StreamsProfile,
    pub epoch: i32,
    /// The epoch that the member still has if the last response was lost.
    pub previous_epoch: i32,
    /// What it may run, each with the epoch at which it got it.
    pub assigned: BTreeMap<Replica, i32>,
    /// What it was told to give up and may still run.
    pub revoking: BTreeMap<Replica, i32>,
    pub target: BTreeSet<Replica>,
    pub session_deadline: MonoTime,
    pub revocation_deadline: Option<MonoTime>,
    /// From its last heartbeat to this leader. Before the first, `epoch` is only a lower bound.
    pub settings: Option<StreamsSettings>,
    /// Its local state, as last reported to this leader.
    pub offsets: BTreeMap<Task, i64>,
    pub end_offsets: BTreeMap<Task, i64>,
}

/// The tasks that are assigned to or being revoked from any member (REPLICATION Q8).
#[derive(Default)]
pub(super) struct Taken {
    active: BTreeSet<Task>,
    /// In either role: the threads of a process share one state directory.
    by_process: BTreeMap<String, BTreeSet<Task>>,
}

impl Taken {
    /// Takes the replica if it is free for that process.
    pub fn take(&mut self, process: &str, (role, task): Replica) -> bool {
        if self.by_process.get(process).is_some_and(|tasks| tasks.contains(&task))
            || (role == Role::Active && !self.active.insert(task) && !mutant!("streams-awaits-release"))
        {
            return false;
        }
        self.by_process.entry(process.to_owned()).or_default().insert(task)
    }

    fn free(&mut self, process: &str, (role, task): Replica) {
        if role == Role::Active {
            self.active.remove(&task);
        }
        if self.by_process.get_mut(process).is_some_and(|tasks| tasks.remove(&task) && tasks.is_empty()) {
            self.by_process.remove(process);
        }
    }
}

impl Member {
    pub fn restore(topology: &StreamsTopology, stored: &StreamsMember) -> Member {
        let read = |tasks: &Option<StreamsTasks>| -> BTreeMap<Replica, i32> {
            tasks.iter().flat_map(|tasks| replicas(topology, tasks)).collect()
        };
        Member {
            profile: stored.profile.clone().unwrap_or_default(),
            epoch: stored.epoch,
            previous_epoch: stored.previous_epoch,
            assigned: read(&stored.assigned),
            revoking: read(&stored.revoking),
            target: read(&stored.target).into_keys().collect(),
            ..Member::default()
        }
    }

    pub fn to_record(&self, topology: &StreamsTopology) -> StreamsMember {
        let with_epochs = |owned: &BTreeMap<Replica, i32>| {
            // Active replicas sort first.
            let (mut tasks, mut epochs) = (to_tasks(topology, owned.keys()), owned.values().copied());
            for set in &mut tasks.active {
                set.epochs = epochs.by_ref().take(set.partitions.len()).collect();
            }
            Some(tasks)
        };
        StreamsMember {
            profile: Some(self.profile.clone()),
            epoch: self.epoch,
            previous_epoch: self.previous_epoch,
            assigned: with_epochs(&self.assigned),
            revoking: with_epochs(&self.revoking),
            target: Some(to_tasks(topology, &self.target)),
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

    pub fn is_reconciled(&self) -> bool {
        self.revoking.is_empty() && self.assigned.keys().eq(&self.target)
    }

    pub fn owns(&self, replica: &Replica) -> bool {
        self.assigned.contains_key(replica) || self.revoking.contains_key(replica)
    }

    pub fn deadline(&self) -> MonoTime {
        self.revocation_deadline.map_or(self.session_deadline, |deadline| deadline.min(self.session_deadline))
    }

    /// Takes one step towards the target: the member first gives up tasks, and then gets the free ones.
    ///
    /// `reported` is what the member says it runs.
    pub fn reconcile(&mut self, target_epoch: i32, reported: Option<&BTreeSet<Replica>>, taken: &mut Taken) -> Step {
        let mut step = Step::default();
        if !self.revoking.is_empty() {
            if !self.release(reported, taken) {
                return step;
            }
            step.has_released = true;
            // A new epoch fences late commits for the released tasks.
            self.epoch = target_epoch.min(self.epoch.saturating_add(1));
        }
        self.assigned.retain(|replica, since| {
            let stays = self.target.contains(replica);
            if !stays {
                self.revoking.insert(*replica, *since);
            }
            stays
        });
        step.has_new_assignment = !self.revoking.is_empty();
        // This report predates the revocation. If it lacks assigned tasks, the client may still be starting them and the revoked
        // ones. It will report again, because its new assignment differs from the report.
        let reported = reported.filter(|reported| self.assigned.keys().all(|replica| reported.contains(replica)));
        if step.has_new_assignment && !self.release(reported, taken) {
            return step;
        }
        self.epoch = target_epoch;
        if self.assigned.len() < self.target.len() {
            for replica in &self.target {
                if taken.take(&self.profile.process_id, *replica) {
                    self.assigned.insert(*replica, target_epoch);
                    step.has_new_assignment = true;
                }
            }
        }
        step
    }

    /// For a member that runs nothing. It keeps its target, so no other member gets those tasks.
    pub fn release_all(&mut self, taken: &mut Taken) {
        self.revoking.append(&mut self.assigned);
        self.release(Some(&BTreeSet::new()), taken);
    }

    /// Frees the revoked tasks if the member reports none of them.
    fn release(&mut self, reported: Option<&BTreeSet<Replica>>, taken: &mut Taken) -> bool {
        if reported.is_none_or(|reported| self.revoking.keys().any(|replica| reported.contains(replica)))
            && !mutant!("streams-needs-report")
        {
            return false;
        }
        for replica in std::mem::take(&mut self.revoking).into_keys() {
            taken.free(&self.profile.process_id, replica);
        }
        self.revocation_deadline = None;
        true
    }
}

#[derive(Clone, Copy, Default)]
pub(super) struct Step {
    pub has_released: bool,
    pub has_new_assignment: bool,
}

pub(super) fn position(topology: &StreamsTopology, subtopology: &str) -> Option<usize> {
    topology.subtopologies.binary_search_by(|known| known.id.as_str().cmp(subtopology)).ok()
}

/// The tasks of known subtopologies, each with its stored epoch or 0.
pub(super) fn replicas(topology: &StreamsTopology, tasks: &StreamsTasks) -> Vec<(Replica, i32)> {
    let mut all = Vec::new();
    for (role, sets) in [(Role::Active, &tasks.active), (Role::Standby, &tasks.standby)] {
        for set in sets {
            let Some(subtopology) = position(topology, &set.subtopology) else { continue };
            let epochs = set.epochs.iter().copied().chain(std::iter::repeat(0));
            all.extend(set.partitions.iter().map(|partition| (role, (subtopology, *partition))).zip(epochs));
        }
    }
    all
}

pub(super) fn to_tasks<'a>(topology: &StreamsTopology, sorted: impl IntoIterator<Item = &'a Replica>) -> StreamsTasks {
    let mut tasks = StreamsTasks::default();
    for (role, (subtopology, partition)) in sorted {
        let sets = if *role == Role::Active { &mut tasks.active } else { &mut tasks.standby };
        let id = &topology.subtopologies[*subtopology].id;
        match sets.last_mut() {
            Some(set) if set.subtopology == *id => set.partitions.push(*partition),
            Some(_) | None => {
                sets.push(StreamsTaskSet { subtopology: id.clone(), partitions: vec![*partition], epochs: Vec::new() });
            }
        }
    }
    tasks
}

/// The epoch of a static member that has left and is expected back.
pub(super) const EPOCH_AWAY: i32 = -2;
