//! The target assignment: when it is computed, the assignor's input, and its result.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::MonoTime;
use thalweg_proto::v1::MovedPartition;

use super::group::Group;
use super::layout::Layout;
use super::member::{Member, Role, Task};
use crate::assignor::sticky::{self, Placement, Problem};
use crate::registry::Machine;
use crate::registry::streams::inputs_of;
use crate::session::journal::{MOVED_MAX, Note, Who};

/// A [`Problem`] with the ids of its members and tasks, both in order.
struct Input {
    problem: Problem,
    members: Vec<String>,
    tasks: Vec<Task>,
}

impl Group {
    /// Changes within the initial delay or the assignment interval share one run of the assignor (KIP-1263).
    pub(super) fn next_assignment(&self) -> Option<MonoTime> {
        let after_last = self.assigned_at.map(|last| last.plus_ms(self.settings().assignment_interval_ms.into()));
        let due = self.initial_deadline.or(after_last).filter(|_| !self.members.is_empty());
        self.is_assigning().then(|| due.unwrap_or(MonoTime::ZERO))
    }

    pub(super) fn assign_if_due(&mut self, now: MonoTime, machine: &Machine) {
        self.notice_topics(machine);
        if self.next_assignment().is_some_and(|due| due <= now) {
            let input = self.input();
            self.set_targets(&input, &sticky::assign(&input.problem));
            self.initial_deadline = None;
            // Without tasks, the application has yet to start and should not wait.
            self.assigned_at = (!input.tasks.is_empty()).then_some(now);
        }
    }

    pub(super) fn notice_topics(&mut self, machine: &Machine) {
        let feed_index = Some(machine.feed_index());
        if self.members.is_empty() || self.checked_feed_index == feed_index {
            return;
        }
        (self.layout, self.checked_feed_index) = (Layout::of(machine.state(), &self.topology), feed_index);
        self.creation_failure.take_if(|failure| !self.layout.is_next_to_create(&failure.topic));
        if std::mem::replace(&mut self.header.tasks_hash, self.layout.hash()) == self.header.tasks_hash {
            return;
        }
        self.is_dirty = true;
        if !self.is_assigning() {
            self.raise_epoch(Note::Changed("the topics changed", Who::default()));
        }
        if self
            .members
            .values()
            .any(|member| member.profile.endpoint.is_some() && !member.ownership.assigned.is_empty())
        {
            self.raise_endpoint_epoch();
        }
    }

    fn input(&self) -> Input {
        let counts = self.layout.task_counts.iter().enumerate();
        let tasks: Vec<Task> =
            counts.flat_map(|(at, count)| (0..*count).map(move |partition| (at, partition))).collect();
        let new_task = |(subtopology, partition): &Task| sticky::Task {
            partition: *partition,
            is_stateful: !self.topology.subtopologies[*subtopology].changelogs.is_empty(),
            ..sticky::Task::default()
        };
        let standby_count = self.settings().standby_count as usize;
        let mut problem = Problem { tasks: tasks.iter().map(new_task).collect(), standby_count, ..Problem::default() };
        let current = self.members.iter().filter(|(_, member)| member.profile.topology_epoch == self.topology.epoch);
        let (members, current): (Vec<String>, Vec<&Member>) = current.map(|(id, one)| (id.clone(), &**one)).unzip();
        let (mut processes, mut values, mut states) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
        for (at, member) in current.into_iter().enumerate() {
            let process = *processes.entry(&member.profile.process_id).or_insert(problem.processes.len());
            if process == problem.processes.len() {
                let tags = self.settings().rack_tags.iter().map(|tag| {
                    let next = values.len();
                    Some(*values.entry(member.profile.tags.get(tag)?).or_insert(next))
                });
                problem.processes.push(tags.collect());
            }
            problem.members.push(process);
            for (role, task) in &member.ownership.target {
                let Ok(task) = tasks.binary_search(task) else { continue };
                match role {
                    Role::Active => problem.tasks[task].present.active = Some(at),
                    Role::Standby => problem.tasks[task].present.standbys.push(at),
                }
            }
            states.extend(member.offsets.iter().map(|(task, offset)| (Reverse(*offset), at, task)));
        }
        states.sort_unstable();
        for (_, member, task) in states {
            if let Ok(task) = tasks.binary_search(task) {
                problem.tasks[task].warm.push(member);
            }
        }
        Input { problem, members, tasks }
    }

    fn set_targets(&mut self, input: &Input, placements: &[Placement]) {
        let note = self.targeted(input, placements);
        let mut targets: BTreeMap<&str, BTreeSet<_>> = BTreeMap::new();
        for (task, placement) in input.tasks.iter().zip(placements) {
            let active = placement.active.iter().map(|member| (member, Role::Active));
            for (member, role) in active.chain(placement.standbys.iter().map(|member| (member, Role::Standby))) {
                targets.entry(&input.members[*member]).or_default().insert((role, *task));
            }
        }
        let mut changed = Vec::new();
        for (id, member) in &mut self.members {
            let target = targets.remove(id.as_str()).unwrap_or_default();
            if member.ownership.target != target {
                member.ownership.target = target;
                changed.push(id.clone());
            }
        }
        for id in changed {
            self.mark_changed(&id);
        }
        self.header.assignment_epoch = self.epoch;
        (self.is_dirty, self.is_rebalancing) = (true, true);
        self.departed.clear();
        self.notes.push(note);
    }

    /// The journal shows a task as its partition of the subtopology's first input topic.
    fn targeted(&self, input: &Input, placements: &[Placement]) -> Note {
        let owners = input.problem.tasks.iter().zip(placements).map(|(task, new)| (task.present.active, new.active));
        let moves = input.tasks.iter().zip(owners).filter(|(_, (from, to))| from != to);
        let moved = moves.clone().take(MOVED_MAX).map(|(task, (from, to))| {
            let departed = || self.departed.iter().find(|(_, target)| target.contains(&(Role::Active, *task)));
            MovedPartition {
                topic: inputs_of(&self.topology.subtopologies[task.0]).next().unwrap_or_default().to_owned(),
                partition: task.1,
                from: from.map(|at| &input.members[at]).or_else(|| Some(departed()?.0)).cloned().unwrap_or_default(),
                to: to.map(|at| input.members[at].clone()).unwrap_or_default(),
            }
        });
        let (moved, moved_count) = (moved.collect(), moves.count() as u32);
        Note::Targeted { epoch: self.epoch, protocol: "streams/sticky".to_owned(), moved, moved_count }
    }
}
