//! Reports the limits that refuse client connections, in the log and to health checks.

use std::sync::{Mutex, PoisonError};

use thalweg_wire::obstacles::ReachedLimit;
use tracing::warn;

use crate::cluster::context::ClusterContext;
use crate::config::connections::{ADDRESS_COUNT, ADDRESS_RATE, COUNT, RATE};
use crate::machine::network::connection_limits::{Holder, Limit, Refusals, Resource};

#[derive(Default)]
pub(crate) struct SharedRefusals(Mutex<Refusals>);

impl SharedRefusals {
    pub fn note(&self, cluster: &ClusterContext, limit: Limit) {
        cluster.metrics.connections_refused.inc();
        let is_new = self.0.lock().unwrap_or_else(PoisonError::into_inner).note(cluster.clock.mono(), limit);
        if is_new {
            let ReachedLimit { setting, subject, .. } = describe(cluster, limit);
            warn!(limit = setting, subject, "refusing client connections; see docs/operate/quotas.md");
        }
    }

    pub fn recent(&self, cluster: &ClusterContext) -> Vec<ReachedLimit> {
        let limits = self.0.lock().unwrap_or_else(PoisonError::into_inner).recent(cluster.clock.mono());
        limits.into_iter().map(|limit| describe(cluster, limit)).collect()
    }
}

fn describe(cluster: &ClusterContext, (resource, holder): Limit) -> ReachedLimit {
    let (subject, affects_all) = match holder {
        Holder::Broker => (String::new(), true),
        Holder::Listener(position) => {
            let name = cluster.config.listeners.get(position).map_or("", |listener| listener.name.as_str());
            (format!("listener {name}"), true)
        }
        Holder::Address(address) => (format!("address {address}"), false),
    };
    let setting = match resource {
        Resource::Connections if affects_all => COUNT,
        Resource::Connections => ADDRESS_COUNT,
        Resource::CreationRate if affects_all => RATE,
        Resource::CreationRate => ADDRESS_RATE,
        Resource::Descriptors => "the limit of open files",
        Resource::UnfinishedLogins => "the limit of unfinished logins",
    };
    ReachedLimit { setting: setting.to_owned(), subject, affects_all }
}
