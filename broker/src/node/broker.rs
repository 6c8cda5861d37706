//! Starts and stops a broker.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use thalweg_model::{NodeId, TopicId};
use thalweg_node_tls::NodeTls;
use thalweg_proto::dismissal::Dismissal;
use thalweg_world::Clock;
use thalweg_world::disk::{Disk, WatchedDisk};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{error, info, warn};

use super::lifecycle::{self, BrokerLifecycle};
use super::{dir_paths, maintenance, shutdown};
use crate::api::services::Services;
use crate::config::keys;
use crate::config::security::{self, Protocol};
use crate::network::listener::{BoundListener, ConnectionLimits};
use crate::partition::cleaner::LogCleaner;
use crate::partition::disk::log_dirs::{self, LogDirs};
use crate::partition::manager::HasReplicaManager;
use crate::replication::txn_markers;
use crate::transport::crypto_pool::CryptoPool;
use crate::transport::request_budget::ByteBudget;
use crate::{BrokerConfig, BrokerError, Metrics, Readiness};

/// A running broker.
pub struct Broker {
    lifecycle: Arc<BrokerLifecycle>,
    local_addrs: Vec<SocketAddr>,
    ready: watch::Receiver<Readiness>,
    connections: TaskTracker,
    main: JoinHandle<Option<Arc<LogDirs>>>,
}

impl Broker {
    /// Binds the listeners and opens the existing log directories. Recovery, registration (without a time limit) and
    /// serving continue in the background. Must be called within a tokio runtime.
    ///
    /// `tls` is the node's identity for the connections to coordinators and other brokers. A broker with new directories waits for
    /// `cluster_id` and registers only there. If the sender is dropped without an id, it takes the first cluster that responds.
    ///
    /// # Errors
    /// See [`BrokerError`]; nothing is left running.
    pub fn start(
        mut config: BrokerConfig,
        disk: Arc<dyn Disk>,
        clock: Clock,
        tls: Option<Arc<NodeTls>>,
        cluster_id: watch::Receiver<Option<TopicId>>,
    ) -> Result<Broker, BrokerError> {
        if tls.is_none() && security::requires_node_identity(&config.properties) {
            return Err(BrokerError::Missing { what: "the node's certificate" });
        }
        check(&config)?;
        for (key, value) in config.properties.topic_defaults() {
            crate::config::properties::warn_if_ignored("this node's topic defaults", &key, &value);
        }
        // Before recovery, which opens every log.
        thalweg_world::descriptors::Budget::raise();
        let listeners = bind(&config)?;
        let watched_disk = Arc::new(WatchedDisk::new(disk, &config.log_dirs));
        let disk: Arc<dyn Disk> = watched_disk.clone();
        let stored = log_dirs::stored_identity(&*disk, &config.log_dirs)?;
        if let (Some(configured), Some(stored)) = (config.broker_id, &stored)
            && configured != stored.node_id
        {
            return Err(BrokerError::OtherNode { configured: configured.0, stored: stored.node_id.0 });
        }
        let opened = match &stored {
            None => None,
            Some(identity) => {
                let new_ids = log_dirs::new_directory_ids(config.log_dirs.len());
                Some(lifecycle::open_dirs(Arc::clone(&disk), &config, identity, &new_ids)?)
            }
        };
        show(&mut config, &listeners);
        let metrics = Metrics::new();
        let services = Arc::new(Services::new(config, clock, metrics).map_err(BrokerError::Threads)?);
        if let Err(error) = super::disk_monitor::start(&services, watched_disk.watches()) {
            services.workers().stop();
            return Err(BrokerError::Threads(error));
        }
        services.certificates.get_or_init(|| listeners.iter().filter_map(BoundListener::certificates).collect());
        services.token_validators.get_or_init(|| listeners.iter().filter_map(BoundListener::token_validator).collect());
        if let Some(tls) = tls {
            services.coordinators.tls.get_or_init(|| tls);
        }
        let (ready, watched) = watch::channel(Readiness::Starting);
        let lifecycle = BrokerLifecycle::new(services, ready, CancellationToken::new());
        let local_addrs = listeners.iter().map(|listener| listener.local).collect();
        let connections = TaskTracker::new();
        let main = tokio::spawn(run(Arc::clone(&lifecycle), disk, opened, listeners, connections.clone(), cluster_id));
        Ok(Broker { lifecycle, local_addrs, ready: watched, connections, main })
    }

    /// The addresses that clients reach, in the order of the configured listeners.
    pub fn local_addrs(&self) -> &[SocketAddr] {
        &self.local_addrs
    }

    pub fn ready(&self) -> watch::Receiver<Readiness> {
        self.ready.clone()
    }

    /// The refusal that has made this broker fail, if it is one to act on.
    pub fn dismissal(&self) -> Option<Dismissal> {
        self.lifecycle.dismissal.get().copied()
    }

    pub fn metrics(&self) -> Arc<Metrics> {
        Arc::clone(&self.lifecycle.services.metrics)
    }

    pub fn services(&self) -> &Arc<Services> {
        &self.lifecycle.services
    }

    /// Stops in order: leaderships move away, connections end, logs are flushed and closed, the directories are marked clean.
    pub async fn shutdown(self) {
        let was_ready = self.ready.borrow().is_ready() || self.lifecycle.stops_in_order.load(Ordering::Acquire);
        if !was_ready {
            // It may be waiting for a coordinator that never comes.
            self.lifecycle.stop.cancel();
            self.main.abort();
        }
        let broker_epoch = self.lifecycle.broker_epoch();
        let dirs = self.lifecycle.services.dirs().map(Arc::clone);
        if let (true, Some(dirs)) = (was_ready, &dirs)
            && self.lifecycle.services.config.properties.read(keys::CONTROLLED_SHUTDOWN_ENABLE)
        {
            self.lifecycle.controlled_shutdown(dirs).await;
        }
        self.lifecycle.stop.cancel();
        self.end_tasks().await;
        // Only a broker that has served has logs to close, and may mark its shutdown as clean.
        if let (true, Some(dirs)) = (was_ready, &dirs) {
            shutdown::close_logs(&self.lifecycle.services, dirs, broker_epoch).await;
            super::client_file::store_final(&self.lifecycle.services, dirs).await;
        }
        let services = Arc::clone(&self.lifecycle.services);
        if tokio::task::spawn_blocking(move || services.workers().stop()).await.is_err() {
            error!("the worker threads did not stop in order");
        }
        info!("stopped");
    }
}

impl Broker {
    /// Waits for the connections and tasks that `stop` has cancelled.
    async fn end_tasks(&self) {
        for (tasks, what) in [(&self.connections, "connections"), (&self.lifecycle.tasks, "tasks")] {
            tasks.close();
            if tokio::time::timeout(TASKS_WAIT, tasks.wait()).await.is_err() {
                error!("some {what} did not end in time");
            }
        }
    }

    /// Stops as if the process had been killed: it notifies no other node, flushes nothing and marks no directory as
    /// clean.
    pub async fn abandon(mut self) {
        self.lifecycle.stop.cancel();
        self.main.abort();
        // The task holds the directories' locks until it ends, and the next broker needs them.
        let _ = (&mut self.main).await;
        self.end_tasks().await;
        let services = Arc::clone(&self.lifecycle.services);
        if tokio::task::spawn_blocking(move || services.workers().stop()).await.is_err() {
            error!("the worker threads did not stop in order");
        }
    }
}

async fn run(
    lifecycle: Arc<BrokerLifecycle>,
    disk: Arc<dyn Disk>,
    opened: Option<LogDirs>,
    listeners: Vec<BoundListener>,
    connections: TaskTracker,
    mut cluster_id: watch::Receiver<Option<TopicId>>,
) -> Option<Arc<LogDirs>> {
    let (services, tasks, stop) = (&lifecycle.services, &lifecycle.tasks, &lifecycle.stop);
    // The first download overlaps the recovery of the logs.
    for validator in services.token_validators() {
        let (log_dirs, metrics) = (services.config.log_dirs.clone(), Arc::clone(&services.metrics));
        let reloads = Arc::clone(validator).watch(log_dirs, services.clock.clone(), metrics);
        tasks.spawn(stop.clone().run_until_cancelled_owned(reloads));
    }

    let begun = async {
        if opened.is_none() {
            let known = async { cluster_id.wait_for(Option::is_some).await.ok().and_then(|id| *id) };
            if let Some(id) = dir_paths::while_empty(&*disk, &services.config.log_dirs, known).await? {
                services.coordinators.bind(&id.to_base64());
            }
        }
        let begin = lifecycle.begin(Arc::clone(&disk), opened, &listeners);
        dir_paths::while_in_place(&*disk, &services.config.log_dirs, begin).await?
    };
    let dirs = match begun.await {
        Ok(dirs) => dirs,
        Err(error) => {
            // The node reports its removal.
            if !Dismissal::is_removal(&error.to_string()) {
                error!(%error, "the broker does not come up");
            }
            lifecycle.ready.send_replace(Readiness::Failed(error.to_string()));
            return None;
        }
    };
    for validator in services.token_validators() {
        let log_dirs = dirs.paths();
        tasks.spawn(stop.clone().run_until_cancelled_owned(Arc::clone(validator).keep_stored(log_dirs)));
    }
    let maintenance = maintenance::run(Arc::clone(services), Arc::clone(&dirs), lifecycle.ready.clone(), stop.clone());
    tasks.spawn(maintenance);
    tasks.spawn(stop.clone().run_until_cancelled_owned(fail_if_displaced(Arc::clone(&lifecycle), Arc::clone(&dirs))));
    tasks.spawn(maintenance::retain(Arc::clone(services), Arc::clone(&dirs), stop.clone()));
    let held_space = super::held_space::run(services.replica_manager(), Arc::clone(&dirs));
    tasks.spawn(stop.clone().run_until_cancelled_owned(held_space));
    let kept_space = crate::partition::kept_space::run(services.replica_manager(), Arc::clone(&dirs));
    tasks.spawn(stop.clone().run_until_cancelled_owned(kept_space));
    let tiered_replicas = crate::tier::replica::run(services.replica_manager(), Arc::clone(&dirs));
    tasks.spawn(stop.clone().run_until_cancelled_owned(tiered_replicas));
    super::client_file::restore(services, &dirs).await;
    tasks.spawn(stop.clone().run_until_cancelled_owned(super::client_file::collect(Arc::clone(services))));
    tasks.spawn(super::client_file::keep(Arc::clone(services), Arc::clone(&dirs), stop.clone()));
    let mover = crate::partition::moves::Mover::new(services.replica_manager(), Arc::clone(&dirs), stop).await;
    tasks.spawn(mover.run(stop.clone()));
    tasks.spawn(super::sampler::run(Arc::clone(services), stop.clone()));
    for dir in dirs.all() {
        tasks.spawn(super::journals::run(Arc::clone(services), Arc::clone(dir), stop.clone()));
    }
    tasks.spawn(stop.clone().run_until_cancelled_owned(super::bounds_report::run(Arc::clone(services))));
    tasks.spawn(stop.clone().run_until_cancelled_owned(super::disk_report::run(Arc::clone(services))));
    tasks.spawn(stop.clone().run_until_cancelled_owned(super::load_report::run(Arc::clone(services))));
    tasks.spawn(stop.clone().run_until_cancelled_owned(super::reader_report::run(Arc::clone(services))));
    tasks.spawn(stop.clone().run_until_cancelled_owned(super::size_report::run(Arc::clone(services))));
    let properties = &services.config.properties;
    let limits = ConnectionLimits::new(
        properties.read(keys::MAX_CONNECTIONS),
        properties.read(keys::MAX_CONNECTIONS_PER_IP),
        security::connection_overrides(properties),
    );
    let budget = ByteBudget::new(properties.read(keys::QUEUED_MAX_REQUEST_BYTES));
    // Clients that connect before the broker is ready wait in the kernel's queue.
    let mut ready = lifecycle.ready.subscribe();
    tokio::select! {
        () = stop.cancelled() => return Some(dirs),
        _ = ready.wait_for(Readiness::is_ready) => {}
    }
    tasks.spawn(txn_markers::run(services.replica_manager(), stop.clone()));
    tasks.spawn(stop.clone().run_until_cancelled_owned(crate::tier::upload::run(services.replica_manager())));
    tasks.spawn(stop.clone().run_until_cancelled_owned(crate::link::run(Arc::clone(&services.links))));
    tasks.spawn(crate::api::shares::tasks::run(Arc::clone(services), stop.clone()));
    let offsets_writer = crate::api::offsets_topic::writer::run(Arc::clone(services));
    tasks.spawn(stop.clone().run_until_cancelled_owned(offsets_writer));
    tasks.spawn(LogCleaner::new(services.replica_manager()).run(stop.clone()));
    let cluster = Arc::clone(services);
    let bucket_maintenance = async move { crate::tier::bucket_maintenance::run(&cluster).await };
    tasks.spawn(stop.clone().run_until_cancelled_owned(bucket_maintenance));
    for listener in listeners {
        let protocol = Protocol::of(properties, &listener.config.name).name();
        info!(listener = %listener.config.name, %protocol, address = %listener.local, "listening");
        let (services, limits, budget) = (Arc::clone(services), Arc::clone(&limits), budget.clone());
        tasks.spawn(listener.run(services, limits, budget, connections.clone(), stop.clone()));
    }
    Some(dirs)
}

async fn fail_if_displaced(lifecycle: Arc<BrokerLifecycle>, dirs: Arc<LogDirs>) {
    let cause = dir_paths::until_all_displaced(dirs).await;
    error!(%cause, "the broker stops, and writes nothing to the directory that is now at that path");
    lifecycle.ready.send_modify(|readiness| {
        lifecycle.stops_in_order.store(readiness.is_ready(), Ordering::Release);
        *readiness = Readiness::Failed(cause.to_string());
    });
}

fn check(config: &BrokerConfig) -> Result<(), BrokerError> {
    let missing = |what| Err(BrokerError::Missing { what });
    if config.log_dirs.is_empty() {
        return missing("a log directory");
    }
    if config.listeners.is_empty() {
        return missing("a listener");
    }
    if config.coordinators.is_empty() {
        return missing("a coordinator's address");
    }
    Ok(())
}

fn bind(config: &BrokerConfig) -> Result<Vec<BoundListener>, BrokerError> {
    for key in security::unused_settings(config) {
        warn!(key, "this setting has no effect: it applies to none of the listeners; see docs/operate/security.md");
    }
    let pool = CryptoPool::default();
    let bound = config.listeners.iter().map(|listener| {
        let address = listener.address;
        BoundListener::open(config, listener, &pool).map_err(|source| BrokerError::Listen { address, source })
    });
    bound.collect()
}

/// What DescribeConfigs shows of how the node was started.
fn show(config: &mut BrokerConfig, listeners: &[BoundListener]) {
    let list = |items: Vec<String>| items.join(",");
    let listening = listeners.iter().map(|listener| format!("{}://{}", listener.config.name, listener.local)).collect();
    let advertised = listeners.iter().map(|listener| match &listener.config.advertised {
        Some(address) => format!("{}://{}:{}", listener.config.name, address.host, address.port),
        None => format!("{}://{}", listener.config.name, listener.local),
    });
    let advertised = advertised.collect();
    let dirs = config.log_dirs.iter().map(|path| path.display().to_string()).collect();
    let properties = &mut config.properties;
    properties.show(keys::LISTENERS.name(), list(listening));
    properties.show(keys::ADVERTISED_LISTENERS.name(), list(advertised));
    properties.show(keys::LOG_DIRS.name(), list(dirs));
    if let Some(rack) = &config.rack {
        properties.show(keys::BROKER_RACK.name(), rack.clone());
    }
    if let Some(NodeId(id)) = config.broker_id {
        properties.show(keys::BROKER_ID.name(), id.to_string());
        properties.show(keys::NODE_ID.name(), id.to_string());
    }
}

const TASKS_WAIT: Duration = Duration::from_secs(5);
