//! Collects the latency of produce requests, so that moves can slow down for them.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use crate::machine::replication::client_strain::ClientStrain;

#[derive(Debug, Default)]
pub(crate) struct ProduceLatency {
    total_micros: AtomicU64,
    count: AtomicU32,
    is_strained: AtomicBool,
}

impl ProduceLatency {
    pub fn add(&self, latency: Duration) {
        self.total_micros.fetch_add(latency.as_micros() as u64, Ordering::Relaxed);
        self.count.fetch_add(1, Ordering::Relaxed);
    }

    pub fn end_period(&self, strain: &mut ClientStrain, is_moving: bool) {
        let total = Duration::from_micros(self.total_micros.swap(0, Ordering::Relaxed));
        let is_strained = strain.observe(total, self.count.swap(0, Ordering::Relaxed), is_moving);
        self.is_strained.store(is_strained, Ordering::Relaxed);
    }

    /// In the last period.
    pub fn is_strained(&self) -> bool {
        self.is_strained.load(Ordering::Relaxed)
    }
}
