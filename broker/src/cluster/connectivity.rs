//! What this broker knows of the replication paths to and from other brokers, readable from any thread.

use std::sync::OnceLock;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use thalweg_model::{MonoTime, NodeId};

use super::context::ClusterContext;
use crate::config::keys;
use crate::machine::cluster::contacts::Contacts;
use crate::machine::cluster::reach::Reach;
use crate::machine::replication::copy_times::CopyTimes;

#[derive(Debug, Default)]
pub(crate) struct Connectivity {
    contacts: Mutex<Contacts>,
    reach: Mutex<Reach>,
    copy_times: Mutex<CopyTimes>,
    /// The longest pause between two requests of a follower that does not count as silence.
    pause_max: OnceLock<Duration>,
}

/// A follower's request, until it is answered or dropped.
pub(crate) struct OpenFetch<'a> {
    connectivity: &'a Connectivity,
    cluster: &'a ClusterContext,
    follower: NodeId,
}

impl Connectivity {
    pub(crate) fn contacts(&self) -> MutexGuard<'_, Contacts> {
        self.contacts.lock()
    }

    pub(crate) fn reach(&self) -> MutexGuard<'_, Reach> {
        self.reach.lock()
    }

    pub(crate) fn copy_times(&self) -> MutexGuard<'_, CopyTimes> {
        self.copy_times.lock()
    }

    pub(crate) fn lagging_brokers(&self, now: MonoTime) -> Vec<i32> {
        self.copy_times().lagging_brokers(now)
    }

    pub(crate) fn open_fetch<'a>(&'a self, cluster: &'a ClusterContext, follower: NodeId) -> OpenFetch<'a> {
        self.contacts().began(follower);
        OpenFetch { connectivity: self, cluster, follower }
    }
}

impl Drop for OpenFetch<'_> {
    fn drop(&mut self) {
        // A pause that neither delays a write nor ends the follower's session is no reason to change the ISR.
        let properties = &self.cluster.config.properties;
        let limit = *self.connectivity.pause_max.get_or_init(|| {
            properties.read(keys::REPLICA_LAG_TIME_MAX_MS).max(properties.read(keys::BROKER_SESSION_TIMEOUT_MS))
        });
        self.connectivity.contacts().ended(self.follower, self.cluster.clock.mono().plus(limit));
    }
}
