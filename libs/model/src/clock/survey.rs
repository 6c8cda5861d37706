//! A coordinator's table of the nodes' clocks (REPLICATION W2).
//!
//! A majority of clocks alone proves little: three nodes on one machine, or with one time server, jump together and
//! then agree on the wrong time. So a majority confirms a time only if it has a *witness*: a clock that still matches
//! its own node's estimate, or two machines whose clocks have not jumped. A cluster of only new nodes has no history to
//! check, and needs no witness.
//!
//! A reboot does not count as a jump, because the machine may have been off for any time. So a time server that is
//! wrong while two machines boot is not detected.

use std::collections::BTreeMap;

use super::{Standing, agree};
use crate::{Timestamp, mutant};

/// The latest reading of each node, by a key `K`. Readings are aligned by the coordinator's uptime. Its wall clock
/// plays no part.
#[derive(Clone, Debug)]
pub struct ClockSurvey<K> {
    entries: BTreeMap<K, Entry>,
}

/// One node's wall clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeClock {
    pub wall: Timestamp,
    pub standing: Standing,
    /// Equal for nodes on one kernel, which share a clock.
    pub machine: u64,
}

impl NodeClock {
    pub fn new(wall: Timestamp, standing: Standing, machine: u64) -> NodeClock {
        NodeClock { wall, standing, machine }
    }
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    /// Its `wall` is the coordinator's boot time according to that node's clock.
    clock: NodeClock,
    heard_at_ms: i64,
}

/// The result of comparing the nodes' clocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Comparison {
    /// The median, if a majority of at least two nodes agrees with it and has a witness.
    pub confirmed: Option<Timestamp>,
    /// Only without `confirmed`: the earliest clock among the steady and the new nodes.
    pub earliest: Option<Timestamp>,
    /// Only without `confirmed`: the latest steady clock.
    pub latest: Option<Timestamp>,
    pub node_count: u32,
    /// The cluster has no other node, running or not. The survey cannot know this, so its caller sets it.
    pub is_only_node: bool,
}

impl Comparison {
    pub(super) fn shifted(self, ms: i64) -> Comparison {
        let shift = |time: Option<Timestamp>| time.map(|time| Timestamp(time.0.saturating_add(ms)));
        Comparison {
            confirmed: shift(self.confirmed),
            earliest: shift(self.earliest),
            latest: shift(self.latest),
            ..self
        }
    }
}

impl<K> Default for ClockSurvey<K> {
    fn default() -> ClockSurvey<K> {
        ClockSurvey { entries: BTreeMap::new() }
    }
}

impl<K: Ord> ClockSurvey<K> {
    /// Records a node's clock, and compares all that were reported recently.
    pub fn report(&mut self, uptime_ms: i64, node: K, clock: NodeClock) -> Comparison {
        self.entries.retain(|_, entry| uptime_ms.saturating_sub(entry.heard_at_ms) <= READING_KEPT_MS);
        if self.entries.len() < NODE_COUNT_MAX || self.entries.contains_key(&node) {
            let clock = NodeClock { wall: Timestamp(clock.wall.0.saturating_sub(uptime_ms)), ..clock };
            self.entries.insert(node, Entry { clock, heard_at_ms: uptime_ms });
        }

        let mut clocks: Vec<NodeClock> = self.entries.values().map(|entry| entry.clock).collect();
        clocks.sort_by_key(|clock| clock.wall);
        let confirmed = majority_time(&clocks);
        let undecided = || clocks.iter().filter(|_| confirmed.is_none());
        let earliest = undecided().find(|clock| matches!(clock.standing, Standing::Steady | Standing::New));
        let latest = undecided().rfind(|clock| clock.standing == Standing::Steady);

        let comparison = Comparison {
            confirmed,
            earliest: earliest.map(|clock| clock.wall),
            latest: latest.map(|clock| clock.wall),
            node_count: u32::try_from(clocks.len()).unwrap_or(u32::MAX),
            is_only_node: false,
        };
        comparison.shifted(uptime_ms)
    }

    /// Whether the node has reported recently.
    pub fn has(&self, node: &K) -> bool {
        self.entries.contains_key(node)
    }
}

/// The median of `clocks`, which are sorted, if a majority of at least two agrees with it and has a witness.
fn majority_time(clocks: &[NodeClock]) -> Option<Timestamp> {
    let median = clocks.get(clocks.len().checked_sub(1)? / 2)?.wall;
    let agreeing = || clocks.iter().filter(|clock| agree(clock.wall.0, median.0));
    let count = agreeing().count();

    // Nodes that jumped together may share a machine or a time server, so they are no witnesses for each other.
    let mut machines = agreeing().filter(|clock| clock.standing != Standing::Jumped).map(|clock| clock.machine);
    let has_two_machines = machines.next().is_some_and(|first| machines.any(|other| other != first));
    let has_witness = has_two_machines
        || agreeing().any(|clock| clock.standing == Standing::Steady)
        || clocks.iter().all(|clock| clock.standing == Standing::New)
        || mutant!("clock-needs-no-witness");
    (count >= 2 && count * 2 > clocks.len() && has_witness).then_some(median)
}

const READING_KEPT_MS: i64 = 15_000;
const NODE_COUNT_MAX: usize = 10_000;
