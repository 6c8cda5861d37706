//! One coordinator node: Raft, the registries, the services.

mod config;
mod metrics_source;

use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use openraft::async_runtime::WatchReceiver;
use thalweg_model::{NodeId, TopicId};
use thalweg_node_tls::NodeTls;
use thalweg_proto::dismissal::Dismissal;
use thalweg_world::Clock;
use tokio::sync::watch;
use tokio::task::{JoinError, JoinHandle};
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

use self::config::raft_config;
pub use self::config::{CoordinatorConfig, Host, Joined};
pub use self::metrics_source::MetricsSource;
use super::grpc::connections::Connections;
use super::grpc::port::{Port, has_other_nodes};
use super::grpc::server::serve;
use super::grpc::services::Services;
use super::grpc::services::raft::RaftPeers;
use super::leader::{LeaderRunner, Sessions};
use super::membership::formation::{CoordinatorPeer, Formation, peer_list};
use super::membership::members::Members;
use super::membership::vote_guard::VoteGuard;
use super::membership::{expiry, lockout, reachability, recall, store_monitor};
use super::raft::addresses::Own;
use super::raft::callers::Recall;
use super::raft::identity::Identity;
use super::raft::log_store::LogStore;
use super::raft::network::Network;
use super::raft::proposer::{Batcher, Raft, may_be_asked};
use super::raft::queued_store::QueuedStore;
use super::raft::state_machine::{Shared, StateMachine};
use super::raft::timers;
use crate::error::CoordinatorError;
use crate::metrics::CoordinatorMetrics;
use crate::store::KvStore;
use crate::timing::RaftTiming;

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
    /// Opens the store and starts serving. A sole voter returns once it answers requests. Any other node joins its
    /// cluster in the background, and [`Coordinator::failed`] reports if it cannot.
    ///
    /// Must run on a tokio runtime; one of its own keeps other load from starving Raft.
    ///
    /// # Errors
    /// The store is damaged or of a newer version, the address is taken, or the store is another node's.
    pub async fn start(
        config: CoordinatorConfig,
        store: Arc<dyn KvStore>,
        clock: Clock,
    ) -> Result<Coordinator, CoordinatorError> {
        Coordinator::start_with_timing(config, RaftTiming::default(), store, clock).await
    }

    /// [`Coordinator::start`] with other than the default timing.
    ///
    /// # Errors
    /// As [`Coordinator::start`].
    pub async fn start_with_timing(
        config: CoordinatorConfig,
        timing: RaftTiming,
        store: Arc<dyn KvStore>,
        clock: Clock,
    ) -> Result<Coordinator, CoordinatorError> {
        Coordinator::start_with_tls(config, timing, store, clock, None).await
    }

    /// [`Coordinator::start_with_timing`] with a node identity for the gRPC port and for calls to other coordinators.
    ///
    /// # Errors
    /// As [`Coordinator::start`].
    pub async fn start_with_tls(
        config: CoordinatorConfig,
        timing: RaftTiming,
        store: Arc<dyn KvStore>,
        clock: Clock,
        tls: Option<Arc<NodeTls>>,
    ) -> Result<Coordinator, CoordinatorError> {
        Coordinator::launch(config, timing, store, clock, tls, None, Host::default()).await
    }

    /// As [`Coordinator::start_with_tls`], but a node that would found a cluster alone first listens for a while, and founds
    /// none if nodes of a cluster call it: it may be their founder, on a new disk. See [`Coordinator::founded`].
    ///
    /// # Errors
    /// As [`Coordinator::start`].
    pub async fn start_guarded(
        config: CoordinatorConfig,
        timing: RaftTiming,
        store: Arc<dyn KvStore>,
        clock: Clock,
        tls: Option<Arc<NodeTls>>,
    ) -> Result<Coordinator, CoordinatorError> {
        Coordinator::start_beside(Host::default(), config, timing, store, clock, tls).await
    }

    /// As [`Coordinator::start_guarded`], with further inputs from the hosting process.
    ///
    /// # Errors
    /// As [`Coordinator::start`].
    pub async fn start_beside(
        host: Host,
        config: CoordinatorConfig,
        timing: RaftTiming,
        store: Arc<dyn KvStore>,
        clock: Clock,
        tls: Option<Arc<NodeTls>>,
    ) -> Result<Coordinator, CoordinatorError> {
        // No cluster can know a port that the system has just chosen.
        let founding_wait = (config.listen.port() != 0 && !host.is_isolated).then_some(timing.founding_wait());
        Coordinator::launch(config, timing, store, clock, tls, founding_wait, host).await
    }

    /// An optimized build compiles an async function in the crate that awaits it. The box keeps Raft and the gRPC server in
    /// this crate, and so at its optimization level.
    #[inline(never)]
    fn launch(
        config: CoordinatorConfig,
        timing: RaftTiming,
        store: Arc<dyn KvStore>,
        clock: Clock,
        tls: Option<Arc<NodeTls>>,
        founding_wait: Option<Duration>,
        host: Host,
    ) -> BoxFuture<'static, Result<Coordinator, CoordinatorError>> {
        Box::pin(Coordinator::start_tasks(config, timing, store, clock, tls, founding_wait, host))
    }

    async fn start_tasks(
        mut config: CoordinatorConfig,
        timing: RaftTiming,
        store: Arc<dyn KvStore>,
        clock: Clock,
        tls: Option<Arc<NodeTls>>,
        founding_wait: Option<Duration>,
        mut host: Host,
    ) -> Result<Coordinator, CoordinatorError> {
        let queued = Arc::new(QueuedStore::start(store).map_err(CoordinatorError::Store)?);
        let store: Arc<dyn KvStore> = queued.clone();
        let me = Arc::new(Identity::claim(Arc::clone(&store), config.node_id)?);
        me.new_broker.send_replace(host.new_broker);
        let keeps_topics = host.keeps_topics;

        let state_machine = StateMachine::open(Arc::clone(&store), config.feed, config.levels.max);
        let state_machine = state_machine.map_err(CoordinatorError::Store)?;
        let log_store = LogStore::open(Arc::clone(&store)).map_err(CoordinatorError::Store)?;
        let state_machine = state_machine.reporting_to(Arc::clone(&me.positions));
        let log_store = log_store.reporting_to(Arc::clone(&me.positions));
        let shared = state_machine.shared();
        shared.keeps_topics.store(keeps_topics, std::sync::atomic::Ordering::Relaxed);
        if let Some(cluster) = shared.machine().state().cluster_id() {
            me.bind_to(cluster).map_err(CoordinatorError::Store)?;
        }
        if let Some(joined) = &config.joined {
            me.bind_to(&joined.cluster_id).map_err(CoordinatorError::Store)?;
        }
        if let Some(tls) = &tls {
            tls.add_revocations(shared.machine().state().revocations());
        }

        let is_private = host.wants_private_port && !has_other_nodes(shared.machine().state(), config.node_id);
        let port = match is_private {
            true => Port::bind_private(config.listen, founding_wait.is_some() && me.cluster_id().is_none()),
            false => Port::bind(config.listen, false),
        };
        let port = port.map_err(|cause| CoordinatorError::Listen { address: config.listen, cause })?;
        let local_addr = port.address;
        if is_private && !config.listen.ip().is_loopback() {
            (config.advertised, config.peers, host.candidates) = (None, Vec::new(), Vec::new());
        }
        let listed = config.peers.iter().find(|peer| peer.id == config.node_id).map(|peer| peer.address.clone());
        let address = config.advertised.clone().or(listed).unwrap_or_else(|| local_addr.to_string());

        let network = Network::with_timing(Arc::clone(&me), timing).with_tls(tls.clone());
        let raft_config = Arc::new(raft_config(&config, timing)?);
        let raft = Raft::new(config.node_id, raft_config, network.clone(), log_store, state_machine)
            .await
            .map_err(|cause| CoordinatorError::Raft(cause.to_string()))?;
        let address = settle_addresses(&me, &raft, host, address, local_addr.port()).await?;

        let metrics = Arc::new(CoordinatorMetrics::default());
        let stop = CancellationToken::new();
        let settings = config.settings;
        let file_min_isr = settings.default_min_isr;
        let (batcher, batching) = Batcher::start(
            raft.clone(),
            Arc::clone(&shared),
            clock.clone(),
            file_min_isr.unwrap_or(1),
            Arc::clone(&metrics),
        );
        let members = Members {
            me: Arc::clone(&me),
            raft: raft.clone(),
            batcher: batcher.clone(),
            network: network.clone(),
            shared: Arc::clone(&shared),
            levels: config.levels,
            file_min_isr,
            handed_over: Arc::default(),
        };
        let runner = LeaderRunner {
            node_id: config.node_id,
            address: address.clone(),
            raft: raft.clone(),
            members: members.clone(),
            shared: Arc::clone(&shared),
            batcher: batcher.clone(),
            settings: settings.clone(),
            clock: clock.clone(),
            metrics: Arc::clone(&metrics),
            stop: stop.clone(),
        };
        let (mut sessions, leading) = runner.start();
        let services = Services {
            node_id: config.node_id,
            raft: raft.clone(),
            shared: Arc::clone(&shared),
            batcher,
            sessions: sessions.clone(),
            members: members.clone(),
            connections: Connections::new(sessions.clone(), stop.clone()),
            settings: Arc::new(settings),
            clock,
            is_private,
        };
        let peers = RaftPeers {
            raft: raft.clone(),
            me: Arc::clone(&me),
            store,
            peers: peer_list(&config.peers),
            levels: config.levels,
            file_min_isr,
        };
        let serving = serve(port, tls.clone(), services, peers, stop.clone());
        let serving = Some(tokio::spawn(serving));
        let mut tasks = vec![
            spawn_until(&stop, batching),
            tokio::spawn(leading),
            spawn_until(&stop, reachability::run(members.clone())),
            spawn_until(&stop, store_monitor::run(Arc::clone(&queued), members.clone())),
        ];
        tasks.extend(tls.clone().map(|tls| spawn_until(&stop, expiry::run(members.clone(), tls))));
        tasks.extend(tls.map(|tls| spawn_until(&stop, lockout::run(members.clone(), tls))));
        let (me, raft) = (Arc::clone(&members.me), raft);
        let guard = VoteGuard {
            me: Arc::clone(&me),
            raft: raft.clone(),
            network: network.clone(),
            peers: config.peers.clone(),
        };
        tasks.push(spawn_until(&stop, guard.run()));
        let joined_with = if config.joined.is_some() { config.peers.clone() } else { Vec::new() };
        tasks.push(spawn_until(&stop, recall::run(members.clone(), address.clone(), joined_with)));
        let formation = Formation {
            me: Arc::clone(&me),
            address,
            peers: config.peers,
            stands_by: config.joined.is_some(),
            raft: raft.clone(),
            network,
            stop: stop.clone(),
        };
        let is_founder = formation.is_lone_founder().await.map_err(CoordinatorError::Raft)?;
        let founding_wait = founding_wait.filter(|_| is_founder);
        let stands_alone = founding_wait.is_none() && formation.stand_alone().await.map_err(CoordinatorError::Raft)?;
        tasks.push(spawn_until(&stop, timers::run(raft.clone(), Arc::clone(&me), timing)));
        tasks.push(match founding_wait {
            Some(wait) => {
                me.callers.listen();
                spawn_until(&stop, formation.run_after_listening(wait, is_private))
            }
            None => tokio::spawn(formation.run()),
        });
        if stands_alone && !sessions.wait_until_leading().await {
            return Err(CoordinatorError::Raft("it stopped while starting".to_owned()));
        }
        info!(%local_addr, "coordinator serves");
        let founding = founding_wait.map(|_| sessions);
        let queued = Arc::downgrade(&queued);
        Ok(Coordinator {
            raft,
            shared,
            local_addr,
            is_private,
            metrics,
            me,
            members,
            queued,
            stop,
            serving,
            tasks,
            founding,
        })
    }

    /// Tells how long the store's oldest sync in progress has taken. It neither waits for the store nor keeps it open.
    pub fn sync_age_reader(&self) -> Box<dyn Fn() -> Duration + Send + Sync> {
        let store = self.queued.clone();
        Box::new(move || store.upgrade().map_or(Duration::ZERO, |store| store.sync_age()))
    }

    /// Returns once a founding that [`Coordinator::start_guarded`] deferred is done; never if another cluster called first.
    pub async fn founded(&self) {
        if let Some(mut sessions) = self.founding.clone() {
            sessions.wait_until_leading().await;
        }
    }

    /// Whether [`Coordinator::start_guarded`] has deferred the founding, and it has not begun.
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

    /// Names this node's rack, by which the leader spreads the votes. Only the first call counts.
    pub fn set_rack(&self, rack: String) {
        self.me.rack.get_or_init(|| rack);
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

/// Returns the address that this node starts with: `address`, unless that is a guess and the membership knows better.
async fn settle_addresses(
    me: &Identity,
    raft: &Raft,
    host: Host,
    address: String,
    port: u16,
) -> Result<String, CoordinatorError> {
    if let Some(seed) = host.seed {
        me.addresses.seed.get_or_init(|| seed);
    }
    let membership = raft.with_raft_state(|state| state.membership_state.effective().membership().clone()).await;
    let membership = membership.map_err(|cause| CoordinatorError::Raft(cause.to_string()))?;
    let recorded = membership.get_node(&me.node_id).map(|node| node.address.as_str());
    let candidates = host.candidates.into_iter().map(|ip| SocketAddr::new(ip, port)).collect();

    let own = Own::new(address, candidates, recorded, membership.nodes().count() > 1);
    let address = own.address.clone();
    me.addresses.set_own(own);
    Ok(address)
}

fn spawn_until(stop: &CancellationToken, task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    let stop = stop.clone();
    tokio::spawn(async move {
        tokio::select! {
            biased;
            () = stop.cancelled() => {}
            () = task => {}
        }
    })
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
