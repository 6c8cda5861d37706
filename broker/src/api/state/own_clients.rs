//! The connections whose ApiVersions request named our own client library.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, MutexGuard};

use crate::api::request::ConnectionInfo;

#[derive(Debug, Default)]
pub(crate) struct OwnClients(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    /// By address in memory, which the `Weak` keeps from being used again.
    connections: BTreeMap<usize, Weak<ConnectionInfo>>,
    /// After the last removal of closed connections.
    open_count: usize,
}

impl OwnClients {
    pub(crate) fn add(&self, connection: &Arc<ConnectionInfo>) {
        let mut known = self.lock();
        known.connections.insert(Arc::as_ptr(connection).addr(), Arc::downgrade(connection));
        if known.connections.len() > 2 * known.open_count {
            known.connections.retain(|_, connection| connection.strong_count() > 0);
            known.open_count = known.connections.len();
        }
    }

    pub(crate) fn contains(&self, connection: &Arc<ConnectionInfo>) -> bool {
        self.lock().connections.contains_key(&Arc::as_ptr(connection).addr())
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        self.0.lock()
    }
}
