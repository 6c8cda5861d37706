//! Reports refused connections and requests, in the log and to health checks.

use parking_lot::Mutex;
use thalweg_inspect::obstacles::{ReachedLimit, RefusalCause, RefusedRequests};
use tracing::warn;

use super::denial_limit::DenialLimit;
use crate::cluster::context::ClusterContext;
use crate::config::connections::{ADDRESS_COUNT, ADDRESS_RATE, COUNT, RATE};
use crate::machine::api::refusals::{Refusal, RefusalTable};
use crate::machine::network::connection_limits::{Holder, Limit, Refusals, Resource};

#[derive(Default)]
pub(crate) struct SharedRefusals {
    connections: Mutex<Refusals>,
    requests: Mutex<RefusalTable>,
    conversions: Mutex<RefusalTable>,
    log_limit: DenialLimit,
}

impl SharedRefusals {
    pub(crate) fn note(&self, cluster: &ClusterContext, limit: Limit) {
        cluster.metrics.connections_refused.inc();
        let is_new = self.connections.lock().note(cluster.clock.mono(), limit);
        if is_new {
            let ReachedLimit { setting, subject, .. } = describe(cluster, limit);
            warn!(limit = setting, subject, "refusing client connections; see docs/operate/quotas.md");
        }
    }

    pub(crate) fn recent(&self, cluster: &ClusterContext) -> Vec<ReachedLimit> {
        let limits = self.connections.lock().recent(cluster.clock.mono());
        limits.into_iter().map(|limit| describe(cluster, limit)).collect()
    }

    pub(crate) fn note_request(&self, cluster: &ClusterContext, refusal: Refusal<'_>) {
        let now = cluster.clock.mono();
        let due = self.requests.lock().note(now, refusal);

        let is_audited = matches!(refusal.cause, RefusalCause::Denied | RefusalCause::Login);
        if let Some(RefusedRequests { topic, client, reason, count, .. }) = due.filter(|_| !is_audited)
            && self.log_limit.admit(now).is_some()
        {
            let topic = Some(topic).filter(|topic| !topic.is_empty());
            warn!(client, topic, reason, count, "request refused");
        }
    }

    /// Counts a request that is served through an old message format. `reason` names the request.
    pub(crate) fn note_conversion(&self, cluster: &ClusterContext, topic: &str, client: &str, reason: &str) {
        let conversion = Refusal { cause: RefusalCause::Version, topic, client, reason };
        self.conversions.lock().note(cluster.clock.mono(), conversion);
    }

    pub(crate) fn recent_conversions(&self, cluster: &ClusterContext) -> Vec<RefusedRequests> {
        self.conversions.lock().recent(cluster.clock.mono())
    }

    /// Counts a line against the limit of logged refusals.
    pub(crate) fn may_log(&self, cluster: &ClusterContext) -> bool {
        self.log_limit.admit(cluster.clock.mono()).is_some()
    }

    pub(crate) fn recent_requests(&self, cluster: &ClusterContext) -> Vec<RefusedRequests> {
        self.requests.lock().recent(cluster.clock.mono())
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
