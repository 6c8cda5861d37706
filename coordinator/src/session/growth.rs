//! Adds replicas, when brokers join, to topics that were created without a replication factor.
//!
//! This is an ordinary plan: it is throttled, `thalweg rebalance status` shows it, and the next leader continues it.

use std::collections::BTreeSet;

use thalweg_model::MonoTime;
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{PlanStep, StartPlan};

use super::events::Effect;
use super::{Purpose, Session};
use crate::planner::inventory::Inventory;
use crate::planner::{self, Goals};
use crate::registry::state::State;
use crate::registry::{Machine, configs};
use crate::settings::CoordinatorSettings;

/// The time of this leader's next check, and the growth that it has started.
#[derive(Debug)]
pub(super) struct Growth {
    /// `None` if topics get only one replica.
    next_look: Option<MonoTime>,
    begun: Vec<PlanStep>,
}

impl Growth {
    pub(super) fn restore(settings: &CoordinatorSettings, now: MonoTime) -> Growth {
        let is_any = settings.default_replication_factor > 1;
        Growth { next_look: is_any.then(|| now.plus_ms(LOOK_INTERVAL_MS)), begun: Vec::new() }
    }

    pub(super) fn next_deadline(&self) -> Option<MonoTime> {
        self.next_look
    }
}

impl Session {
    pub(super) fn tick_growth(&mut self, now: MonoTime, machine: &Machine, out: &mut Vec<Effect>) {
        if self.growth.next_look.is_none_or(|due| now < due) {
            return;
        }
        self.growth.next_look = Some(now.plus_ms(LOOK_INTERVAL_MS));
        let state = machine.state();
        let Some(factor) = self.missing_factor(state) else { return };
        let steps = steps(state, factor);
        if steps.is_empty() {
            return;
        }
        // The same steps as last time mean that the plan was cancelled or refused, so wait longer after this attempt.
        if steps == self.growth.begun {
            self.growth.next_look = Some(now.plus_ms(AGAIN_INTERVAL_MS));
        }
        self.growth.begun.clone_from(&steps);
        self.propose(Purpose::Unwatched, Kind::StartPlan(StartPlan { steps }), out);
    }

    /// Whether the next tick plans, which reads every partition.
    pub(super) fn plans_growth(&self, now: MonoTime, state: &State) -> bool {
        self.growth.next_look.is_some_and(|due| due <= now) && self.missing_factor(state).is_some()
    }

    /// The number of replicas that topics can grow to now, if a partition has fewer.
    fn missing_factor(&self, state: &State) -> Option<usize> {
        let open = state.brokers().filter(|(id, _)| state.takes_replicas(*id)).count();
        let factor = usize::try_from(self.settings.default_replication_factor).unwrap_or(1).min(open);
        (state.plan().is_none() && configs::grows_replicas(state) && state.can_grow_to(factor)).then_some(factor)
    }
}

/// The moves that bring the growing topics to `wanted` replicas.
fn steps(state: &State, wanted: usize) -> Vec<PlanStep> {
    let growing = BTreeSet::from_iter(state.topics().filter(|(_, topic)| topic.grows).map(|(_, topic)| topic.id));
    // No broker is leaving: emptying them is another plan's work.
    let inventory = Inventory::of(
        state,
        |broker, _| broker.is_open = state.takes_replicas(broker.id),
        |partition, (topic, _), _| {
            if growing.contains(&topic) {
                partition.factor = wanted.max(partition.factor);
            }
        },
    );
    let moves = planner::compute(&inventory.cluster, Goals::NONE).moves;
    let steps = moves.iter().filter_map(|planned| inventory.step(planned));
    steps.map(|step| PlanStep { reason: REASON.to_owned(), ..step }).take(STEPS_MAX).collect()
}

const REASON: &str = "brokers have joined, and its creator left the number of replicas to the cluster";
const LOOK_INTERVAL_MS: u64 = 2_000;
const AGAIN_INTERVAL_MS: u64 = 60_000;
/// Of one plan; the rest comes with the next.
const STEPS_MAX: usize = 10_000;
