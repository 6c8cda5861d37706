//! Planned changes of leader, with a fault at each step (REPLICATION H1 to H5, invariants 56 and 57).
//!
//! Every [`World`] hands over and checks these invariants. This scenario makes handovers frequent, and aims faults at them.

mod checker;
mod faults;
mod leader;

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::{LeaderEpoch, Offset};
use thalweg_proto::SERVING_LEVEL_MIN;

pub use self::leader::HeldBatch;
use crate::checker::Violation;
use crate::nemesis::Fault;
use crate::plan::{Acks, MS, Plan};
use crate::rng::Rng;
use crate::world::World;

/// Runs one seed and appends its events to `trace`.
///
/// # Errors
/// The first invariant that was violated.
pub fn run(seed: u64, trace: Option<&mut Vec<String>>) -> Result<Reached, Violation> {
    let mut rng = Rng::new(seed).fork().fork().fork();
    let mut plan = draw_plan(&mut rng);
    if seed % 5 == 4 {
        plan.faults.insert(Fault::SlowBroker);
    }
    let mut world = World::with_plan(plan, rng, trace.is_some());
    world.handovers.fault_per_mille = world.rng.between(50, 400) as u32;

    let result = world.run();
    if let Some((trace, story)) = trace.zip(world.story) {
        trace.extend(story);
    }
    result.map(|()| world.handovers.reached)
}

/// The checker's and the faults' state.
#[derive(Default)]
pub struct Handovers {
    /// The chance of a fault at each step.
    fault_per_mille: u32,
    /// The network loses all ISR proposals until then, while heartbeats still renew the leases.
    pub proposals_lost_until: u64,
    /// The end of the acknowledged records.
    acked: BTreeMap<Leadership, Offset>,
    /// A stop ran out of time, so records may be lost.
    forced: BTreeSet<Leadership>,
    handed_over: BTreeSet<Leadership>,
    reached: Reached,
}

/// A partition and one of its leader epochs.
type Leadership = (usize, LeaderEpoch);

/// The situations that a seed has reached.
pub type Reached = BTreeSet<Situation>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Situation {
    HeldBatch,
    SecondAttempt,
    UnknownOutcome,
    ForcedStop,
    AwaitedRejoin,
    Fault(Step, Strike),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    Requested,
    Draining,
    Proposed,
    Elected,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Strike {
    Leader(Fault),
    Follower(Fault),
    LostProposals,
}

impl Step {
    pub const ALL: [Step; 4] = [Step::Requested, Step::Draining, Step::Proposed, Step::Elected];
}

impl Strike {
    pub const ALL: [Strike; 9] = [
        Strike::Leader(Fault::Kill),
        Strike::Leader(Fault::PowerCut),
        Strike::Leader(Fault::Pause),
        Strike::Leader(Fault::Failover),
        Strike::Follower(Fault::Kill),
        Strike::Follower(Fault::PowerCut),
        Strike::Follower(Fault::SlowDisk),
        Strike::Follower(Fault::CleanStop),
        Strike::LostProposals,
    ];
}

fn draw_plan(rng: &mut Rng) -> Plan {
    let mut plan = Plan::draw(rng);
    plan.groups.sizes.clear();
    plan.producers = vec![Acks::All, Acks::Leader];
    if rng.chance(100) {
        plan.level = SERVING_LEVEL_MIN;
    }

    plan.faults = BTreeSet::from([Fault::Move, Fault::CleanStop, Fault::SlowDisk, Fault::Echo]);
    plan.preferred_leader_interval_ms = rng.between(300, 1_500) as u32;
    plan.network.loss_per_mille /= 4;
    plan.fault_time = rng.between(6_000, 10_000) * MS;
    plan
}
