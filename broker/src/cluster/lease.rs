//! The broker's lease, readable from any thread.

use std::sync::atomic::{AtomicU64, Ordering};

use thalweg_model::MonoTime;

/// Until when the broker may lead, for threads that only need to know that.
#[derive(Debug, Default)]
pub struct LeaseCell(AtomicU64);

impl LeaseCell {
    pub fn set(&self, until: MonoTime) {
        self.0.store(until.0, Ordering::Release);
    }

    pub fn may_lead(&self, now: MonoTime) -> bool {
        now.0 < self.0.load(Ordering::Acquire)
    }
}
