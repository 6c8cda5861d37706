//! The liveness phase: some faults last, the others end, and the cluster must serve (invariants 38 and 39).
//!
//! It runs in a [`World`] of its own, between the faults and the healing. The brokers stand in three racks, and the registry places
//! the replicas.

pub(crate) mod detectors;
mod faults;
mod judge;
mod racks;

use crate::checker::Violation;
use crate::message::Event;
use crate::nemesis::Fault;
use crate::plan::{MS, Network, Plan};
use crate::rng::Rng;
use crate::world::{Counts, Phase, World};
use faults::Lasting;
use judge::Judge;
use racks::Racks;

/// Runs one seed and appends its events to `trace`.
///
/// # Errors
/// The first invariant that was violated.
pub fn run(seed: u64, trace: Option<&mut Vec<String>>) -> Result<Counts, Violation> {
    let mut rng = Rng::new(seed).fork();
    let plan = draw_plan(&mut rng);
    let racks = Racks::draw(plan.broker_count, &mut rng);
    let faults = (0..[1, 1, 2, 3][rng.index(4)]).map(|_| Lasting::draw(&racks, &mut rng)).collect();
    let mut world = World::with_plan(plan, rng, trace.is_some());
    world.trace(|_| format!("{racks:?}"));
    world.liveness = Some(Liveness { racks, faults, judge: Judge::default() });
    let result = world.run();
    if let Some((trace, story)) = trace.zip(world.story) {
        trace.extend(story);
    }
    result.map(|()| world.counts)
}

pub struct Liveness {
    racks: Racks,
    faults: Vec<Lasting>,
    judge: Judge,
}

impl World {
    /// In half of the runs with passing faults the ports close first, so that those faults hit the handovers.
    pub fn close_ports_early(&mut self) {
        let Some(liveness) = &self.liveness else { return };
        if !self.plan.faults.is_empty() && self.rng.chance(500) {
            liveness.faults.clone().into_iter().filter(Lasting::is_of_network).for_each(|fault| self.impose(fault));
        }
    }

    pub fn begin_liveness(&mut self) {
        let Some(liveness) = &mut self.liveness else { return };
        let (plan, faults) = (&self.plan, liveness.faults.clone());
        let has_spare_replica = plan.replication_factor >= 3 && plan.min_isr <= 2;
        let must_serve_all = plan.faults.is_empty() && faults.len() == 1 && has_spare_replica;
        liveness.judge = Judge::new(self.now, must_serve_all);
        self.phase = Phase::Liveness { is_idle: self.rng.chance(250) };
        // A repeated fetch that overtakes the next one stalls its follower, which a connection rules out.
        self.plan.eager_reports = false;
        self.end_faults();
        self.brokers.iter_mut().for_each(|broker| broker.disk.is_failing = false);
        faults.into_iter().for_each(|fault| self.impose(fault));
        self.after(0, Event::Judge);
    }

    fn end_liveness(&mut self) {
        self.links.open_all();
        self.coordinator.has_quorum = true;
        for broker in &mut self.brokers {
            (broker.is_lost, broker.disk.stuck) = (false, None);
        }
        self.heal();
    }

    pub fn rack(&self, broker: usize) -> Option<String> {
        Some(self.liveness.as_ref()?.racks.of_brokers[broker].to_string())
    }
}

fn draw_plan(rng: &mut Rng) -> Plan {
    let mut plan = Plan::draw(rng);
    plan.broker_count += rng.index(2);
    plan.groups.sizes.clear();
    // Several periodic elections fall into the phase.
    plan.preferred_leader_interval_ms = rng.between(500, 2_000) as u32;
    // With a shorter time, a parked fetch alone makes a follower lag.
    plan.lag_max = plan.lag_max.max(plan.fetch_wait + 300 * MS);
    if rng.chance(400) {
        plan.faults.clear();
        plan.network = Network { loss_per_mille: 0, duplicate_per_mille: 0, slow_per_mille: 0, ..plan.network };
        plan.fault_time = 500 * MS;
    } else {
        // A partition without a complete replica waits for an operator.
        plan.faults.extend(Fault::draw_later(rng.next_u64()).filter(|fault| *fault != Fault::Lose));
        plan.fault_time = rng.between(2_000, 10_000) * MS;
    }
    plan
}
