//! Executes a plan: starts its moves a few at a time, and ends it when all are done.
//!
//! Only the registries outlast the leadership, and the next leader continues from them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use thalweg_model::{MonoTime, NodeId};
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{AlterReassignmentsRequest, EndPlan, PlanRecord, PlanStep, Reassignment};

use super::events::Effect;
use super::{Purpose, Session};
use crate::registry::Machine;
use crate::registry::leaders::HANDOVER_WAIT;
use crate::registry::outcome::Outcome;
use crate::registry::plans::{Progress, awaited_handovers, progress, wanted};
use crate::registry::state::State;

/// This leader's state of the plan in progress.
#[derive(Debug, Default)]
pub(super) struct PlanRun {
    /// A command of the plan is under way.
    is_settling: bool,
    /// The plan to which the other fields refer.
    id: u64,
    /// The moves whose start was refused. They are skipped.
    refused: BTreeSet<(String, i32)>,
    steps: OpenSteps,
    /// Set when all moves are done, and the leaders have been asked to hand over.
    handovers_until: Option<MonoTime>,
    /// While there is a plan.
    next_look: Option<MonoTime>,
}

impl PlanRun {
    pub(super) fn restore(machine: &Machine, now: MonoTime) -> PlanRun {
        PlanRun { next_look: machine.state().plan().map(|_| now), ..PlanRun::default() }
    }

    pub(super) fn next_deadline(&self) -> Option<MonoTime> {
        self.next_look.filter(|_| !self.is_settling)
    }
}

impl Session {
    pub(super) fn tick_plan(&mut self, now: MonoTime, machine: &Machine, out: &mut Vec<Effect>) {
        let run = &mut self.plan;
        let Some(plan) = machine.state().plan() else {
            *run = PlanRun { is_settling: run.is_settling, ..PlanRun::default() };
            return;
        };
        if run.is_settling || run.next_look.is_some_and(|due| now < due) {
            return;
        }
        run.next_look = Some(now.plus_ms(LOOK_INTERVAL_MS));
        if run.id != plan.id {
            *run = PlanRun { id: plan.id, next_look: run.next_look, ..PlanRun::default() };
        }
        match run.steps.next(machine.state(), plan, &run.refused) {
            Next::Wait => {}
            Next::Begin(partitions) => {
                run.is_settling = true;
                let request = AlterReassignmentsRequest { partitions, fixed_replication_factor: false };
                self.propose(Purpose::PlanMoves, Kind::AlterReassignments(request), out);
            }
            Next::End => self.end_plan(now, machine, plan, out),
        }
    }

    /// Ends the plan once its partitions have their preferred leaders. Handovers that take too long go on after its end.
    fn end_plan(&mut self, now: MonoTime, machine: &Machine, plan: &PlanRecord, out: &mut Vec<Effect>) {
        let awaited = awaited_handovers(machine.state(), &self.context(machine), plan);
        match self.plan.handovers_until {
            None if !awaited.is_empty() => {
                self.plan.handovers_until = Some(now.plus(HANDOVER_WAIT));
                self.elect_preferred_in(machine.state(), &awaited, out);
            }
            Some(until) if !awaited.is_empty() && now < until => {}
            None | Some(_) => {
                self.plan.is_settling = true;
                self.propose(Purpose::PlanEnd, Kind::EndPlan(EndPlan { id: plan.id, cancel: false }), out);
            }
        }
    }

    pub(super) fn plan_moves_settled(&mut self, outcome: Outcome) {
        self.plan.is_settling = false;
        if let Outcome::Reassigned(answers) = outcome {
            let refused =
                answers.into_iter().filter(|answer| answer.error.as_ref().is_some_and(|error| error.code != 0));
            self.plan.refused.extend(refused.map(|answer| (answer.topic, answer.partition)));
        }
    }

    pub(super) fn plan_ended(&mut self) {
        self.plan.is_settling = false;
    }
}

/// What a plan needs now.
#[derive(Debug, PartialEq)]
enum Next {
    Wait,
    Begin(Vec<Reassignment>),
    End,
}

/// The unfinished steps by their position in the plan, so that a check does not read the whole plan.
#[derive(Debug, Default)]
struct OpenSteps {
    begun: Vec<usize>,
    /// By the brokers that copy the partition. No queue is empty.
    waiting: BTreeMap<Vec<NodeId>, VecDeque<usize>>,
}

impl OpenSteps {
    fn next(&mut self, state: &State, plan: &PlanRecord, refused: &BTreeSet<(String, i32)>) -> Next {
        let begun = std::mem::take(&mut self.begun);
        self.read(state, plan, refused, begun.into_iter());
        if self.is_empty() {
            // Also before the end: an operator may have moved a partition back.
            self.read(state, plan, refused, 0..plan.steps.len());
        }
        if self.is_empty() {
            return Next::End;
        }
        let mut load = Load::default();
        self.begun.iter().for_each(|position| load.add(&plan.steps[*position]));
        let mut moves = Vec::new();
        self.waiting.retain(|_, queue| {
            let fits = |load: &Load, position: usize| load.has_room(&plan.steps[position]);
            while let Some(position) =
                queue.front().copied().filter(|at| moves.len() < BEGUN_AT_ONCE_MAX && fits(&load, *at))
            {
                queue.pop_front();
                let step = &plan.steps[position];
                match progress(state, step) {
                    Progress::Waiting => moves.push(wanted(step)),
                    Progress::Moving => {}
                    Progress::Done | Progress::Overtaken => continue,
                }
                load.add(step);
                self.begun.push(position);
            }
            !queue.is_empty()
        });
        if moves.is_empty() { Next::Wait } else { Next::Begin(moves) }
    }

    /// Takes in those of the steps that are unfinished, ahead of the waiting ones.
    fn read(
        &mut self,
        state: &State,
        plan: &PlanRecord,
        refused: &BTreeSet<(String, i32)>,
        positions: impl DoubleEndedIterator<Item = usize>,
    ) {
        for position in positions.rev() {
            let step = &plan.steps[position];
            match progress(state, step) {
                Progress::Moving => self.begun.push(position),
                Progress::Waiting if !refused.contains(&(step.topic.clone(), step.partition)) => {
                    self.waiting.entry(newcomers(step).collect()).or_default().push_front(position);
                }
                Progress::Waiting | Progress::Done | Progress::Overtaken => {}
            }
        }
    }

    fn is_empty(&self) -> bool {
        self.begun.is_empty() && self.waiting.is_empty()
    }
}

/// The copies under way, by broker. The preferred leader counts as the sender.
#[derive(Default)]
struct Load {
    arriving: BTreeMap<NodeId, usize>,
    sending: BTreeMap<Option<i32>, usize>,
}

impl Load {
    fn add(&mut self, step: &PlanStep) {
        newcomers(step).for_each(|id| *self.arriving.entry(id).or_default() += 1);
        *self.sending.entry(step.from.first().copied()).or_default() += usize::from(newcomers(step).next().is_some());
    }

    /// True for a step that only reorders replicas.
    fn has_room(&self, step: &PlanStep) -> bool {
        let can_send = self.sending.get(&step.from.first().copied()).is_none_or(|count| *count < SENDS_PER_BROKER_MAX);
        newcomers(step)
            .all(|id| can_send && self.arriving.get(&id).is_none_or(|count| *count < ARRIVALS_PER_BROKER_MAX))
    }
}

/// Brokers that copy the partition.
fn newcomers(step: &PlanStep) -> impl Iterator<Item = NodeId> + '_ {
    step.to.iter().filter(|id| !step.from.contains(id)).map(|id| NodeId(*id))
}

const LOOK_INTERVAL_MS: u64 = 200;
/// Partitions that one broker sends at a time.
const SENDS_PER_BROKER_MAX: usize = 64;
/// The most replicas that one broker receives at a time. They share its throttle, so more would only make all of them
/// finish later.
const ARRIVALS_PER_BROKER_MAX: usize = 4;
/// Moves that one command begins.
const BEGUN_AT_ONCE_MAX: usize = 256;
