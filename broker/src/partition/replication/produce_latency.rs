//! Collects the latency of produce requests, so that moves and readers that catch up can slow down for them.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use thalweg_model::MonoTime;

use crate::machine::replication::catch_up_pace::{Backlog, BacklogReader, CatchUpPace};
use crate::machine::replication::client_strain::ClientStrain;

#[derive(Debug, Default)]
pub(crate) struct ProduceLatency {
    total_micros: AtomicU64,
    count: AtomicU32,
    is_strained: AtomicBool,
    is_delayed: AtomicBool,
    /// Whether a reader has paused in this period.
    has_paused: AtomicBool,
    pace: Mutex<CatchUpPace>,
}

impl ProduceLatency {
    pub(crate) fn add(&self, latency: Duration) {
        self.total_micros.fetch_add(latency.as_micros() as u64, Ordering::Relaxed);
        self.count.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn end_period(&self, now: MonoTime, strain: &mut ClientStrain, is_moving: bool) {
        let is_moving = self.has_paused.swap(false, Ordering::Relaxed) || is_moving;
        let total = Duration::from_micros(self.total_micros.swap(0, Ordering::Relaxed));
        let is_strained = strain.observe(total, self.count.swap(0, Ordering::Relaxed), is_moving);
        self.is_strained.store(is_strained, Ordering::Relaxed);
        self.is_delayed.store(strain.is_delayed(), Ordering::Relaxed);
        self.pace().forget_idle(now);
    }

    /// In the last period.
    pub(crate) fn is_strained(&self) -> bool {
        self.is_strained.load(Ordering::Relaxed)
    }

    /// How long a reader pauses for producers after one piece of its backlog. `piece` is evaluated only while they are delayed.
    pub(crate) fn pause(
        &self,
        now: MonoTime,
        reader: BacklogReader,
        piece: impl IntoIterator<Item = Backlog>,
    ) -> Option<Duration> {
        if !self.is_delayed.load(Ordering::Relaxed) {
            return None;
        }
        let piece = Vec::from_iter(piece);
        if piece.is_empty() {
            return None;
        }

        let pause = self.pace().pause(now, reader, &piece)?;
        self.has_paused.store(true, Ordering::Relaxed);
        Some(pause)
    }

    fn pace(&self) -> MutexGuard<'_, CatchUpPace> {
        self.pace.lock()
    }
}
