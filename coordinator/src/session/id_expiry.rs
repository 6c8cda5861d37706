//! One round of the expiry of transactional ids: finds the expired ones in slices, then names them in batches.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use thalweg_model::{MonoTime, Timestamp};

use super::walk::{PAUSE_MS, Walk};
use crate::registry::state::State;
use crate::registry::transactions::is_expired;

pub(super) struct IdExpiry {
    pub next_slice: MonoTime,
    /// Of the log, when the round began.
    time: Timestamp,
    walk: Walk,
    /// The time of the last use, and the producer id. The longest idle go first, because the rest may stay once the registry has
    /// room again.
    expired: BinaryHeap<Reverse<(i64, i64)>>,
}

impl IdExpiry {
    pub(super) fn new(now: MonoTime, time: Timestamp) -> IdExpiry {
        IdExpiry { next_slice: now, time, walk: Walk::Start, expired: BinaryHeap::new() }
    }

    /// The producer ids to propose in this step.
    pub(super) fn step(&mut self, now: MonoTime, state: &State) -> Vec<i64> {
        self.next_slice = now.plus_ms(PAUSE_MS);
        let all = state.transactions();
        let slice = self.walk.slice(|from| all.ids_from(from), |_, _| 1);
        let expired = slice.into_iter().filter(|(_, record)| is_expired(all, record, self.time));
        self.expired.extend(expired.map(|(_, record)| Reverse((record.updated_at_ms, record.producer_id))));
        if self.walk != Walk::Done {
            return Vec::new();
        }
        let oldest = std::iter::from_fn(|| self.expired.pop()).take(BATCH_IDS_MAX).map(|Reverse((_, id))| id);
        oldest.filter(|id| all.by_producer(*id).is_some_and(|record| is_expired(all, record, self.time))).collect()
    }

    pub(super) fn is_done(&self) -> bool {
        self.walk == Walk::Done && self.expired.is_empty()
    }
}

const BATCH_IDS_MAX: usize = 5_000;
