//! Computes a plan with its cost and risk, and starts it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use thalweg_client::admin::Admin;
use thalweg_client::admin::placement::{Order, PlanStep};
use thalweg_common::format::bytes;
use thalweg_coordinator::planner::{self, Cluster, Goals, Move, Reason};
use thalweg_inspect::log_dirs::DirMove;
use thalweg_model::collect::CollectTree;
use thalweg_model::{ErrorCode, NodeId};

use super::log_dirs;
use super::progress::skip_deleted;
use super::shares::{ShareChange, limits, shares};
use super::situation::Situation;
use crate::Notes;
use crate::failure::Failure;

/// The input of `apply`. An unknown key is an error, because ignoring it would not do what the file's author meant.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct PlanFile {
    version: u32,
    cluster_id: String,
    pub steps: Vec<PlanStep>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub log_dir_moves: Vec<DirMove>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    Racks,
    Replicas,
    Bytes,
    Traffic,
    Leaders,
}

impl Goal {
    pub const ALL: [Goal; 5] = [Goal::Racks, Goal::Replicas, Goal::Bytes, Goal::Traffic, Goal::Leaders];

    pub fn name(self) -> &'static str {
        match self {
            Goal::Racks => "racks",
            Goal::Replicas => "replicas",
            Goal::Bytes => "bytes",
            Goal::Traffic => "traffic",
            Goal::Leaders => "leaders",
        }
    }
}

/// Moves, and what cannot move, in words.
pub struct Moves {
    pub steps: Vec<PlanStep>,
    pub stuck: Vec<String>,
    pub brokers: Vec<ShareChange>,
    /// The imbalance that is left, and its cause.
    pub limits: Vec<String>,
}

pub fn goals(wanted: &[Goal]) -> Goals {
    Goals {
        racks: wanted.contains(&Goal::Racks),
        replicas: wanted.contains(&Goal::Replicas),
        bytes: wanted.contains(&Goal::Bytes),
        traffic: wanted.contains(&Goal::Traffic),
        leaders: wanted.contains(&Goal::Leaders),
    }
}

/// The moves that bring the cluster nearest to the goals; replicas leave brokers that drain in any case.
pub fn plan_moves(situation: &Situation, goals: Goals, grow_to: usize) -> Moves {
    let (names, mut cluster) = (situation.names(), situation.cluster(grow_to));
    if !goals.bytes {
        cluster.brokers.iter_mut().for_each(|broker| broker.excess_bytes = 0);
    }
    let plan = planner::compute(&cluster, goals);

    let full = Vec::from_iter(cluster.brokers.iter().filter(|broker| broker.excess_bytes > 0).map(|broker| broker.id));
    let reason = |one: &Move| match full.iter().find(|id| one.from.contains(id) && !one.to.contains(id)) {
        Some(id) if one.reason == Reason::Bytes => format!("a disk of broker {id} is too full"),
        Some(_) | None => one.reason.text().to_owned(),
    };
    let ids: BTreeMap<&str, &str> =
        situation.report.topics.iter().map(|topic| (topic.name.as_str(), topic.id.as_str())).collect_tree();
    let numbers = |nodes: &[NodeId]| nodes.iter().map(|id| id.0).collect::<Vec<_>>();
    let steps = plan.moves.iter().filter_map(|one| {
        let (topic, partition) = *names.get(one.partition)?;
        Some(PlanStep {
            topic: topic.to_owned(),
            topic_id: ids.get(topic).copied().unwrap_or_default().to_owned(),
            partition,
            bytes: one.newcomers().map(|to| situation.copied_bytes(topic, partition, to)).sum(),
            from: numbers(&one.from),
            to: numbers(&one.to),
            reason: reason(one),
            progress: None,
        })
    });
    let stuck = plan.stuck.iter().filter_map(|stuck| {
        let (topic, partition) = *names.get(stuck.partition)?;
        Some(match stuck.broker {
            Some(broker) => format!(
                "{topic}-{partition} cannot leave broker {broker}: every other broker holds a replica of it already, is dead, \
                 cordoned or draining"
            ),
            None => format!("{topic}-{partition} cannot get another replica: there is no broker that could take it"),
        })
    });

    let brokers = shares(&cluster, &plan.moves, situation.knows_traffic());
    let mut limits = limits(&cluster, &names, &brokers, goals);
    limits.extend(disk_limits(situation, &cluster, &plan.moves, goals));
    Moves { steps: steps.collect(), stuck: stuck.collect(), brokers, limits }
}

/// The brokers that must take more than fits, and those that balancing had to pass over.
fn disk_limits(situation: &Situation, cluster: &Cluster, moves: &[Move], goals: Goals) -> Vec<String> {
    let mut arriving: BTreeMap<NodeId, u64> = BTreeMap::new();
    for one in moves {
        one.newcomers()
            .for_each(|id| *arriving.entry(id).or_default() += cluster.partitions[one.partition].copied_bytes);
    }
    let limits = cluster.brokers.iter().filter(|broker| broker.is_open).filter_map(|broker| {
        let (id, needed) = (broker.id, arriving.get(&broker.id).copied().unwrap_or(0));
        if needed > broker.room_bytes {
            let (needed, room) = (bytes(needed), bytes(broker.room_bytes));
            return Some(format!(
                "broker {id} would receive {needed} and has room for {room}; add space or a broker first"
            ));
        }
        let percent = situation.fill_percent(id).filter(|_| broker.spare_bytes == 0 && goals != Goals::NONE)?;
        Some(format!("a disk of broker {id} is {percent} % full, so balancing copies nothing to that broker"))
    });
    limits.collect()
}

/// A plan with its cost and risk, as if broker `drain` were draining. Changes nothing.
pub async fn preview(
    admin: &Admin,
    wanted: &[Goal],
    drain: Option<i32>,
    notes: &mut Notes,
) -> Result<PlanView, Failure> {
    let mut situation = Situation::fetch(admin, wanted.contains(&Goal::Traffic), notes).await?;
    if let Some(id) = drain {
        let broker = situation.report.brokers.iter_mut().find(|broker| broker.id == id);
        broker.ok_or_else(|| Failure::not_found(format!("there is no broker {id}")))?.is_draining = true;
    }
    let Moves { steps, stuck, brokers, limits } = plan_moves(&situation, goals(wanted), 0);
    Ok(PlanView {
        brokers,
        seconds: seconds(&steps, situation.report.move_rate),
        risk: risk(&situation, &steps),
        stuck,
        limits,
        plan: PlanFile::new(&situation, steps),
    })
}

#[derive(Serialize)]
pub struct PlanView {
    pub brokers: Vec<ShareChange>,
    pub seconds: u64,
    pub risk: String,
    pub stuck: Vec<String>,
    pub limits: Vec<String>,
    pub plan: PlanFile,
}

/// The time that the broker takes that is given most.
pub fn seconds(steps: &[PlanStep], rate: u64) -> u64 {
    let mut given: BTreeMap<i32, u64> = BTreeMap::new();
    for step in steps {
        let count = step.newcomers().count().max(1) as u64;
        step.newcomers().for_each(|id| *given.entry(id).or_default() += step.bytes / count);
    }
    given.into_values().max().unwrap_or(0).div_ceil(rate.max(1))
}

/// Moves never take in-sync replicas away before others are there. What lacks some already is a risk all the same.
pub fn risk(situation: &Situation, steps: &[PlanStep]) -> String {
    let named: BTreeSet<(&str, i32)> = steps.iter().map(|step| (step.topic.as_str(), step.partition)).collect_tree();
    let mut tight = Vec::new();
    for topic in &situation.report.topics {
        for (index, partition) in (0..).zip(&topic.partitions) {
            let needed = topic.min_isr_of(partition.replicas.len());
            if named.contains(&(&topic.name, index)) && partition.isr.len() <= needed {
                tight.push(format!("{}-{index}", topic.name));
            }
        }
    }
    if tight.is_empty() {
        return "min-ISR risk: none; every partition has an in-sync replica to spare throughout".to_owned();
    }
    let count = tight.len();
    tight.truncate(5);
    let more = if count > tight.len() { ", ..." } else { "" };
    format!(
        "min-ISR risk: {count} partitions have no in-sync replica to spare, now as during the move; if one of their brokers dies, \
         acks=all waits: {}{more}",
        tight.join(", ")
    )
}

impl PlanFile {
    pub fn new(situation: &Situation, steps: Vec<PlanStep>) -> PlanFile {
        PlanFile { version: VERSION, cluster_id: situation.report.cluster_id.clone(), steps, log_dir_moves: Vec::new() }
    }

    /// Adds moves between log directories, except those of replicas that leave their broker.
    pub fn add_log_dir_moves(&mut self, moves: Vec<DirMove>) {
        let targets =
            BTreeMap::from_iter(self.steps.iter().map(|step| ((step.topic.as_str(), step.partition), &step.to)));
        let stays =
            |one: &DirMove| targets.get(&(one.topic.as_str(), one.partition)).is_none_or(|to| to.contains(&one.broker));
        self.log_dir_moves.extend(moves.into_iter().filter(stays));
    }

    /// Starts the moves, if there are any. Removes those of topics that have been deleted.
    pub async fn start(&mut self, admin: &Admin, notes: &mut Notes) -> Result<(), Failure> {
        self.check(&admin.placement().await?.cluster_id)?;
        while !self.steps.is_empty() {
            match admin.order(&Order::Start { steps: self.steps.clone() }).await {
                Err(refusal) if refusal.code() == Some(ErrorCode::InvalidRequest) => {
                    let report = thalweg_calls::confirmed_placement(admin, |_| true).await?;
                    notes.push(skip_deleted(&report, &mut self.steps).ok_or(refusal)?);
                }
                result => {
                    result?;
                    break;
                }
            }
        }
        log_dirs::start(admin, &self.log_dir_moves, notes).await
    }

    /// # Errors
    /// It is for another cluster, or of another version.
    pub fn check(&self, cluster_id: &str) -> Result<(), Failure> {
        if self.version != VERSION {
            let message = format!(
                "the plan has version {}, but only {VERSION} is supported; run `thalweg rebalance plan` again",
                self.version
            );
            return Err(Failure::usage(message));
        }
        if self.cluster_id != cluster_id {
            let message = format!(
                "the plan is for cluster {}, this is {cluster_id}; select that cluster with -b",
                self.cluster_id
            );
            return Err(Failure::usage(message));
        }
        Ok(())
    }
}

const VERSION: u32 = 1;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_takes_the_time_of_all_that_comes_to_it() {
        let step = |from: &[i32], to: &[i32], bytes| PlanStep {
            from: from.into(),
            to: to.into(),
            bytes,
            ..PlanStep::default()
        };
        let steps = [step(&[1], &[2], 100), step(&[1], &[2, 3], 100), step(&[1, 2], &[2, 1], 0)];
        assert_eq!(seconds(&steps, 10), 15, "150 bytes come to broker 2");
    }
}
