//! Collects the waits for this broker's resources, for health reports and metrics.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use thalweg_inspect::obstacles::{Resource, Saturated};
use thalweg_world::Clock;

use crate::machine::cluster::saturation::Contention;

pub(crate) struct Saturation {
    clock: Clock,
    contention: Mutex<Contention>,
    /// Spares [`Saturation::used`] the lock while nothing waits.
    is_contended: AtomicBool,
}

impl Saturation {
    pub(crate) fn new(clock: Clock) -> Saturation {
        Saturation { clock, contention: Mutex::default(), is_contended: AtomicBool::new(false) }
    }

    /// Work has just waited for `duration`, or was refused, because the resource had no room. Clients must not choose `subject`.
    pub(crate) fn waited(&self, resource: Resource, subject: &str, duration: Duration) {
        self.with(|contention| contention.waited(self.clock.mono(), resource, subject, duration));
    }

    /// Counts a client's use of a resource. Each resource has its own unit.
    pub(crate) fn used(&self, resource: Resource, subject: &str, amount: u64, client: impl FnOnce() -> String) {
        if self.is_contended.load(Ordering::Relaxed) {
            self.with(|contention| contention.used(resource, subject, amount, client));
        }
    }

    pub(crate) fn report(&self) -> Vec<Saturated> {
        self.with(|contention| contention.saturated(self.clock.mono()))
    }

    fn with<T>(&self, act: impl FnOnce(&mut Contention) -> T) -> T {
        let mut contention = self.contention.lock();
        let result = act(&mut contention);
        self.is_contended.store(!contention.is_empty(), Ordering::Relaxed);
        result
    }
}
