//! A member of a streams group, and its tasks.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::collect::CollectTree;
use thalweg_model::{MonoTime, mutant};
use thalweg_proto::v1::{
    StreamsMember, StreamsProfile, StreamsSettings, StreamsTaskSet, StreamsTasks, StreamsTopology,
};

use crate::session::journal::Who;
use crate::session::outages::Extension;
use crate::session::reconciliation::{Claims, Ownership};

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
    pub ownership: Ownership<Replica>,
    pub session_deadline: MonoTime,
    pub session_extension: Extension,
    pub rebalance_extension: Extension,
    /// From its last heartbeat to this leader. Before the first, its epoch is only a lower bound.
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

/// [`Taken`] for the members of one process.
pub(super) struct ProcessClaims<'a> {
    taken: &'a mut Taken,
    process: &'a str,
}

impl Taken {
    pub(super) fn for_process<'a>(&'a mut self, process: &'a str) -> ProcessClaims<'a> {
        ProcessClaims { taken: self, process }
    }
}

impl Claims<Replica> for ProcessClaims<'_> {
    fn claim(&mut self, (role, task): Replica) -> bool {
        let Taken { active, by_process } = &mut *self.taken;
        if by_process.get(self.process).is_some_and(|tasks| tasks.contains(&task))
            || (role == Role::Active && !active.insert(task) && !mutant!("streams-awaits-release"))
        {
            return false;
        }
        by_process.entry(self.process.to_owned()).or_default().insert(task)
    }

    fn free(&mut self, (role, task): Replica) {
        let Taken { active, by_process } = &mut *self.taken;
        if role == Role::Active {
            active.remove(&task);
        }
        if by_process.get_mut(self.process).is_some_and(|tasks| tasks.remove(&task) && tasks.is_empty()) {
            by_process.remove(self.process);
        }
    }
}

impl Member {
    pub(super) fn restore(topology: &StreamsTopology, stored: &StreamsMember) -> Member {
        let read = |tasks: &Option<StreamsTasks>| -> BTreeMap<Replica, i32> {
            tasks.iter().flat_map(|tasks| replicas(topology, tasks)).collect_tree()
        };
        Member {
            profile: stored.profile.clone().unwrap_or_default(),
            ownership: Ownership {
                epoch: stored.epoch,
                previous_epoch: stored.previous_epoch,
                assigned: read(&stored.assigned),
                revoking: read(&stored.revoking),
                target: read(&stored.target).into_keys().collect(),
                rebalance_deadline: None,
            },
            ..Member::default()
        }
    }

    pub(super) fn session_timeout_ms(&self, default_ms: u32) -> u32 {
        self.settings.as_ref().map_or(default_ms, |own| own.session_timeout_ms)
    }

    pub(super) fn to_record(&self, topology: &StreamsTopology) -> StreamsMember {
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
            epoch: self.ownership.epoch,
            previous_epoch: self.ownership.previous_epoch,
            assigned: with_epochs(&self.ownership.assigned),
            revoking: with_epochs(&self.ownership.revoking),
            target: Some(to_tasks(topology, &self.ownership.target)),
        }
    }

    pub(super) fn who(&self, id: &str) -> Who {
        Who {
            member_id: id.to_owned(),
            instance_id: self.profile.instance_id.clone(),
            client_id: self.profile.client_id.clone(),
            client_host: self.profile.client_host.clone(),
        }
    }

    pub(super) fn deadline(&self) -> MonoTime {
        self.ownership.rebalance_deadline.map_or(self.session_deadline, |deadline| deadline.min(self.session_deadline))
    }

    pub(super) fn release_all(&mut self, taken: &mut Taken) {
        self.ownership.release_all(&mut taken.for_process(&self.profile.process_id));
    }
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
