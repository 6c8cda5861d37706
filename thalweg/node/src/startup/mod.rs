//! Starts the roles of a node, serves until a signal or a failure, and stops them in order.

pub mod addresses;
mod broker_id;
mod first_topics;
pub mod first_user;
mod node_choice;
mod older_peers;
mod rejoin;
mod removal;
mod roles;
mod shortage;

use std::fmt;
use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use futures_util::{FutureExt, TryFutureExt};
use thalweg_broker::config::{Properties, keys};
use thalweg_broker::{Broker, Readiness};
use thalweg_coordinator::Coordinator;
use thalweg_coordinator::store::ReopeningStore;
use thalweg_proto::dismissal::Dismissal;
use thalweg_world::descriptors::Budget;
use thalweg_world::{Clock, fs};
use tokio::runtime::{self, Runtime};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::info;

use self::addresses::Addresses;
use self::roles::{broker_config, check_safeguards, cluster_id, start_coordinator};
use crate::node::clock_watch::ClockWatch;
use crate::node::config::{NodeConfig, Role, log_dirs};
use crate::node::data_dir::coordinator::CoordinatorDir;
use crate::node::data_dir::watch::PathWatch;
use crate::node::data_dir::{lock_data_dir, mounts, privacy, reserve};
use crate::node::http::metrics::Exposition;
use crate::node::http::schemas::{Port, Schemas};
use crate::node::http::security::HttpSettings;
use crate::node::http::{self, exposure};
use crate::node::joining::{self, follow};
use crate::node::process::memory;
use crate::node::process::parent::StopWith;
use crate::node::process::shutdown::{Shutdown, Stage};
use crate::node::recovery::{rebuild, recall};

/// `thalweg start` prints [`Node::schema_registry`] after this prefix, and `thalweg dev` reads it.
pub const SCHEMA_REGISTRY_LINE: &str = "schema registry: ";

/// A node that serves.
pub struct Node {
    broker: Option<Broker>,
    http_address: SocketAddr,
    coordinator_address: Option<SocketAddr>,
    schema_registry: Option<String>,
}

impl Node {
    /// Where Kafka clients connect; without the role broker, where other nodes do.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        match &self.broker {
            Some(broker) => broker.local_addrs().to_vec(),
            None => self.coordinator_address.into_iter().collect(),
        }
    }

    pub fn http_address(&self) -> SocketAddr {
        self.http_address
    }

    /// The registry's URL, or why an optional one is off. `None` if the node was not asked to serve it.
    pub fn schema_registry(&self) -> Option<&str> {
        self.schema_registry.as_deref()
    }
}

/// Runs a node until SIGINT or SIGTERM, then stops it in order. `when_ready` is called once, when it serves.
///
/// # Errors
/// What keeps the node from starting: one sentence with cause and remedy.
pub fn run(config: NodeConfig, stop_with: StopWith, when_ready: impl FnOnce(&Node)) -> Result<()> {
    run_boxed(config, stop_with, Box::new(when_ready))
}

/// Not generic, so that the node is compiled once, in this crate.
fn run_boxed(config: NodeConfig, stop_with: StopWith, when_ready: Box<dyn FnOnce(&Node) + '_>) -> Result<()> {
    Budget::raise();
    let _lock = lock_data_dir(&config.data_dir)?;
    if config.has_role(Role::Broker) {
        log_dirs(&config).iter().try_for_each(|dir| mounts::check(dir, "meta.properties"))?;
    }
    privacy::close_existing(&config.data_dir, &log_dirs(&config));
    let properties = config.parsed_properties()?;
    memory::log_budget(&properties);

    let shutdown = Shutdown::new(properties.read(keys::NODE_SHUTDOWN_TIMEOUT_MS))?;
    let paths = [config.data_dir.clone()].into_iter().chain(CoordinatorDir::new(&config.data_dir).pinned_paths());
    let watch = PathWatch::start(paths.collect(), shutdown.requester())?;
    let mut has_served = false;
    let when_ready = Box::new(|node: &Node| {
        has_served = true;
        when_ready(node);
    });
    let outcome = run_roles(config.clone(), stop_with, &shutdown, when_ready);
    match watch.finish(outcome) {
        Err(reason) if removal::is_removal(&reason) => {
            if shutdown.token().is_cancelled() {
                return Ok(());
            }
            // Ends its deadline.
            drop(shutdown);
            removal::finish(&config, &reason, has_served, stop_with)
        }
        outcome => outcome,
    }
}

fn run_roles(
    mut config: NodeConfig,
    stop_with: StopWith,
    shutdown: &Shutdown,
    when_ready: Box<dyn FnOnce(&Node) + '_>,
) -> Result<()> {
    // Two runtimes: produce load must not starve Raft.
    let net = runtime("net", None)?;
    shutdown.listen(&net)?;
    let ControlFlow::Continue(store) = net.block_on(prepare(&mut config, stop_with, shutdown))? else { return Ok(()) };
    // Only `prepare` moves directories.
    fs::keep_pinned_until_exit();
    // The node's identity implies some.
    let mut properties = config.parsed_properties()?;
    check_safeguards(&config, &properties)?;
    let coordination = config.has_role(Role::Coordinator).then(|| runtime("coordinator", Some(1))).transpose()?;
    let clocks = ClockWatch::new(&config.data_dir, Clock::real());

    let coordinator = match coordination.as_ref().zip(store) {
        Some((runtime, store)) => {
            Some(runtime.block_on(start_coordinator(&config, store, &properties, clocks.clock().clone()))?)
        }
        None => None,
    };
    if coordinator.as_ref().is_some_and(Coordinator::is_private) {
        properties.mark_private();
    }
    let outcome =
        net.block_on(serve(&config, properties, clocks, coordinator.as_ref(), stop_with, shutdown, when_ready));
    shutdown.reached(Stage::BrokerStopped);
    // A restart skips the shutdown of the coordinator, which may hang on a failed store. To the store it is a crash.
    let outcome = outcome.map_err(|error| {
        let dismissal = error.downcast_ref::<RoleFailure>().and_then(|failure| failure.dismissal);
        let restarts = recall::store(&config, coordinator.as_ref(), &error)
            || dismissal.is_some_and(|dismissal| rejoin::note_removal(&config, dismissal))
            || rebuild::needs_restart(&config, coordinator.as_ref(), &error, dismissal);
        if restarts && shutdown.signalled().now_or_never().is_none() { rebuild::restart(error) } else { error }
    });
    if let (Some(runtime), Some(coordinator)) = (&coordination, coordinator) {
        runtime.block_on(coordinator.shutdown());
    }
    outcome
}

/// Joins a cluster if that is wanted, and opens the coordinator's store. Both may wait for other nodes; `Break` if the node is
/// stopped meanwhile.
async fn prepare(
    config: &mut NodeConfig,
    stop_with: StopWith,
    shutdown: &Shutdown,
) -> Result<ControlFlow<(), Option<ReopeningStore>>> {
    let arguments = config.join.clone();
    let prepared = async {
        recall::resume(config)?;
        rejoin::resume(config).await?;
        joining::join(config, &arguments).await?;
        shortage::load_identity(config).await?;
        older_peers::check(config).await?;
        node_choice::check_new_cluster(config).await?;
        if config.has_role(Role::Coordinator) {
            let store = shortage::open_store(config, shutdown.token()).await?;
            rejoin::adopt_peer_ids(config).await?;
            Ok(Some(store))
        } else {
            Ok(None)
        }
    };
    tokio::select! {
        biased;
        () = shutdown.signalled() => Ok(ControlFlow::Break(())),
        store = prepared => store.map(ControlFlow::Continue),
        () = stop_with.happened() => Ok(ControlFlow::Break(())),
    }
}

async fn serve(
    config: &NodeConfig,
    properties: Properties,
    clocks: ClockWatch,
    coordinator: Option<&Coordinator>,
    stop_with: StopWith,
    shutdown: &Shutdown,
    when_ready: impl FnOnce(&Node),
) -> Result<()> {
    let mut parent_gone = std::pin::pin!(stop_with.happened());
    let http_settings = HttpSettings::of(config, &properties)?;
    let (registry_port, schema_registry) = match Port::bind(config, &properties, http_settings.as_ref()).await {
        Ok(port) => {
            let url = port.as_ref().map(Port::url);
            (port, url)
        }
        Err(error) if config.schema_registry.optional => (None, Some(format!("off; {error}"))),
        Err(error) => return Err(error),
    };
    node_choice::log(config, coordinator)?;
    let is_private = coordinator.is_some_and(Coordinator::is_private);
    let has_private_metrics = is_private && http_settings.is_none() && properties.read(keys::HTTP_SECURITY) == "auto";
    let closed = exposure::Closed { nodes: is_private, metrics: has_private_metrics };
    let exposure =
        Arc::new(exposure::survey(config, &properties, http_settings.as_ref(), registry_port.as_ref(), closed)?);
    if let Some(coordinator) = coordinator {
        tokio::select! {
            biased;
            () = coordinator.founded() => {}
            () = shutdown.signalled() => return Ok(()),
            () = &mut parent_gone => return Ok(()),
            failed = coordinator_failed(config, Some(coordinator)) => return Err(failed),
        }
    }
    let broker = if config.has_role(Role::Broker) {
        let (tls, cluster_id) = (config.tls.clone(), cluster_id(config, coordinator));
        let preferred_id = config.broker.preferred_id;
        let mut config = broker_config(config, properties.clone(), coordinator)?;
        let start = async {
            config.broker_id = broker_id::choose(&config, preferred_id).await?;
            shortage::start_broker(config, clocks.clock().clone(), tls, cluster_id).await
        };
        tokio::select! {
            biased;
            broker = start => Some(broker?),
            () = shutdown.signalled() => return Ok(()),
            () = &mut parent_gone => return Ok(()),
        }
    } else {
        None
    };
    let readiness = match &broker {
        Some(broker) => broker.ready(),
        // A coordinator that has started serves.
        None => watch::channel(Readiness::Ready).1,
    };
    if config.joined.is_some() {
        let services = broker.as_ref().map(|broker| Arc::clone(broker.services()));
        let heard = {
            let services = services.clone();
            move || services.as_ref().map(|services| services.coordinators.addresses()).unwrap_or_default()
        };
        let learn = move |addresses| {
            if let Some(services) = &services {
                services.coordinators.know(addresses);
            }
        };
        let seed = config.join.join.clone();
        // Ends with the runtime; what it writes is whole at any time.
        tokio::spawn(follow::follow_coordinators(config.data_dir.clone(), seed, config.tls.clone(), heard, learn));
    }
    let stop = CancellationToken::new();
    let schemas = Schemas::new(config, broker.as_ref().map(Broker::services), coordinator)?;
    if let Some(port) = registry_port {
        schemas.serve(port, &properties, &exposure, &stop)?;
    }
    let exposition = Exposition::new(
        broker.as_ref().map(Broker::metrics),
        broker.as_ref().map(|broker| Arc::clone(broker.services())),
        coordinator.map(Coordinator::metrics),
        readiness.clone(),
    )
    .with_exposure(Arc::clone(&exposure))
    .with_clock_error(clocks.error_seconds())
    .with_schemas(schemas.registry.clone())
    .with_coordinator(coordinator, config);
    // Ends with the runtime.
    tokio::spawn(memory::return_freed());
    let console = http::console::settings(config, &properties, schemas.for_console(), clocks.clock().clone())?;
    let posted_writes = thalweg_console::PostedWrites::default();
    let console = thalweg_console::router(console, broker.as_ref(), coordinator, posted_writes.clone(), stop.clone())?;
    let services = broker.as_ref().map(|broker| Arc::clone(broker.services()));
    let exposition = Arc::new(exposition);
    http::diagnostics::install(config, &exposition, services.as_deref(), coordinator)?;
    let security = http_settings.map(|settings| settings.load(&properties, services, &exposure)).transpose()?;
    let coordinator_address = coordinator.map(Coordinator::local_addr);
    let addresses = Addresses::of(config, &properties, broker.as_ref(), coordinator_address)?;
    let pages = console.merge(addresses.page(config.http.listen, broker.as_ref()));
    let http_address =
        http::start(config.http.listen, exposition, pages, stop.clone(), security, has_private_metrics).await?;
    let node = Node { broker, http_address, coordinator_address, schema_registry };

    let mut clocks = std::pin::pin!(clocks.run(
        config,
        node.broker.as_ref().map(|broker| Arc::clone(broker.services())),
        coordinator
    ));
    let broker = node.broker.as_ref();
    let outcome = tokio::select! {
        biased;
        () = shutdown.signalled() => Ok(()),
        () = &mut parent_gone => Ok(()),
        failed = coordinator_failed(config, coordinator) => Err(failed),
        never = &mut clocks => match never {},
        ready = until_ready(broker, readiness.clone()).and_then(|()| first_user::create(broker)) => match ready {
            Err(error) => Err(error),
            Ok(()) => {
                let log_dirs = broker.and_then(|broker| broker.services().dirs()).into_iter().flat_map(|dirs| dirs.paths());
                // Ends with the runtime.
                tokio::spawn(reserve::maintain(log_dirs.chain(coordinator.map(|_| config.data_dir.clone())).collect()));
                tokio::spawn(rejoin::record_membership(config.clone()));
                first_topics::create(broker, &config.from_kafka.topics).await;
                if let Some((coordinator, broker)) = coordinator.zip(broker) {
                    coordinator.set_broker(broker.services().registered_id());
                }
                when_ready(&node);
                tokio::select! {
                    biased;
                    () = shutdown.signalled() => Ok(()),
                    () = &mut parent_gone => Ok(()),
                    failed = until_failed(broker, readiness) => Err(failed),
                    never = &mut clocks => match never {},
                    failed = coordinator_failed(config, coordinator) => Err(failed),
                }
            }
        },
    };
    shutdown.reached(Stage::Requested);
    info!("stopping");
    if outcome.is_ok() {
        posted_writes.finish().await;
    }
    if let Some(broker) = node.broker {
        if let Err(error) = &outcome {
            removal::warn_of_replicas(error, &broker);
        }
        broker.shutdown().await;
    }
    stop.cancel();
    schemas.registry.stop();
    outcome
}

async fn until_ready(broker: Option<&Broker>, mut readiness: watch::Receiver<Readiness>) -> Result<()> {
    let settled = readiness.wait_for(|now| now.is_ready() || matches!(now, Readiness::Failed(_))).await;
    match settled.as_deref() {
        Ok(Readiness::Failed(reason)) => Err(broker_failure(broker, reason)),
        Ok(_) => Ok(()),
        Err(_) => bail!("the broker ended while it was starting"),
    }
}

async fn until_failed(broker: Option<&Broker>, mut readiness: watch::Receiver<Readiness>) -> anyhow::Error {
    match readiness.wait_for(|now| matches!(now, Readiness::Failed(_))).await.as_deref() {
        Ok(Readiness::Failed(reason)) => broker_failure(broker, reason),
        // The broker's end without a failure is an ordered stop, which a signal began.
        _ => std::future::pending().await,
    }
}

fn broker_failure(broker: Option<&Broker>, reason: &str) -> anyhow::Error {
    anyhow::Error::msg(RoleFailure { message: reason.to_owned(), dismissal: broker.and_then(Broker::dismissal) })
}

/// Keeps the list of members on disk until the coordinator fails or is recalled. Never returns without the role.
async fn coordinator_failed(config: &NodeConfig, coordinator: Option<&Coordinator>) -> anyhow::Error {
    let Some(coordinator) = coordinator else { return std::future::pending().await };
    tokio::select! {
        biased;
        reason = coordinator.failed() => {
            let message = format!("the coordinator has failed: {reason}");
            anyhow::Error::msg(RoleFailure { message, dismissal: coordinator.dismissal() })
        }
        recalled = recall::confirmed(config, coordinator) => anyhow::Error::msg(recalled),
        never = rebuild::record_members(CoordinatorDir::new(&config.data_dir), coordinator) => match never {},
    }
}

/// Why the broker or the coordinator cannot go on.
#[derive(Debug)]
struct RoleFailure {
    message: String,
    dismissal: Option<Dismissal>,
}

impl fmt::Display for RoleFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

fn runtime(name: &'static str, threads: Option<usize>) -> Result<Runtime> {
    let mut builder = runtime::Builder::new_multi_thread();
    if let Some(threads) = threads {
        builder.worker_threads(threads);
    }
    // Each keeps a stack and freed memory of its own.
    builder.thread_keep_alive(Duration::from_secs(1));
    builder.enable_all().thread_name(name).build().context("threads cannot be started; raise the limit on processes")
}
