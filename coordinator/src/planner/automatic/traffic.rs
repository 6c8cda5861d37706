//! The traffic that the current leader has seen: the present rates, their daily peaks, and since when a broker is overloaded.
//!
//! The present rates say when to plan, and the peaks where partitions go. Peaks hardly change under a load that repeats every
//! day, so the night does not undo the plan of the day.

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::collect::CollectTree;
use thalweg_model::{MonoTime, NodeId};

use crate::planner::Flow;
use crate::planner::inventory::Key;
use crate::registry::state::State;

#[derive(Debug, Default)]
pub(super) struct Traffic {
    /// `None` while some of it is unknown.
    pub present: Option<BTreeMap<Key, Flow>>,
    /// The peaks of this day and of the one before.
    peaks: BTreeMap<Key, [Flow; 2]>,
    day_began: MonoTime,
    pub overload: Option<Overload>,
}

#[derive(Debug)]
pub(super) struct Overload {
    /// Since then, one broker or another has been above the threshold.
    pub since: MonoTime,
    /// For people.
    pub cause: String,
}

impl Traffic {
    pub(super) fn observe(&mut self, now: MonoTime, state: &State, present: Option<BTreeMap<Key, Flow>>) {
        let is_new_day = self.day_began.plus_ms(DAY_MS) <= now;
        if is_new_day {
            self.day_began = now;
            self.peaks.values_mut().for_each(|days| *days = [Flow::default(), days[0]]);
        }
        for (key, flow) in present.iter().flatten() {
            let today = &mut self.peaks.entry(*key).or_default()[0];
            *today = higher(*today, *flow);
        }
        self.peaks.retain(|key, days| *days != [Flow::default(); 2] && state.partition(key.0, key.1).is_some());
        self.present = present;
    }

    pub(super) fn peak(&self, key: Key) -> Flow {
        self.peaks.get(&key).map_or_else(Flow::default, |days| higher(days[0], days[1]))
    }

    /// Notes whether one of the `open` brokers is more than `threshold_percent` above their mean.
    pub(super) fn judge(&mut self, now: MonoTime, state: &State, open: &BTreeSet<NodeId>, threshold_percent: u64) {
        let loads = self.loads(state, open, &BTreeMap::new());
        let above = |direction: &str, rate: fn(&Flow) -> u64| {
            let (id, most) =
                loads.iter().map(|(id, load)| (id, u128::from(rate(load)))).max_by_key(|(_, rate)| *rate)?;
            let mean = loads.values().map(|load| u128::from(rate(load))).sum::<u128>() / loads.len() as u128;
            let percent = (most - mean) * 100 / mean.max(1);
            (percent > u128::from(threshold_percent) && most - mean > EXCESS_MIN)
                .then(|| format!("broker {id} {direction} {percent} % more than the mean"))
        };
        let cause = above("sends", |load| load.bytes_out).or_else(|| above("receives", |load| load.bytes_in));
        let since = self.overload.as_ref().map_or(now, |overload| overload.since);
        self.overload = cause.map(|cause| Overload { since, cause });
    }

    /// Whether these new replica lists would lower the variance of the present loads by more than noise does.
    pub(super) fn is_evened_by(
        &self,
        state: &State,
        open: &BTreeSet<NodeId>,
        moved: &BTreeMap<Key, &[NodeId]>,
    ) -> bool {
        let variance = |loads: BTreeMap<NodeId, Flow>| {
            let of = |rate: fn(&Flow) -> u64| {
                let mean = loads.values().map(|load| rate(load) as f64).sum::<f64>() / loads.len() as f64;
                loads.values().map(|load| (rate(load) as f64 / mean.max(1.0) - 1.0).powi(2)).sum::<f64>()
            };
            of(|load| load.bytes_in) + of(|load| load.bytes_out)
        };
        variance(self.loads(state, open, moved)) < 0.98 * variance(self.loads(state, open, &BTreeMap::new()))
    }

    fn loads(
        &self,
        state: &State,
        open: &BTreeSet<NodeId>,
        moved: &BTreeMap<Key, &[NodeId]>,
    ) -> BTreeMap<NodeId, Flow> {
        let mut loads: BTreeMap<NodeId, Flow> = open.iter().map(|id| (*id, Flow::default())).collect_tree();
        for (key, flow) in self.present.iter().flatten() {
            let Some(partition) = state.partition(key.0, key.1) else { continue };
            let replicas = moved.get(key).copied().unwrap_or(&partition.replicas);
            for (place, id) in replicas.iter().enumerate() {
                loads.entry(*id).and_modify(|load| *load = load.plus(flow.on_replica(place, replicas.len())));
            }
        }
        loads
    }
}

fn higher(one: Flow, other: Flow) -> Flow {
    Flow { bytes_in: one.bytes_in.max(other.bytes_in), bytes_out: one.bytes_out.max(other.bytes_out) }
}

const DAY_MS: u64 = 24 * 3_600_000;
/// Bytes per second: a broker that is less above the mean is not overloaded.
const EXCESS_MIN: u128 = 64 << 10;
