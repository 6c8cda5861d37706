//! One coordinator node: Raft, the registries, the services.

mod config;
mod metrics_source;
mod startup;

use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use openraft::async_runtime::WatchReceiver;
use thalweg_model::{NodeId, TopicId};
use thalweg_proto::dismissal::Dismissal;
use tokio::sync::watch;
use tokio::task::{JoinError, JoinHandle};
use tokio_util::sync::CancellationToken;
use tracing::{error, warn};

pub use self::config::{CoordinatorConfig, Joined};
pub use self::metrics_source::MetricsSource;
use super::leader::Sessions;
use super::membership::formation::CoordinatorPeer;
use super::membership::members::Members;
use super::raft::callers::Recall;
use super::raft::identity::Identity;
use super::raft::proposer::{Raft, may_be_asked};
use super::raft::queued_store::QueuedStore;
use super::raft::state_machine::Shared;
use crate::metrics::CoordinatorMetrics;

/// A running coordinator. Stop it with [`Coordinator::shutdown`]; dropping it stops it without waiting.
pub struct Coordinator {
    raft: Raft,
    shared: Arc<Shared>,
    local_addr: SocketAddr,
    is_private: bool,
    metrics: Arc<CoordinatorMetrics>,
    me: Arc<Identity>,
    members: Members,
    queued: Weak<QueuedStore>,
    stop: CancellationToken,
    serving: Option<JoinHandle<()>>,
    tasks: Vec<JoinHandle<()>>,
    /// Set if the founding was deferred at the start.
    founding: Option<Sessions>,
}

impl Coordinator {
    /// Tells how long the store's oldest sync in progress has taken. It neither waits for the store nor keeps it open.
    pub fn sync_age_reader(&self) -> Box<dyn Fn() -> Duration + Send + Sync> {
        let store = self.queued.clone();
        Box::new(move || store.upgrade().map_or(Duration::ZERO, |store| store.sync_age()))
    }

    /// Returns once a [deferred](CoordinatorConfig::defers_founding) founding is done; never if another cluster called first.
    pub async fn founded(&self) {
        if let Some(mut sessions) = self.founding.clone() {
            sessions.wait_until_leading().await;
        }
    }

    /// Whether the founding is deferred, and has not begun.
    pub fn is_waiting_to_found(&self) -> bool {
        self.me.callers.is_waiting()
    }

    /// `None` until this node has founded a cluster or has been added to one.
    pub fn cluster_id(&self) -> watch::Receiver<Option<TopicId>> {
        self.me.watch_cluster()
    }

    /// The latest request of another cluster that expects this coordinator id at this address.
    pub fn recalls(&self) -> watch::Receiver<Option<Recall>> {
        self.me.callers.recall.subscribe()
    }

    /// Where its gRPC service listens.
    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    /// Whether this node is alone, and keeps its gRPC port on loopback and for its own user.
    pub fn is_private(&self) -> bool {
        self.is_private
    }

    /// The state that this node has applied, for reading.
    pub fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    /// The counters, for an exporter. The source outlives the coordinator without keeping it running.
    pub fn metrics(&self) -> MetricsSource {
        let metrics = Arc::clone(&self.metrics);
        MetricsSource {
            is_left_out: Arc::clone(&self.me.is_left_out),
            raft: self.raft.clone(),
            shared: Arc::clone(&self.shared),
            metrics,
        }
    }

    /// For the process that hosts this coordinator: the source of the document that Diagnose returns. Only the first call counts.
    pub fn set_diagnostics(&self, source: impl Fn() -> BoxFuture<'static, String> + Send + Sync + 'static) {
        self.shared.diagnostics.get_or_init(|| Box::new(source));
    }

    /// Says that this process has a broker, which a removal of the coordinator would stop. `None`: its id is not known yet.
    pub fn set_broker(&self, id: Option<NodeId>) {
        *self.me.broker.lock() = Some(id.unwrap_or(NodeId(-1)));
    }

    /// Returns when this node cannot continue, with the reason: its disk failed, its state differs from the others', or
    /// the cluster refuses it. The process should then exit, because it can answer no request.
    pub async fn failed(&self) -> String {
        tokio::select! {
            biased;
            reason = self.me.failed() => reason,
            reason = self.raft_failed() => reason,
        }
    }

    /// The refusal that has made this node fail, if it is one to act on.
    pub fn dismissal(&self) -> Option<Dismissal> {
        self.me.dismissal.get().copied()
    }

    /// Whether the node has failed because the cluster has moved on from its store. It can rejoin with an empty store.
    pub fn is_outdated(&self) -> bool {
        self.me.is_outdated()
    }

    /// The other members; `None` while this node is not a member itself.
    pub fn other_members(&self) -> Option<Vec<CoordinatorPeer>> {
        let membership = self.members.membership();
        let others = membership.nodes().filter(|(id, _)| **id != self.me.node_id);
        let others = others.map(|(id, node)| CoordinatorPeer { id: *id, address: node.address.clone() });
        self.me.is_listed_in(&membership).then(|| others.collect())
    }

    async fn raft_failed(&self) -> String {
        // The full metrics change with every heartbeat, and would wake the caller's thread. Raft drops this channel when it ends.
        let mut roles = self.raft.server_metrics();
        loop {
            let has_ended = matches!(tokio::time::timeout(FAILURE_INTERVAL, roles.changed()).await, Ok(Err(_)));
            if let Err(cause) = &self.raft.metrics().borrow_watched().running_state {
                return cause.to_string();
            }
            if has_ended {
                return "Raft has stopped".to_owned();
            }
        }
    }

    /// Transfers the leadership if this node leads, stops the services, and then stops Raft. No acknowledged change is
    /// lost, even without this call.
    pub async fn shutdown(mut self) {
        let metrics = self.raft.server_metrics();
        let leads = metrics.borrow_watched().state.is_leader();
        // A failed node cannot transfer the leadership; the others hold an election instead.
        if leads
            && may_be_asked(&self.raft)
            && self.members.membership().voter_ids().count() > 1
            && let Err(cause) = self.members.transfer_leader(None).await
        {
            warn!(%cause, "stops without having handed the lead over; the others elect");
        }
        let membership = self.members.membership();
        let others = membership.nodes().filter(|(id, _)| **id != self.me.node_id);
        futures_util::future::join_all(others.map(|(_, node)| self.members.network.announce_stop(&node.address))).await;
        self.stop.cancel();
        // Subscriptions never end by themselves, and the server waits for open calls.
        self.shared.feed.close();
        self.shared.schema_feed.close();
        // Other nodes still send requests, and Raft logs an error for each after it has stopped. A call that waits for
        // Raft ends with Raft.
        if let Some(mut serving) = self.serving.take() {
            match tokio::time::timeout(CALLS_END_WITHIN, &mut serving).await {
                Ok(ended) => report_panic(ended),
                Err(_) => self.tasks.push(serving),
            }
        }
        // The wait is bounded: after a failure a task may wait for ever, and a process that does not exit is not
        // restarted. Remaining tasks end with the runtime, and leave the store as a crash would.
        match tokio::time::timeout(STOPS_WITHIN, self.raft.shutdown()).await {
            Ok(Ok(())) => {}
            Ok(Err(cause)) => error!(%cause, "Raft did not stop cleanly"),
            Err(_) => error!("Raft does not stop; it is left behind"),
        }
        for mut task in self.tasks.drain(..) {
            match tokio::time::timeout(STOPS_WITHIN, &mut task).await {
                Ok(ended) => report_panic(ended),
                Err(_) => {
                    warn!("a task of the coordinator does not end; it is aborted");
                    task.abort();
                }
            }
        }
    }
}

fn report_panic(ended: Result<(), JoinError>) {
    if let Err(cause) = ended
        && cause.is_panic()
    {
        error!(%cause, "a task of the coordinator had panicked");
    }
}

impl Drop for Coordinator {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

/// Also on a slow disk.
const STOPS_WITHIN: Duration = Duration::from_secs(5);
/// Finds a failed Raft that cannot finish ending.
const FAILURE_INTERVAL: Duration = Duration::from_secs(1);
const CALLS_END_WITHIN: Duration = Duration::from_millis(500);
