//! Simulates one streams group (KIP-1071) on the production registry, session and assignor (invariants 24 and 25).
//!
//! Each topic has a subtopology of the same name. The second one has a store, and so gets standby tasks.

mod thread;

use std::collections::{BTreeMap, BTreeSet};

use thalweg_coordinator::session::events::{Call, Event};
use thalweg_proto::v1::{self, CommitOffset, GroupCommit, StreamsSettings};

use super::coordinator::Coordinator;
use super::{END_MS, FAULTS_END_MS, GROUP, SESSION_MS, STEP_MS, TOPICS, position, slot};
use crate::checker::Violation;
use crate::rng::Rng;
use thread::{Role, Task, Thread};

/// Runs one seed and appends its events to `trace`. Returns how often an active task changed its thread.
///
/// # Errors
/// The first invariant that was violated.
pub fn run(seed: u64, trace: Option<&mut Vec<String>>) -> Result<i64, Violation> {
    let mut rng = Rng::new(seed).fork();
    let mut scenario = Scenario {
        coordinator: Coordinator::new(&mut rng),
        settings: StreamsSettings {
            session_timeout_ms: SESSION_MS as u32,
            assignment_interval_ms: [0, 100, 400][rng.index(3)],
            standby_count: [0, 1, 2][rng.index(3)],
            member_count_max: 100,
            ..Default::default()
        },
        loss_per_mille: [10, 50, 200][rng.index(3)],
        threads: (0..rng.between(2, 5) as usize).map(|number| Thread::new(number, &mut rng)).collect(),
        owners: BTreeMap::new(),
        old_commits: Vec::new(),
        trace,
        rng,
    };
    while scenario.coordinator.now_ms < END_MS && !scenario.is_quiet() {
        scenario.step()?;
    }
    scenario.check_settled()?;
    Ok(scenario.owners.values().map(|(_, count)| count).sum())
}

struct Scenario<'a> {
    rng: Rng,
    settings: StreamsSettings,
    loss_per_mille: u32,
    coordinator: Coordinator,
    threads: Vec<Thread>,
    /// The member that last ran each task as active, and how many have done so.
    owners: BTreeMap<Task, (String, i64)>,
    /// Commits that were valid once. The offset is the task's number of owners at that time.
    old_commits: Vec<GroupCommit>,
    trace: Option<&'a mut Vec<String>>,
}

impl Scenario<'_> {
    fn step(&mut self) -> Result<(), Violation> {
        self.coordinator.now_ms += STEP_MS;
        self.coordinator.notify(Event::Tick);
        let now_ms = self.coordinator.now_ms;
        let is_faulty = now_ms < FAULTS_END_MS;
        if is_faulty && self.rng.chance(60) {
            self.fault();
        }
        if is_faulty && self.rng.chance(200) {
            let groups = self.rng.pick(&self.old_commits).cloned().into_iter().collect();
            self.coordinator.call(Call::Commit(v1::CommitRequest { groups }));
        }
        while self.rng.chance(if is_faulty { 450 } else { 700 }) {
            for stored in self.coordinator.advance() {
                let task = (position(&stored.topic), stored.partition);
                if stored.offset != self.owners[&task].1 {
                    return Err(violation(25, format!("a commit for {task:?} was stored after another member ran it")));
                }
            }
        }
        let loss_per_mille = if is_faulty { self.loss_per_mille } else { 0 };
        for thread in &mut self.threads {
            let code = thread.step(&mut self.coordinator, &self.settings, &mut self.rng, loss_per_mille);
            if let Some((trace, code)) = self.trace.as_mut().zip(code) {
                trace.push(format!("{now_ms} {code:?}: {thread:?}"));
            }
        }
        self.check_owners()
    }

    fn fault(&mut self) {
        let (rng, coordinator) = (&mut self.rng, &mut self.coordinator);
        let number = rng.index(self.threads.len());
        let thread = &mut self.threads[number];
        let name = match rng.below(10) {
            0..4 => {
                if rng.chance(700) {
                    thread.leave(coordinator, &self.settings);
                }
                *thread = Thread::new(number, rng);
                thread.paused_until_ms = coordinator.now_ms + rng.below(SESSION_MS);
                "restart"
            }
            4..6 => {
                thread.paused_until_ms = coordinator.now_ms + rng.below(2 * SESSION_MS);
                "pause"
            }
            6 => {
                coordinator.grow(0);
                "new partition"
            }
            _ => {
                coordinator.fail_over(rng);
                "failover"
            }
        };
        if let Some(trace) = &mut self.trace {
            trace.push(format!("{} {name}", coordinator.now_ms));
        }
    }

    fn check_owners(&mut self) -> Result<(), Violation> {
        let (mut active, mut local) = (BTreeSet::new(), BTreeSet::new());
        for thread in &self.threads {
            if let Some(code) = thread.fenced_with {
                return Err(violation(24, format!("{} got {code:?} within its session", thread.id)));
            }
            for &(role, task) in &thread.running {
                if !local.insert((thread.process, task)) {
                    return Err(violation(24, format!("process {} runs {task:?} twice", thread.process)));
                }
                if role == Role::Standby {
                    continue;
                }
                if !active.insert(task) {
                    return Err(violation(24, format!("{task:?} is active twice")));
                }
                let (owner, count) = self.owners.entry(task).or_default();
                if *owner != thread.id {
                    (*owner, *count) = (thread.id.clone(), *count + 1);
                }
                if self.rng.chance(10) {
                    let topic = TOPICS[task.0].to_owned();
                    self.old_commits.push(GroupCommit {
                        group_id: GROUP.to_owned(),
                        member_id: thread.id.clone(),
                        generation_id: thread.epoch,
                        offsets: vec![CommitOffset { topic, partition: task.1, offset: *count, ..Default::default() }],
                        ..Default::default()
                    });
                }
            }
        }
        Ok(())
    }

    fn is_quiet(&self) -> bool {
        self.coordinator.is_quiet(self.threads.iter().map(|thread| thread.paused_until_ms))
    }

    fn check_settled(&mut self) -> Result<(), Violation> {
        let counts = |role: Role| -> Vec<usize> {
            self.threads.iter().map(|thread| thread.running.iter().filter(|one| one.0 == role).count()).collect()
        };
        let (active, standby) = (counts(Role::Active), counts(Role::Standby));
        let task_count = self.coordinator.partitions().count();
        let share = task_count.div_ceil(self.threads.len());
        if active.iter().sum::<usize>() != task_count || active.iter().any(|count| *count > share) {
            return Err(violation(21, format!("the threads run {active:?} of {task_count} active tasks")));
        }
        let process_count = BTreeSet::from_iter(self.threads.iter().map(|thread| thread.process)).len();
        let store_count = self.coordinator.partitions().filter(|tp| slot(tp) == 1).count();
        let standby_count = store_count * (self.settings.standby_count as usize).min(process_count - 1);
        if standby.iter().sum::<usize>() != standby_count {
            return Err(violation(21, format!("the threads run {standby:?} of {standby_count} standby tasks")));
        }
        if !self.is_quiet() || !self.coordinator.is_stable("streams") {
            return Err(violation(21, "the group is not stable".to_owned()));
        }
        Ok(())
    }
}

fn violation(invariant: u8, message: String) -> Violation {
    Violation { invariant, message: format!("streams: {message}") }
}
