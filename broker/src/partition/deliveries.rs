//! Connects a partition's ordered queues with its handover (REPLICATION H7).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::partitions::Partition;

/// The number of [`Delivering`] guards, and the bit [`PAUSED`].
///
/// They share one word, so that no delivery begins after the writer has seen the pause without a guard.
#[derive(Debug, Default)]
pub(crate) struct Deliveries(AtomicU64);

/// A handover of the partition waits while one of these exists.
#[derive(Debug)]
pub(crate) struct Delivering(Arc<Partition>);

impl Deliveries {
    /// Returns whether that is a change.
    pub(super) fn set_paused(&self, is_paused: bool) -> bool {
        let is_change = is_paused != self.is_paused();
        if is_change {
            self.0.fetch_xor(PAUSED, Ordering::SeqCst);
        }
        is_change
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.0.load(Ordering::SeqCst) & PAUSED != 0
    }

    pub(crate) fn are_in_flight(&self) -> bool {
        self.0.load(Ordering::SeqCst) & !PAUSED != 0
    }

    /// Whether no worker holds a record, and none can get one.
    pub(super) fn have_ended(&self) -> bool {
        self.0.load(Ordering::SeqCst) == PAUSED
    }
}

impl Delivering {
    /// For a fetch that may lock records. `None` during a pause.
    pub(crate) fn begin(partition: &Arc<Partition>) -> Option<Delivering> {
        let state = &partition.deliveries.0;
        let add = |old: u64| (old & PAUSED == 0).then_some(old + 1);
        state.try_update(Ordering::SeqCst, Ordering::SeqCst, add).ok().map(|_| Delivering(Arc::clone(partition)))
    }

    /// For records that are already locked.
    pub(crate) fn extend(partition: &Arc<Partition>) -> Delivering {
        partition.deliveries.0.fetch_add(1, Ordering::SeqCst);
        Delivering(Arc::clone(partition))
    }
}

impl Drop for Delivering {
    fn drop(&mut self) {
        self.0.deliveries.0.fetch_sub(1, Ordering::SeqCst);
    }
}

const PAUSED: u64 = 1 << 63;
