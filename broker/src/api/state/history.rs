//! Samples of throughput and group lag.

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::machine::api::history::History;

/// Shared with the task that takes the samples.
#[derive(Debug, Default)]
pub(crate) struct SharedHistory {
    history: Mutex<History>,
    pub lag_requested: Notify,
    pub lag_measured_at: watch::Sender<Option<Instant>>,
}

impl SharedHistory {
    pub(crate) fn lock(&self) -> MutexGuard<'_, History> {
        self.history.lock()
    }
}
