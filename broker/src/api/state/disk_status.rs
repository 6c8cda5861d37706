//! Which log directories are slow or stuck, and whether the broker has withdrawn because of one.

use std::sync::OnceLock;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use thalweg_inspect::obstacles::{DirWrites, DiskDelay};
use tokio::sync::watch;

use crate::machine::node::stuck_disk::SLOW_AFTER;

#[derive(Default)]
pub(crate) struct DiskStatus {
    delays: Mutex<Vec<DiskDelay>>,
    pub writes: Mutex<Vec<DirWrites>>,
    is_withdrawn: watch::Sender<bool>,
    /// The directory of the coordinator in this process.
    pub coordinator: OnceLock<(String, SyncAge)>,
}

type SyncAge = Box<dyn Fn() -> Duration + Send + Sync>;

impl DiskStatus {
    /// The coordinator's directory never counts as stuck, because the broker serves without it.
    pub(crate) fn delays(&self) -> Vec<DiskDelay> {
        let mut delays = self.lock().clone();
        let sync = self.coordinator.get().map(|(path, age)| (path, age()));
        delays.extend(sync.filter(|(_, age)| *age >= SLOW_AFTER).map(|(path, age)| DiskDelay {
            path: path.clone(),
            operation: "sync of its coordinator".to_owned(),
            waited_ms: u64::try_from(age.as_millis()).unwrap_or(u64::MAX),
            is_stuck: false,
        }));
        delays
    }

    pub(crate) fn set_delays(&self, delays: Vec<DiskDelay>) {
        *self.lock() = delays;
    }

    pub(crate) fn is_stuck(&self) -> bool {
        self.lock().iter().any(|delay| delay.is_stuck)
    }

    pub(crate) fn is_withdrawn(&self) -> bool {
        *self.is_withdrawn.borrow()
    }

    pub(crate) fn set_withdrawn(&self, is_withdrawn: bool) {
        self.is_withdrawn.send_if_modified(|value| !std::mem::replace(value, is_withdrawn) && is_withdrawn);
    }

    /// Signals each later withdrawal, and not its end.
    pub(crate) fn withdrawals(&self) -> watch::Receiver<bool> {
        self.is_withdrawn.subscribe()
    }

    fn lock(&self) -> MutexGuard<'_, Vec<DiskDelay>> {
        self.delays.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_sync_of_the_coordinator_is_reported_and_does_not_stop_the_broker() {
        for (seconds, count) in [(4, 0), (600, 1)] {
            let status = DiskStatus::default();
            let age: SyncAge = Box::new(move || Duration::from_secs(seconds));
            status.coordinator.get_or_init(|| ("/d".to_owned(), age));
            assert_eq!((status.delays().len(), status.is_stuck()), (count, false));
        }
    }
}
