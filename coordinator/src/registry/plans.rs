//! Rebalance plans. A plan is a set of moves, which the leading coordinator starts a few at a time.
//!
//! Only the plan itself is stored. Its progress is derived from the partitions, so a change of leader loses nothing.

use std::collections::BTreeSet;

use thalweg_model::{ErrorCode, NodeId, TopicId};
use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::elect_leaders_request::Election;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::{
    AutomaticPlan, EndPlan, KafkaError, PlanRecord, PlanRemoved, PlanStep, Reassignment, Record, StartAutomaticPlan,
    StartPlan,
};
use thalweg_proto::{AUTO_REBALANCE_KEY, LEVEL_OF_AUTO_REBALANCE};

use super::context::Context;
use super::election::Partition;
use super::leaders;
use super::outcome::Outcome;
use super::reassignment;
use super::replicas::election_records;
use super::state::{State, record_of_partition, topic_id};
use super::{error, features, handover, topic_values};

/// The progress of one step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// The partition is where it was when the plan was made.
    Waiting,
    Moving,
    Done,
    /// Another command has moved or deleted the partition meanwhile, so the step is skipped.
    Overtaken,
}

/// Starts a plan, if the cluster has not changed since it was computed.
pub(crate) fn start_plan(state: &State, context: &Context, command: &StartPlan) -> (Outcome, Vec<Record>) {
    let refuse = |code, message: String| (Outcome::Refused(error(code, message)), Vec::new());
    if let Some(plan) = state.plan() {
        let message = format!(
            "plan {} is under way; wait for its end (`thalweg rebalance status`), or `thalweg rebalance cancel`",
            plan.id
        );
        return refuse(ErrorCode::ReassignmentInProgress, message);
    }
    if command.steps.is_empty() {
        return refuse(ErrorCode::InvalidRequest, "a plan without moves is none".to_owned());
    }
    let mut seen = BTreeSet::new();
    for step in &command.steps {
        let is_first = seen.insert((&step.topic, step.partition));
        if let Err(refused) = check(state, context, step, is_first) {
            let message = format!("{}-{}: {}", step.topic, step.partition, refused.message);
            return (Outcome::Refused(KafkaError { message, ..refused }), Vec::new());
        }
    }
    let plan = PlanRecord { id: context.index, started_at_ms: context.time.0, steps: command.steps.clone() };
    (Outcome::Done, vec![Record { kind: Some(Kind::Plan(plan)) }])
}

/// As [`start_plan`], and records the cause.
pub(super) fn start_automatic(state: &State, context: &Context, command: StartAutomaticPlan) -> (Outcome, Vec<Record>) {
    if !is_automatic_on(state) {
        return (
            Outcome::Refused(error(ErrorCode::InvalidRequest, format!("{AUTO_REBALANCE_KEY} is off"))),
            Vec::new(),
        );
    }
    let entry = AutomaticPlan {
        id: context.index,
        started_at_ms: context.time.0,
        cause: command.cause,
        move_count: command.steps.len() as u64,
        bytes: command.steps.iter().map(|step| step.bytes).fold(0, u64::saturating_add),
    };
    let (outcome, mut records) = start_plan(state, context, &StartPlan { steps: command.steps });
    if !records.is_empty() {
        let mut history = state.automatic_plans.as_ref().clone();
        history.plans.drain(..history.plans.len().saturating_sub(AUTOMATIC_PLANS_MAX - 1));
        history.plans.push(entry);
        records.push(Record { kind: Some(Kind::AutomaticPlans(history)) });
    }
    (outcome, records)
}

pub(crate) fn is_automatic_on(state: &State) -> bool {
    let value = state.config(Resource::Broker, "").and_then(|set| set.get(AUTO_REBALANCE_KEY));
    has_automatic(state) && value.is_some_and(|text| text.trim().eq_ignore_ascii_case("true"))
}

/// Refuses the properties of `rebalance.auto` while they would have no effect.
pub(super) fn check_automatic_level(state: &State, configs: &[Record]) -> Result<(), KafkaError> {
    for record in configs.iter().filter(|_| !has_automatic(state)) {
        if let Some(Kind::Config(config)) = &record.kind
            && config.value.is_some()
            && config.key.starts_with(AUTO_REBALANCE_KEY)
        {
            return Err(topic_values::not_finalized(&config.key, LEVEL_OF_AUTO_REBALANCE));
        }
    }
    Ok(())
}

fn has_automatic(state: &State) -> bool {
    state.feature_level(features::VERSION) >= LEVEL_OF_AUTO_REBALANCE
}

/// Ends a plan, and gives its partitions their preferred leaders. A cancelled plan cancels its moves in progress
/// instead.
pub(crate) fn end_plan(state: &State, context: &Context, command: &EndPlan) -> (Outcome, Vec<Record>) {
    let Some(plan) = state.plan().filter(|plan| command.id == 0 || plan.id == command.id) else {
        let message = "there is no plan under way".to_owned();
        return (Outcome::Refused(error(ErrorCode::NoReassignmentInProgress, message)), Vec::new());
    };
    let mut records = vec![Record { kind: Some(Kind::PlanRemoved(PlanRemoved { id: plan.id })) }];
    for step in &plan.steps {
        let Some((topic, partition)) = found(state, step) else { continue };
        match progress(state, step) {
            Progress::Moving if command.cancel => {
                let back = Reassignment { cancel: true, replicas: Vec::new(), ..wanted(step) };
                let next = reassignment::decide(state, context, &back, true, false).ok().and_then(|(_, next)| next);
                records.extend(next.map(|next| record_of_partition(topic, step.partition, &next)));
            }
            Progress::Done => {
                if let Ok(next) = leaders::decide(state, context, Election::Preferred, topic, partition) {
                    records.extend(election_records(state, topic, step.partition, &next));
                }
            }
            Progress::Moving | Progress::Waiting | Progress::Overtaken => {}
        }
    }
    (Outcome::Done, records)
}

/// The plan's moved partitions whose preferred replica could lead, but needs a handover first.
pub(crate) fn awaited_handovers(state: &State, context: &Context, plan: &PlanRecord) -> Vec<(TopicId, i32)> {
    let awaited = |step: &PlanStep| {
        let (topic, partition) = found(state, step).filter(|_| progress(state, step) == Progress::Done)?;
        partition.kept_leader(handover::succession(state))?;
        leaders::decide(state, context, Election::Preferred, topic, partition).ok().map(|_| (topic, step.partition))
    };
    plan.steps.iter().filter_map(awaited).collect()
}

pub(crate) fn progress(state: &State, step: &PlanStep) -> Progress {
    let Some((_, partition)) = found(state, step) else { return Progress::Overtaken };
    let to = ids(&step.to);
    if partition.is_moving() {
        return if partition.target() == to { Progress::Moving } else { Progress::Overtaken };
    }
    if partition.replicas == to {
        Progress::Done
    } else if partition.replicas == ids(&step.from) {
        Progress::Waiting
    } else {
        Progress::Overtaken
    }
}

/// The move that a step begins.
pub(crate) fn wanted(step: &PlanStep) -> Reassignment {
    let PlanStep { topic, partition, to, .. } = step.clone();
    Reassignment { topic, partition, replicas: to, cancel: false }
}

fn check(state: &State, context: &Context, step: &PlanStep, is_first: bool) -> Result<(), KafkaError> {
    let changed = |message: &str| {
        let message = format!("{message}; make a new plan: `thalweg rebalance plan`");
        Err(error(ErrorCode::InvalidRequest, message))
    };
    let Some((_, partition)) = found(state, step) else {
        return changed("the topic that the plan was made for is gone, or has no such partition");
    };
    if partition.is_moving() {
        return changed("it is being moved already");
    }
    if partition.replicas != ids(&step.from) {
        return changed("its replicas are others than when the plan was made");
    }
    if let Some(dead) = step.to.iter().find(|id| !step.from.contains(id) && !state.is_eligible(NodeId(**id))) {
        return changed(&format!("broker {dead}, which it is to go to, is not alive"));
    }
    // Runs all the checks of a single move.
    reassignment::decide(state, context, &wanted(step), is_first, false).map(drop)
}

fn found<'a>(state: &'a State, step: &PlanStep) -> Option<(TopicId, &'a Partition)> {
    let id = topic_id(&step.topic_id).ok()?;
    let is_named = state.topic_name(id) == Some(step.topic.as_str());
    is_named.then(|| state.partition(id, step.partition)).flatten().map(|partition| (id, partition))
}

fn ids(numbers: &[i32]) -> Vec<NodeId> {
    numbers.iter().copied().map(NodeId).collect()
}

const AUTOMATIC_PLANS_MAX: usize = 20;
