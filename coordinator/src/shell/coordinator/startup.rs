//! Starts a coordinator: opens its store, and wires and spawns its tasks.

use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use thalweg_world::Clock;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tracing::info;

use super::Coordinator;
use super::config::{CoordinatorConfig, raft_config};
use crate::error::CoordinatorError;
use crate::metrics::CoordinatorMetrics;
use crate::shell::grpc::connections::Connections;
use crate::shell::grpc::port::{Port, has_other_nodes};
use crate::shell::grpc::server::serve;
use crate::shell::grpc::services::Services;
use crate::shell::grpc::services::raft::RaftPeers;
use crate::shell::leader::LeaderRunner;
use crate::shell::membership::formation::{Formation, peer_list};
use crate::shell::membership::members::Members;
use crate::shell::membership::vote_guard::VoteGuard;
use crate::shell::membership::{expiry, lockout, reachability, recall, store_monitor};
use crate::shell::raft::addresses::Own;
use crate::shell::raft::identity::Identity;
use crate::shell::raft::log_store::LogStore;
use crate::shell::raft::network::Network;
use crate::shell::raft::proposer::{Batcher, Raft};
use crate::shell::raft::queued_store::QueuedStore;
use crate::shell::raft::state_machine::StateMachine;
use crate::shell::raft::timers;
use crate::store::KvStore;

impl Coordinator {
    /// Opens the store and starts serving. A sole voter returns once it answers requests, unless it
    /// [defers its founding](CoordinatorConfig::defers_founding). Any other node joins its cluster in the background, and
    /// [`Coordinator::failed`] reports if it cannot.
    ///
    /// Must run on a tokio runtime; one of its own keeps other load from starving Raft.
    ///
    /// # Errors
    /// The store is damaged or of a newer version, the address is taken, or the store is another node's.
    // An optimized build compiles an async function in the crate that awaits it. The box keeps Raft and the gRPC server in
    // this crate, and so at its optimization level.
    #[inline(never)]
    pub fn start(
        config: CoordinatorConfig,
        store: Arc<dyn KvStore>,
        clock: Clock,
    ) -> BoxFuture<'static, Result<Coordinator, CoordinatorError>> {
        Box::pin(Coordinator::start_tasks(config, store, clock))
    }

    async fn start_tasks(
        mut config: CoordinatorConfig,
        store: Arc<dyn KvStore>,
        clock: Clock,
    ) -> Result<Coordinator, CoordinatorError> {
        let (timing, tls) = (config.timing, config.tls.clone());
        // No cluster can know a port that the system has just chosen.
        let founding_wait = (config.defers_founding && config.listen.port() != 0).then_some(timing.founding_wait());
        let queued = Arc::new(QueuedStore::start(store).map_err(CoordinatorError::Store)?);
        let store: Arc<dyn KvStore> = queued.clone();
        let me = Arc::new(Identity::claim(Arc::clone(&store), config.node_id)?);
        me.new_broker.send_replace(config.new_broker);
        if let Some(rack) = config.rack.take() {
            me.rack.get_or_init(|| rack);
        }

        let state_machine = StateMachine::open(Arc::clone(&store), config.feed, config.levels.max);
        let state_machine = state_machine.map_err(CoordinatorError::Store)?;
        let log_store = LogStore::open(Arc::clone(&store)).map_err(CoordinatorError::Store)?;
        let state_machine = state_machine.reporting_to(Arc::clone(&me.positions));
        let log_store = log_store.reporting_to(Arc::clone(&me.positions));
        let shared = state_machine.shared();
        shared.keeps_topics.store(config.keeps_topics, std::sync::atomic::Ordering::Relaxed);
        if let Some(cluster) = shared.machine().state().cluster_id() {
            me.bind_to(cluster).map_err(CoordinatorError::Store)?;
        }
        if let Some(joined) = &config.joined {
            me.bind_to(&joined.cluster_id).map_err(CoordinatorError::Store)?;
        }
        if let Some(tls) = &tls {
            tls.add_revocations(shared.machine().state().revocations());
        }

        let is_private = config.wants_private_port && !has_other_nodes(shared.machine().state(), config.node_id);
        let port = match is_private {
            true => Port::bind_private(config.listen, founding_wait.is_some() && me.cluster_id().is_none()),
            false => Port::bind(config.listen, false),
        };
        let port = port.map_err(|cause| CoordinatorError::Listen { address: config.listen, cause })?;
        let local_addr = port.address;
        if is_private && !config.listen.ip().is_loopback() {
            (config.advertised, config.peers, config.candidates) = (None, Vec::new(), Vec::new());
        }
        let listed = config.peers.iter().find(|peer| peer.id == config.node_id).map(|peer| peer.address.clone());
        let address = config.advertised.clone().or(listed).unwrap_or_else(|| local_addr.to_string());

        let network = Network::new(Arc::clone(&me), timing, tls.clone());
        let raft_config = Arc::new(raft_config(&config)?);
        let raft = Raft::new(config.node_id, raft_config, network.clone(), log_store, state_machine)
            .await
            .map_err(|cause| CoordinatorError::Raft(cause.to_string()))?;
        let address = settle_addresses(&me, &raft, &config, address, local_addr.port()).await?;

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
}

/// Returns the address that this node starts with: `address`, unless that is a guess and the membership knows better.
async fn settle_addresses(
    me: &Identity,
    raft: &Raft,
    config: &CoordinatorConfig,
    address: String,
    port: u16,
) -> Result<String, CoordinatorError> {
    if let Some(seed) = config.seed.clone() {
        me.addresses.seed.get_or_init(|| seed);
    }
    let membership = raft.with_raft_state(|state| state.membership_state.effective().membership().clone()).await;
    let membership = membership.map_err(|cause| CoordinatorError::Raft(cause.to_string()))?;
    let recorded = membership.get_node(&me.node_id).map(|node| node.address.as_str());
    let candidates = config.candidates.iter().map(|ip| SocketAddr::new(*ip, port)).collect();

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
