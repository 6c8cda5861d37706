//! Decides when `rebalance.auto` starts or cancels a plan. Pure: the registries, disk reports and the time go in.
//!
//! Every duration is measured on this leader's monotonic clock, so a new leader waits in full.

mod moves;
#[cfg(test)]
mod tests;
mod traffic;

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::collect::CollectTree;
use thalweg_model::{MonoTime, NodeId};
use thalweg_proto::v1::config_record::Resource;
use thalweg_proto::v1::{DiskReport, PlanRecord, StartAutomaticPlan};

use self::moves::Planning;
use self::traffic::Traffic;
use super::inventory;
use crate::registry::marks::takes_moves;
use crate::registry::plans::{Progress, is_automatic_on, progress};
use crate::registry::slow::is_excluded;
use crate::registry::state::State;

#[derive(Debug, PartialEq)]
pub(crate) enum Action {
    Start(StartAutomaticPlan),
    /// The plan waits for a dead broker.
    Cancel {
        plan: u64,
        broker: NodeId,
    },
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    delay_ms: u64,
    threshold_percent: u64,
    disk_percent: u64,
    balances_traffic: bool,
}

impl Settings {
    /// `None` while `rebalance.auto` is off.
    pub(crate) fn of(state: &State) -> Option<Settings> {
        let set = state.config(Resource::Broker, "").filter(|_| is_automatic_on(state))?;
        let number =
            |key: &str, default: u64| set.get(key).and_then(|text| text.trim().parse().ok()).unwrap_or(default);
        Some(Settings {
            delay_ms: number("rebalance.auto.delay.ms", 600_000),
            threshold_percent: number("rebalance.auto.threshold.percent", 20).min(100),
            disk_percent: number("rebalance.auto.disk.percent", 85).min(100),
            balances_traffic: set
                .get("rebalance.auto.traffic")
                .is_some_and(|text| text.trim().eq_ignore_ascii_case("true")),
        })
    }

    /// How long a broker must be alive before it is given replicas, and the pause before a repair.
    fn settling_ms(self) -> u64 {
        self.delay_ms.min(60_000)
    }

    /// How long a broker must be overloaded before leaders move. Replicas wait for the whole delay.
    fn overload_ms(self) -> u64 {
        self.delay_ms.min(30_000)
    }
}

/// The observations of the current leader of the coordinators.
#[derive(Debug, Default)]
pub(crate) struct Automatic {
    /// Whether each broker is eligible, its epoch while it is, and since when both hold.
    presence: BTreeMap<NodeId, (Option<i64>, MonoTime)>,
    /// When a check last saw a plan or started one.
    busy_at: Option<MonoTime>,
    /// When a check last read all partitions.
    planned_at: Option<MonoTime>,
    /// The last check for replicas that share a rack.
    racks_checked_at: Option<MonoTime>,
    traffic: Traffic,
}

impl Automatic {
    /// Reads all partitions only if a trigger holds or there are racks, and then at most once a minute or once per delay.
    pub(crate) fn look(
        &mut self,
        now: MonoTime,
        state: &State,
        settings: Settings,
        disks: &BTreeMap<NodeId, DiskReport>,
    ) -> Option<Action> {
        self.observe(now, state);
        self.traffic.observe(now, state, inventory::traffic(state, disks));
        let is_past = |since: Option<MonoTime>, ms: u64| since.is_none_or(|since| since.plus_ms(ms) <= now);
        let (mut dead, mut away, mut settled) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        for (id, (epoch, since)) in &self.presence {
            match epoch {
                Some(_) if is_past(Some(*since), settings.settling_ms()) => settled.insert(*id),
                None if is_past(Some(*since), settings.delay_ms) => dead.insert(*id),
                Some(_) | None => away.insert(*id),
            };
        }
        let is_open = |id: &NodeId| takes_moves(state, *id) && !is_excluded(state, *id) && disks.contains_key(id);
        let open: BTreeSet<NodeId> = settled.iter().copied().filter(is_open).collect_tree();
        if settings.balances_traffic && settings.threshold_percent < 100 && state.plan().is_none() {
            self.traffic.judge(now, state, &open, settings.threshold_percent);
        } else {
            self.traffic.overload = None;
        }

        if let Some(plan) = state.plan() {
            self.busy_at = Some(now);
            return awaited_broker(state, plan, &dead).map(|broker| Action::Cancel { plan: plan.id, broker });
        }
        if !is_past(self.busy_at.max(self.planned_at), settings.settling_ms()) {
            return None;
        }
        // A cordon marks planned maintenance.
        dead.retain(|id| state.replica_count(*id) > 0 && state.broker(*id).is_some_and(|broker| !broker.cordoned));
        // With half of the brokers gone, the cause is more likely the network, and the rest could not hold the data.
        let is_down = |id: &&NodeId| !state.is_eligible(**id) && state.replica_count(**id) > 0;
        if self.presence.keys().filter(is_down).count() >= settled.len() {
            return None;
        }

        let planning = Planning { state, settings, disks, open: &open, traffic: &self.traffic };
        let is_rested = is_past(self.busy_at, settings.delay_ms);
        let full = if is_rested { planning.full_brokers() } else { Vec::new() };
        let is_calm = is_rested && away.is_empty() && !disks.values().any(|report| report.is_measuring);
        let light = planning.light_broker().filter(|_| is_calm);
        let overload =
            self.traffic.overload.as_ref().filter(|one| is_calm && is_past(Some(one.since), settings.overload_ms()));
        if !dead.is_empty() || !full.is_empty() || light.is_some() || overload.is_some() {
            self.planned_at = Some(now);
        }
        let checks_racks = is_rested && away.is_empty() && is_past(self.racks_checked_at, settings.delay_ms);
        if checks_racks {
            self.racks_checked_at = Some(now);
        }
        let plan = planning
            .repair(&dead)
            .or_else(|| full.iter().find_map(|id| planning.relieve(*id)))
            .or_else(|| planning.even_out(light?))
            .or_else(|| planning.share_traffic(&overload?.cause, is_past(Some(overload?.since), settings.delay_ms)))
            .or_else(|| if checks_racks { planning.spread_over_racks() } else { None })?;
        self.busy_at = Some(now);
        Some(Action::Start(plan))
    }

    fn observe(&mut self, now: MonoTime, state: &State) {
        let before = std::mem::take(&mut self.presence);
        for (id, broker) in state.brokers() {
            let epoch = state.is_eligible(id).then_some(broker.epoch);
            let since = before.get(&id).filter(|(known, _)| *known == epoch).map_or(now, |(_, since)| *since);
            self.presence.insert(id, (epoch, since));
        }
    }
}

/// A dead broker that an unfinished move of an automatic plan needs. An operator's plan is never cancelled.
fn awaited_broker(state: &State, plan: &PlanRecord, dead: &BTreeSet<NodeId>) -> Option<NodeId> {
    if dead.is_empty() || state.automatic_plans.plans.last().is_none_or(|own| own.id != plan.id) {
        return None;
    }
    let unfinished =
        plan.steps.iter().filter(|step| matches!(progress(state, step), Progress::Waiting | Progress::Moving));
    unfinished.into_iter().find_map(|step| {
        let has_no_source = step.from.iter().all(|id| dead.contains(&NodeId(*id)));
        let needed = if has_no_source { &step.from } else { &step.to };
        needed.iter().copied().map(NodeId).find(|id| dead.contains(id))
    })
}
