//! The progress of a running plan.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use thalweg_client::admin::Admin;
use thalweg_client::admin::placement::{PlacementReport, PlanStep, StepProgress};
use thalweg_inspect::placement::PlacedPartition;
use thalweg_model::{NodeId, TopicId};

use crate::broker::obstacles::first_names;

/// Counts of moves, and bytes.
#[derive(Debug, Default)]
pub struct PlanProgress {
    pub done: usize,
    pub moving: usize,
    pub waiting: usize,
    pub left_out: usize,
    pub bytes: u64,
    pub copied: u64,
    /// Target brokers that are down.
    pub waits_for: BTreeSet<i32>,
}

/// Counts the moves by state, and the bytes copied.
pub async fn progress_of(admin: &Admin, report: &PlacementReport, steps: &[PlanStep]) -> PlanProgress {
    let mut progress = PlanProgress::default();
    let mut arriving: BTreeMap<i32, Vec<&PlanStep>> = BTreeMap::new();
    for step in steps {
        progress.bytes += step.bytes;
        match seen(report, step) {
            StepProgress::Done => {
                progress.done += 1;
                progress.copied += step.bytes;
            }
            StepProgress::Moving => {
                progress.moving += 1;
                step.newcomers().for_each(|id| arriving.entry(id).or_default().push(step));
            }
            StepProgress::Waiting => progress.waiting += 1,
            StepProgress::Overtaken => progress.left_out += 1,
        }
    }
    for (id, steps) in arriving {
        if report.brokers.iter().any(|broker| broker.id == id && broker.is_fenced) {
            progress.waits_for.insert(id);
            continue;
        }
        // A broker that does not answer now has copied as much as before.
        let Ok(dirs) = admin.log_dirs(NodeId(id)).await else { continue };
        let mut sizes = BTreeMap::<(&str, i32), u64>::new();
        for (tp, size) in dirs.iter().flat_map(|dir| &dir.partitions) {
            *sizes.entry((tp.topic.as_str(), tp.partition.0)).or_default() += size;
        }
        for step in steps {
            let size = sizes.get(&(step.topic.as_str(), step.partition)).copied().unwrap_or(0);
            progress.copied += size.min(step.bytes / step.newcomers().count().max(1) as u64);
        }
    }
    progress
}

/// Infers a step's state from the placement. Its own `progress` may come from an earlier report.
pub fn seen(report: &PlacementReport, step: &PlanStep) -> StepProgress {
    let Some(partition) = partition_of(report, step) else { return StepProgress::Overtaken };
    let is_moving = !partition.adding.is_empty() || !partition.removing.is_empty();
    let is_there = partition.replicas.iter().filter(|id| !partition.removing.contains(id)).eq(&step.to);
    match (is_moving, is_there) {
        (true, true) => StepProgress::Moving,
        (false, true) => StepProgress::Done,
        (false, false) if partition.replicas == step.from => StepProgress::Waiting,
        (true | false, false) => StepProgress::Overtaken,
    }
}

fn partition_of<'a>(report: &'a PlacementReport, step: &PlanStep) -> Option<&'a PlacedPartition> {
    let topic = report.topics.iter().find(|topic| topic.name == step.topic && topic.id == step.topic_id)?;
    topic.partitions.get(usize::try_from(step.partition).ok()?)
}

/// A note that names the partitions whose planned leader has not taken over, because a plan does not wait long for that.
pub fn pending_leaders(report: &PlacementReport, steps: &[PlanStep]) -> Option<String> {
    let is_pending = |step: &&PlanStep| {
        let has_moved = step.to.first() != step.from.first() && seen(report, step) == StepProgress::Done;
        has_moved && partition_of(report, step).is_some_and(|partition| partition.leader.as_ref() != step.to.first())
    };
    let names =
        Vec::from_iter(steps.iter().filter(is_pending).map(|step| format!("{}-{}", step.topic, step.partition)));
    (!names.is_empty()).then(|| {
        format!(
            "the planned leader does not lead {} yet; a change of leader waits for followers that are behind, and for \
             the workers of an ordered queue",
            first_names(&names)
        )
    })
}

/// Removes the steps whose topics no longer exist, and returns a note that names those. `report` must be confirmed.
pub fn skip_deleted(report: &PlacementReport, steps: &mut Vec<PlanStep>) -> Option<String> {
    let ids = BTreeSet::from_iter(report.topics.iter().map(|topic| topic.id.as_str()));
    // An id that is none is a mistake in the plan, which the broker refuses.
    let is_deleted = |id: &str| !ids.contains(id) && TopicId::from_base64(id).is_some();
    let skipped = Vec::from_iter(steps.extract_if(.., |step| is_deleted(&step.topic_id)).map(|step| step.topic));
    let count = skipped.len();
    let topics = Vec::from_iter(BTreeSet::from_iter(skipped));
    (count > 0).then(|| format!("skipped {count} move(s) of deleted topics: {}", first_names(&topics)))
}

/// The running plan of `report` with its progress.
pub async fn status_view<'a>(admin: &Admin, report: &'a PlacementReport) -> StatusView<'a> {
    let Some(plan) = &report.plan else { return StatusView { plan: None, progress: None } };
    let progress = progress_of(admin, report, &plan.steps).await;
    let progress = ProgressView {
        age_ms: plan.age_ms,
        moves: plan.steps.len(),
        done: progress.done,
        moving: progress.moving,
        waiting: progress.waiting,
        left_out: progress.left_out,
        bytes: progress.bytes,
        copied_bytes: progress.copied,
        steps: &plan.steps,
    };
    StatusView { plan: Some(plan.id), progress: Some(progress) }
}

/// Both fields are `None` while no plan runs.
#[derive(Serialize)]
pub struct StatusView<'a> {
    pub plan: Option<u64>,
    #[serde(flatten)]
    pub progress: Option<ProgressView<'a>>,
}

#[derive(Serialize)]
pub struct ProgressView<'a> {
    pub age_ms: i64,
    pub moves: usize,
    pub done: usize,
    pub moving: usize,
    pub waiting: usize,
    pub left_out: usize,
    pub bytes: u64,
    pub copied_bytes: u64,
    pub steps: &'a [PlanStep],
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn only_a_made_move_whose_leader_has_not_changed_is_named() {
        let partitions =
            [(1, [2, 1]), (2, [2, 1]), (1, [1, 2])].map(|(id, ids)| json!({"leader": id, "replicas": ids}));
        let report = from_value(json!({"topics": [{"name": "jobs", "partitions": partitions}]})).unwrap();
        let step = |partition| PlanStep {
            topic: "jobs".into(),
            partition,
            from: vec![1, 2],
            to: vec![2, 1],
            ..PlanStep::default()
        };
        let steps = [0, 1, 2].map(step);
        assert!(pending_leaders(&report, &steps).unwrap().contains("lead jobs-0 yet"));
        assert_eq!(pending_leaders(&report, &steps[1..]), None);
    }
}
