//! Keeps the search for a move short: it tries only the lightest brokers, and samples the replicas of a broker that is stuck.

use std::collections::BTreeSet;

use super::draft::Draft;

/// A load, and a second one that breaks ties.
pub(super) type Key = (i128, i128);

pub(super) struct Ranking {
    by_rack: Vec<BTreeSet<(Key, usize)>>,
    keys: Vec<Key>,
}

impl Ranking {
    pub(super) fn new(draft: &Draft<'_>, key: impl Fn(usize) -> Key) -> Ranking {
        let rack_count = draft.open().iter().map(|at| draft.rack(*at) + 1).max().unwrap_or(0);
        let mut ranking =
            Ranking { by_rack: vec![BTreeSet::new(); rack_count], keys: vec![(0, 0); draft.broker_count()] };
        draft.open().iter().for_each(|at| ranking.set(draft, *at, key(*at)));
        ranking
    }

    pub(super) fn set(&mut self, draft: &Draft<'_>, at: usize, key: Key) {
        let rack = &mut self.by_rack[draft.rack(at)];
        rack.remove(&(self.keys[at], at));
        rack.insert((key, at));
        self.keys[at] = key;
    }

    pub(super) fn load(&self, at: usize) -> i128 {
        self.keys[at].0
    }

    /// The lightest brokers below `limit` to which balancing may move the replica on `from`.
    pub(super) fn targets(&self, draft: &Draft<'_>, index: usize, from: usize, limit: i128) -> Vec<usize> {
        let mut found = Vec::new();
        for rack in &self.by_rack {
            if rack.first().is_some_and(|(key, at)| key.0 < limit && draft.keeps_racks(index, from, *at)) {
                let light = rack.iter().take_while(|(key, _)| key.0 < limit);
                found.extend(light.filter(|(_, at)| draft.may_take(index, *at)).take(TARGETS_MAX));
            }
        }
        found.sort_unstable();
        found.into_iter().take(TARGETS_MAX).map(|(_, at): (Key, usize)| at).collect()
    }
}

/// Skips ever more of a broker's replicas while none of them can move. Of 3,000, it tries about 200.
#[derive(Clone, Copy, Default)]
pub(super) struct Patience {
    failure_count: usize,
    skips_left: usize,
}

impl Patience {
    pub(super) fn tries_next(&mut self) -> bool {
        let tries = self.skips_left == 0;
        self.skips_left = self.skips_left.saturating_sub(1);
        tries
    }

    pub(super) fn note(&mut self, has_moved: bool) {
        self.failure_count = if has_moved { 0 } else { self.failure_count + 1 };
        self.skips_left = self.failure_count.pow(2) / 1_024;
    }
}

/// The brokers that are compared for one move.
const TARGETS_MAX: usize = 4;
