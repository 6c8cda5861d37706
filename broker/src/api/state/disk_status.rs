//! Which log directories are slow or stuck, and whether the broker has withdrawn because of one.

use std::sync::{Mutex, MutexGuard, PoisonError};

use thalweg_wire::obstacles::DiskDelay;
use tokio::sync::watch;

#[derive(Default)]
pub(crate) struct DiskStatus {
    delays: Mutex<Vec<DiskDelay>>,
    is_withdrawn: watch::Sender<bool>,
}

impl DiskStatus {
    pub fn delays(&self) -> Vec<DiskDelay> {
        self.lock().clone()
    }

    pub fn set_delays(&self, delays: Vec<DiskDelay>) {
        *self.lock() = delays;
    }

    pub fn is_stuck(&self) -> bool {
        self.lock().iter().any(|delay| delay.is_stuck)
    }

    pub fn is_withdrawn(&self) -> bool {
        *self.is_withdrawn.borrow()
    }

    pub fn set_withdrawn(&self, is_withdrawn: bool) {
        self.is_withdrawn.send_if_modified(|value| !std::mem::replace(value, is_withdrawn) && is_withdrawn);
    }

    /// Signals each later withdrawal, and not its end.
    pub fn withdrawals(&self) -> watch::Receiver<bool> {
        self.is_withdrawn.subscribe()
    }

    fn lock(&self) -> MutexGuard<'_, Vec<DiskDelay>> {
        self.delays.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
