//! Outages of the coordinators, during which leaders serve by their followers' grants (REPLICATION B10, invariants 54 and 55).
//!
//! It runs in a [`World`] of its own, so the histories of the kept seeds stay as they are.

mod checker;
pub(crate) mod faults;
pub(crate) mod grants;

use std::collections::BTreeMap;
use std::time::Duration;

use thalweg_model::LeaderEpoch;

use crate::checker::Violation;
use crate::nemesis::Fault;
use crate::plan::{Acks, MS, Plan};
use crate::rng::Rng;
use crate::world::World;

/// Runs one seed, adds to `reached`, and appends its events to `trace`.
///
/// # Errors
/// The first invariant that was violated.
pub(crate) fn run(seed: u64, reached: &mut Reached, trace: Option<&mut Vec<String>>) -> Result<(), Violation> {
    let mut rng = Rng::new(seed).fork().fork();
    let plan = draw_plan(&mut rng);
    let outage = Outage {
        outage_max: Duration::from_millis(u64::from(plan.lease_ms) * rng.between(2, 12)),
        silent_broker: rng.chance(100).then(|| rng.index(plan.broker_count)),
        takeovers: BTreeMap::new(),
        followed_at: BTreeMap::new(),
    };
    let mut world = World::with_plan(plan, rng, trace.is_some());
    world.outage = Some(outage);

    let result = world.run();
    reached.add(world.counts.outages);
    if let Some((trace, story)) = trace.zip(world.story) {
        trace.extend(story);
    }
    result
}

pub struct Outage {
    /// `metadata.max.lag.ms`
    outage_max: Duration,
    /// Its claims and grants never arrive.
    silent_broker: Option<usize>,
    /// The broker that began to lead, by partition and epoch.
    takeovers: BTreeMap<(usize, LeaderEpoch), usize>,
    /// When a broker last got a claim of a partition while it was cut off and its replica was in this epoch.
    followed_at: BTreeMap<(usize, usize, LeaderEpoch), u64>,
}

/// What leaders did by their followers' grants alone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reached {
    pub acked: u64,
    pub confirmed: u64,
    /// Requests that were admitted after another replica had taken over.
    pub replaced: u64,
    /// As `replaced`, after an unclean election.
    pub replaced_uncleanly: u64,
    /// Requests that were admitted while the coordinators had other replicas for the partition.
    pub moved: u64,
    /// Requests that were admitted for a deleted topic.
    pub deleted: u64,
}

impl Reached {
    pub fn add(&mut self, other: Reached) {
        self.acked += other.acked;
        self.confirmed += other.confirmed;
        self.replaced += other.replaced;
        self.replaced_uncleanly += other.replaced_uncleanly;
        self.moved += other.moved;
        self.deleted += other.deleted;
    }
}

fn draw_plan(rng: &mut Rng) -> Plan {
    let mut plan = Plan::draw(rng);
    plan.groups.sizes.clear();
    plan.producers = vec![Acks::All, Acks::Leader];
    // An unclean election may take a producer's batches.
    plan.is_idempotent = false;

    plan.lease_ms = rng.between(800, 1_600) as u32;
    plan.heartbeat = u64::from(plan.lease_ms) * MS / rng.between(4, 6);
    plan.lag_max = plan.fetch_wait + rng.between(200, 500) * MS;

    // With more faults, few partitions would have a full ISR when an outage begins.
    plan.faults.extend([Fault::Move, Fault::Pause, Fault::Untimely]);
    plan.network.loss_per_mille /= 4;
    plan.fault_pause = rng.between(500, 4_000) * MS;
    plan.fault_time = rng.between(6_000, 10_000) * MS;
    plan
}
