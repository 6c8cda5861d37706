//! Admits drains, and carries them to their end. Pure.
//!
//! A broker's mark is all that a drain needs. The command that sets it usually starts the plan too. The leader
//! does what is left if that command is interrupted, meets another plan, or loses a broker.

mod moves;

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::collect::CollectTree;
use thalweg_model::{MonoTime, NodeId, TopicId};
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{AlterReassignmentsRequest, DiskReport, Reassignment, StartPlan};

use self::moves::Round;
use super::retirement::successor;
use crate::registry::election::Partition;
use crate::registry::marks;
use crate::registry::plans::wanted;
use crate::registry::state::State;

/// The observations of the current leader of the coordinators.
#[derive(Debug, Default)]
pub(crate) struct Drains {
    leaving: BTreeSet<NodeId>,
    /// A round may read all partitions.
    next_round: Option<MonoTime>,
    /// Since the last round.
    has_seen_plan: bool,
    /// As of the last check. Withdrawals that are still needed were refused, and wait for the next round.
    withdrawn: Vec<Reassignment>,
    /// The brokers that would take replicas but are down or send no disk report, and until when each is awaited.
    away: BTreeMap<NodeId, MonoTime>,
}

impl Drains {
    /// The commands that the drains need now.
    pub(crate) fn look(&mut self, now: MonoTime, state: &State, disks: &BTreeMap<NodeId, DiskReport>) -> Vec<Kind> {
        let leaving: BTreeSet<NodeId> = unfinished(state).collect_tree();
        if leaving != self.leaving {
            *self = Drains { leaving, next_round: Some(now.plus_ms(ROUND_MS)), ..Drains::default() };
        }
        self.has_seen_plan |= state.plan().is_some();
        let is_round = self.next_round.is_some_and(|due| due <= now);
        let before = std::mem::replace(&mut self.withdrawn, withdrawals(state));
        let mut commands = Vec::new();
        if is_round || before != self.withdrawn {
            commands.extend(reassign(self.withdrawn.clone()));
        }
        if is_round {
            self.next_round = Some(now.plus_ms(ROUND_MS));
            let round = Round { state, disks, awaited: self.awaited(now, state, disks) };
            // A move may never end while it keeps a replica on a dead broker.
            let is_stuck = |id: NodeId, partition: &Partition| {
                let is_kept = !partition.adding.contains(&id) && !partition.removing.contains(&id);
                partition.is_moving() && is_kept && !state.is_eligible(id)
            };
            commands.extend(reassign(round.steps(is_stuck).iter().map(wanted).collect()));
            if !std::mem::take(&mut self.has_seen_plan) {
                let steps = round.steps(|_, partition| !partition.is_moving());
                commands.extend((!steps.is_empty()).then_some(Kind::StartPlan(StartPlan { steps })));
            }
        }
        commands
    }

    fn awaited(&mut self, now: MonoTime, state: &State, disks: &BTreeMap<NodeId, DiskReport>) -> Vec<NodeId> {
        let before = std::mem::take(&mut self.away);
        for (id, _) in state.brokers().filter(|(_, broker)| !marks::is_closed(broker)) {
            if !state.is_eligible(id) || !disks.contains_key(&id) {
                self.away.insert(id, before.get(&id).copied().unwrap_or(now.plus_ms(RESTART_MS)));
            }
        }
        self.away.iter().filter(|(_, until)| now < **until).map(|(id, _)| *id).collect()
    }
}

/// The draining brokers that hold replicas.
pub(crate) fn unfinished(state: &State) -> impl Iterator<Item = NodeId> {
    state.brokers().filter(|(id, broker)| broker.draining && state.replica_count(*id) > 0).map(|(id, _)| id)
}

/// # Errors
/// A running drain needs one of the brokers `ids`, or the place that their replicas would take.
pub(crate) fn check_drain(state: &State, ids: &[NodeId]) -> Result<(), String> {
    // Replacing a dead broker is more urgent than any drain.
    let live: Vec<NodeId> = ids.iter().copied().filter(|id| state.is_eligible(*id)).collect();
    let (before, after) = (Places::without(state, &[]), Places::without(state, &live));
    for other in unfinished(state).filter(|other| !ids.contains(other)) {
        if let Some((topic, index, _)) = state.partitions_on(other).find(|(.., one)| before.fit(one) && !after.fit(one))
        {
            return Err(format!(
                "broker {other} is draining, and too few brokers would be left for {}-{index}; start another broker, or run \
                 `thalweg broker undrain {other}`",
                state.topic_name(topic).unwrap_or_default()
            ));
        }
    }
    Ok(())
}

/// # Errors
/// As [`check_drain`], or a replica of the brokers has no other place.
pub(crate) fn check_removal(state: &State, ids: &[NodeId]) -> Result<(), String> {
    check_drain(state, ids)?;
    let places = Places::without(state, ids);
    if places.open.is_empty() && !ids.is_empty() {
        return Err("no broker that takes replicas would be left; start or uncordon one".to_owned());
    }
    for id in ids {
        let mut held = state.partitions_on(*id);
        if let Some((topic, index, _)) = held.find(|(.., one)| !one.adding.contains(id) && !places.fit(one)) {
            return Err(format!(
                "{}-{index} cannot leave broker {id}, because too few other brokers take replicas; start or uncordon one",
                state.topic_name(topic).unwrap_or_default()
            ));
        }
    }
    Ok(())
}

struct Places {
    open: BTreeSet<NodeId>,
    leaving: BTreeSet<NodeId>,
}

impl Places {
    /// As if the brokers `ids` were draining too.
    fn without(state: &State, ids: &[NodeId]) -> Places {
        let open = state.brokers().map(|(id, _)| id).filter(|id| state.takes_replicas(*id) && !ids.contains(id));
        Places { open: open.collect(), leaving: unfinished(state).chain(ids.iter().copied()).collect() }
    }

    fn fit(&self, partition: &Partition) -> bool {
        let needs_open = |id: &NodeId| self.leaving.contains(id) || self.open.contains(id);
        partition.target().into_iter().filter(needs_open).count() <= self.open.len()
    }
}

/// The partitions of draining brokers, except those that go to the broker's successor.
fn held(state: &State, is_chosen: impl Fn(NodeId, &Partition) -> bool) -> BTreeMap<(TopicId, i32), &Partition> {
    let mut held = BTreeMap::new();
    for id in unfinished(state) {
        let successor = successor(state, id);
        for (topic, index, partition) in state.partitions_on(id) {
            if is_chosen(id, partition) && successor.is_none_or(|new| partition.target().contains(&new)) {
                held.insert((topic, index), partition);
            }
        }
    }
    held
}

/// Takes back the copies to draining brokers. The replicas that they were to replace stay, and the rest of each move goes on.
fn withdrawals(state: &State) -> Vec<Reassignment> {
    // A target may not name a cordoned newcomer either.
    let is_closed = |id: NodeId| state.broker(id).is_some_and(marks::is_closed);
    let withdraw = |((topic, index), partition): ((TopicId, i32), &Partition)| {
        let mut replaced = partition.removing.clone();
        replaced.retain(|id| !partition.adding.contains(id));
        replaced.sort_by_key(|id| partition.isr.contains(id));
        let kept = |id: NodeId| if partition.adding.contains(&id) && is_closed(id) { replaced.pop() } else { Some(id) };
        let replicas = partition.target().into_iter().filter_map(kept).map(|id| id.0).collect();
        Some(Reassignment { topic: state.topic_name(topic)?.to_owned(), partition: index, replicas, cancel: false })
    };
    // Without a leader, even an unfinished copy may be the best that is left.
    let arriving = held(state, |id, partition| {
        partition.adding.contains(&id) && !partition.removing.contains(&id) && partition.leader.is_some()
    });
    arriving.into_iter().filter_map(withdraw).take(STEPS_MAX).collect()
}

fn reassign(partitions: Vec<Reassignment>) -> Option<Kind> {
    let request = AlterReassignmentsRequest { partitions, fixed_replication_factor: false };
    (!request.partitions.is_empty()).then_some(Kind::AlterReassignments(request))
}

/// Also the time that a command has to start its own plan.
const ROUND_MS: u64 = 10_000;
/// How long a replica waits for a broker in a better rack.
const RESTART_MS: u64 = 300_000;
/// Of one command; the rest comes with the next.
const STEPS_MAX: usize = 2_000;
