//! The broker's lease, readable from any thread.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};
use thalweg_model::MonoTime;

use crate::machine::replication::follower_lease::FollowerLease;

/// A copy of the lease's end that requests can check without a lock.
#[derive(Debug, Default)]
pub struct LeaseCell {
    until: AtomicU64,
    followers: Mutex<FollowerLease>,
}

impl LeaseCell {
    pub fn set(&self, until: MonoTime) {
        self.until.store(until.0, Ordering::Release);
    }

    pub fn may_lead(&self, now: MonoTime) -> bool {
        now.0 < self.until.load(Ordering::Acquire)
    }

    /// The lease from the followers, which applies when the coordinators' lease has ended. Requests take this lock only
    /// then.
    pub(crate) fn followers(&self) -> MutexGuard<'_, FollowerLease> {
        self.followers.lock()
    }
}
