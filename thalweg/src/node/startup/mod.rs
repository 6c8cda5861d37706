//! Starts the roles of a node, serves until a signal or a failure, and stops them in order.

mod first_user;
mod shortage;

use std::fs::{File, TryLockError};
use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use futures_util::{FutureExt, TryFutureExt};
use thalweg_broker::config::Properties;
use thalweg_broker::{Broker, BrokerConfig, Readiness};
use thalweg_coordinator::store::ReopeningStore;
use thalweg_coordinator::{Coordinator, CoordinatorConfig, CoordinatorPeer, CoordinatorSettings, Joined, RaftTiming};
use thalweg_model::{NodeId, TopicId};
use thalweg_world::Clock;
use thalweg_world::descriptors::Budget;
use thalweg_world::disk::create_dir_durable;
use tokio::runtime::{self, Runtime};
use tokio::sync::{oneshot, watch};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::node::clock_watch::ClockWatch;
use crate::node::config::{CoordinatorSection, NodeConfig, Role, membership};
use crate::node::data_dir::coordinator::CoordinatorDir;
use crate::node::data_dir::reserve;
use crate::node::http::metrics::Exposition;
use crate::node::http::security::HttpSettings;
use crate::node::http::{self, exposure};
use crate::node::joining;
use crate::node::process::memory;
use crate::node::process::shutdown::{Shutdown, Stage};
use crate::node::recovery::{rebuild, recall};

/// A node that serves.
pub struct Node {
    broker: Option<Broker>,
    http_address: SocketAddr,
    coordinator_address: Option<SocketAddr>,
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
}

/// What stops a node, besides SIGINT and SIGTERM.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopWith {
    Signals,
    /// The end of standard input: whoever started the node has ended, in whatever way.
    Parent,
}

impl StopWith {
    async fn happened(self) {
        if self == StopWith::Signals {
            return std::future::pending().await;
        }
        let (ended, end) = oneshot::channel();
        // A read that blocks must not keep the process, so it is not the runtime's.
        let reader = std::thread::Builder::new().name("parent".to_owned()).spawn(move || {
            let read = std::io::copy(&mut std::io::stdin().lock(), &mut std::io::sink());
            drop(ended.send(read));
        });
        match reader {
            Ok(_) => drop(end.await),
            Err(error) => warn!(%error, "cannot watch over the process that started this one"),
        }
    }
}

/// Runs a node until SIGINT or SIGTERM, then stops it in order. `when_ready` is called once, when it serves.
///
/// # Errors
/// What keeps the node from starting: one sentence with cause and remedy.
pub fn run(mut config: NodeConfig, stop_with: StopWith, when_ready: impl FnOnce(&Node)) -> Result<()> {
    Budget::raise();
    let _lock = lock_data_dir(&config.data_dir)?;
    let properties = config.parsed_properties()?;
    memory::log_budget(&properties);

    let shutdown = Shutdown::new(properties.millis("node.shutdown.timeout.ms"))?;
    // Two runtimes: produce load must not starve Raft.
    let net = runtime("net", None)?;
    shutdown.listen(&net)?;
    let ControlFlow::Continue(store) = net.block_on(prepare(&mut config, stop_with, &shutdown))? else { return Ok(()) };
    // The node's identity implies some.
    let properties = config.parsed_properties()?;
    let coordination = config.has_role(Role::Coordinator).then(|| runtime("coordinator", Some(1))).transpose()?;
    let clocks = ClockWatch::new(&config.data_dir, Clock::real());

    let coordinator = match coordination.as_ref().zip(store) {
        Some((runtime, store)) => {
            Some(runtime.block_on(start_coordinator(&config, store, &properties, clocks.clock().clone()))?)
        }
        None => None,
    };
    let outcome =
        net.block_on(serve(&config, properties, clocks, coordinator.as_ref(), stop_with, &shutdown, when_ready));
    shutdown.reached(Stage::BrokerStopped);
    // A restart skips the shutdown of the coordinator, which may hang on a failed store. To the store it is a crash.
    let outcome = outcome.map_err(|error| {
        let restarts = recall::store(&config, coordinator.as_ref(), &error)
            || rebuild::needs_restart(&config, coordinator.as_ref(), &error);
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
        joining::join(config, &arguments).await?;
        shortage::load_identity(config).await?;
        if config.has_role(Role::Coordinator) {
            shortage::open_store(config, shutdown.token()).await.map(Some)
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
    let exposure = Arc::new(exposure::survey(config, &properties, http_settings.as_ref())?);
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
        let config = broker_config(config, properties.clone(), coordinator)?;
        tokio::select! {
            biased;
            broker = shortage::start_broker(config, clocks.clock().clone(), tls, cluster_id) => Some(broker?),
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
        let learn = move |addresses| {
            if let Some(services) = &services {
                services.coordinators.know(addresses);
            }
        };
        // Ends with the runtime; what it writes is whole at any time.
        tokio::spawn(membership::follow_coordinators(config.data_dir.clone(), config.tls.clone(), learn));
    }
    let stop = CancellationToken::new();
    let exposition = Exposition::new(
        broker.as_ref().map(Broker::metrics),
        broker.as_ref().map(|broker| Arc::clone(broker.services())),
        coordinator.map(Coordinator::metrics),
        readiness.clone(),
    )
    .with_exposure(Arc::clone(&exposure))
    .with_clock_error(clocks.error_seconds())
    .with_coordinator(coordinator, config);
    // Ends with the runtime.
    tokio::spawn(memory::give_back_when_quiet());
    let console = crate::console::router(config, broker.as_ref(), coordinator, stop.clone())?;
    let services = broker.as_ref().map(|broker| Arc::clone(broker.services()));
    let security = http_settings.map(|settings| settings.load(&properties, services, &exposure)).transpose()?;
    let http_address = http::start(config.http.listen, Arc::new(exposition), console, stop.clone(), security).await?;
    let node = Node { broker, http_address, coordinator_address: coordinator.map(Coordinator::local_addr) };

    let mut clocks = std::pin::pin!(clocks.run(
        config,
        node.broker.as_ref().map(|broker| Arc::clone(broker.services())),
        coordinator
    ));
    let outcome = tokio::select! {
        biased;
        () = shutdown.signalled() => Ok(()),
        () = &mut parent_gone => Ok(()),
        failed = coordinator_failed(config, coordinator) => Err(failed),
        never = &mut clocks => match never {},
        ready = until_ready(readiness.clone()).and_then(|()| first_user::create(node.broker.as_ref())) => match ready {
            Err(error) => Err(error),
            Ok(()) => {
                let log_dirs = log_dirs(config).into_iter().filter(|_| node.broker.is_some());
                // Ends with the runtime.
                tokio::spawn(reserve::maintain(log_dirs.chain(coordinator.map(|_| config.data_dir.clone())).collect()));
                when_ready(&node);
                tokio::select! {
                    biased;
                    () = shutdown.signalled() => Ok(()),
                    () = &mut parent_gone => Ok(()),
                    failed = until_failed(readiness) => Err(failed),
                    never = &mut clocks => match never {},
                    failed = coordinator_failed(config, coordinator) => Err(failed),
                }
            }
        },
    };
    shutdown.reached(Stage::Requested);
    info!("stopping");
    if let Some(broker) = node.broker {
        broker.shutdown().await;
    }
    stop.cancel();
    outcome
}

async fn until_ready(mut readiness: watch::Receiver<Readiness>) -> Result<()> {
    let settled = readiness.wait_for(|now| now.is_ready() || matches!(now, Readiness::Failed(_))).await;
    match settled.as_deref() {
        Ok(Readiness::Failed(reason)) => bail!("{reason}"),
        Ok(_) => Ok(()),
        Err(_) => bail!("the broker ended while it was starting"),
    }
}

async fn until_failed(mut readiness: watch::Receiver<Readiness>) -> anyhow::Error {
    match readiness.wait_for(|now| matches!(now, Readiness::Failed(_))).await.as_deref() {
        Ok(Readiness::Failed(reason)) => anyhow::anyhow!("{reason}"),
        // The broker's end without a failure is an ordered stop, which a signal began.
        _ => std::future::pending().await,
    }
}

/// Keeps the list of members on disk until the coordinator fails or is recalled. Never returns without the role.
async fn coordinator_failed(config: &NodeConfig, coordinator: Option<&Coordinator>) -> anyhow::Error {
    let Some(coordinator) = coordinator else { return std::future::pending().await };
    tokio::select! {
        biased;
        reason = coordinator.failed() => anyhow::anyhow!("the coordinator has failed: {reason}"),
        recalled = recall::confirmed(config, coordinator) => anyhow::Error::msg(recalled),
        never = rebuild::record_members(CoordinatorDir::new(&config.data_dir), coordinator) => match never {},
    }
}

async fn start_coordinator(
    config: &NodeConfig,
    store: ReopeningStore,
    properties: &Properties,
    clock: Clock,
) -> Result<Coordinator> {
    let timing = RaftTiming::new(
        properties.millis("coordinator.heartbeat.interval.ms"),
        properties.millis("coordinator.election.timeout.ms"),
    )?;
    let (section, tls) = (&config.coordinator, config.tls.clone());
    let peers = section.parsed_peers()?;
    let config = CoordinatorConfig {
        node_id: section.number(),
        listen: section.listen,
        advertised: section.advertised.clone().or_else(|| reachable_at(section, &peers)),
        peers,
        joined: config.joined.clone().map(|cluster_id| Joined { cluster_id }),
        settings: coordinator_settings(properties),
        ..CoordinatorConfig::default()
    };
    Ok(Coordinator::start_guarded(config, timing, Arc::new(store), clock, tls).await?)
}

/// Of a coordinator that listens on every address and is not told which one leads to it: the one that leads to the others, or,
/// alone, this machine's first.
fn reachable_at(section: &CoordinatorSection, peers: &[CoordinatorPeer]) -> Option<String> {
    let is_named = peers.iter().any(|peer| peer.id == section.number());
    if is_named || !section.listen.ip().is_unspecified() {
        return None;
    }
    let towards = peers.iter().find_map(|peer| joining::local_address(&peer.address));
    let first = || thalweg_broker::interfaces().first().map(|interface| interface.address);
    let address = towards.or_else(first)?;
    Some(SocketAddr::new(address, section.listen.port()).to_string())
}

fn coordinator_settings(properties: &Properties) -> CoordinatorSettings {
    // The table bounds each of these; the conversions only name the type.
    let int = |name| i32::try_from(properties.number(name)).unwrap_or(i32::MAX);
    let unsigned = |name| u32::try_from(properties.number(name)).unwrap_or(u32::MAX);
    CoordinatorSettings {
        default_partitions: int("num.partitions"),
        default_replication_factor: int("default.replication.factor"),
        default_factor_bends: properties.text("default.replication.factor").is_some_and(|(_, is_given)| !is_given),
        default_min_isr: int("min.insync.replicas"),
        default_durability: properties
            .text("log.durability")
            .and_then(|(text, _)| text.parse().ok())
            .unwrap_or_default(),
        broker_lease_ms: unsigned("broker.session.timeout.ms"),
        broker_heartbeat_interval_ms: unsigned("broker.heartbeat.interval.ms"),
        group_initial_rebalance_delay_ms: unsigned("group.initial.rebalance.delay.ms"),
        group_min_session_timeout_ms: int("group.min.session.timeout.ms"),
        group_max_session_timeout_ms: int("group.max.session.timeout.ms"),
        group_max_size: properties.size("group.max.size"),
        offset_metadata_max_bytes: properties.size("offset.metadata.max.bytes"),
        offsets_retention_ms: properties.number("offsets.retention.minutes").saturating_mul(60_000),
        offsets_retention_check_interval_ms: unsigned("offsets.retention.check.interval.ms"),
        coordinator_replacement_delay_ms: properties.number("coordinator.replacement.delay.ms").unsigned_abs(),
        ..CoordinatorSettings::default()
    }
}

/// The cluster in which a broker with new directories registers. Without a sender or an id: any.
fn cluster_id(config: &NodeConfig, coordinator: Option<&Coordinator>) -> watch::Receiver<Option<TopicId>> {
    match coordinator.filter(|_| config.broker.coordinators.is_empty()) {
        Some(own) => own.cluster_id(),
        None => watch::channel(config.joined.as_deref().and_then(TopicId::from_base64)).1,
    }
}

fn broker_config(
    config: &NodeConfig,
    properties: Properties,
    coordinator: Option<&Coordinator>,
) -> Result<BrokerConfig> {
    let coordinators = match (config.broker.coordinators.as_slice(), coordinator) {
        ([], Some(own)) => {
            let peers = config.coordinator.parsed_peers()?.into_iter();
            let others = peers.filter(|peer| peer.id != config.coordinator.number()).map(|peer| peer.address);
            std::iter::once(own.local_addr().to_string()).chain(others).collect()
        }
        (others, _) => others.to_vec(),
    };
    Ok(BrokerConfig {
        broker_id: config.broker.id.map(NodeId),
        rack: config.broker.rack.clone(),
        coordinators,
        log_dirs: log_dirs(config),
        listeners: config.ordered_listeners(&properties)?,
        properties,
    })
}

pub(crate) fn log_dirs(config: &NodeConfig) -> Vec<PathBuf> {
    match config.broker.log_dirs.as_slice() {
        [] => vec![config.data_dir.join("logs")],
        dirs => dirs.to_vec(),
    }
}

/// Held for the life of the process; the kernel lets go of it however the process ends.
pub(crate) fn lock_data_dir(path: &Path) -> Result<File> {
    create_dir_durable(path).with_context(|| format!("cannot make the data directory {}", path.display()))?;
    let lock_path: PathBuf = path.join(".lock");
    let lock = File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(&lock_path)
        .with_context(|| format!("cannot write to the data directory {}", path.display()))?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => bail!(
            "another thalweg process uses the data directory {}; stop it, or choose another directory",
            path.display()
        ),
        Err(TryLockError::Error(error)) => Err(error).with_context(|| format!("cannot lock {}", lock_path.display())),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_data_directory_has_one_user_at_a_time() {
        let folder = tempfile::tempdir().unwrap();
        let held = lock_data_dir(folder.path()).unwrap();
        let refused = lock_data_dir(folder.path()).unwrap_err().to_string();
        assert!(refused.contains("another thalweg process"), "{refused}");
        drop(held);
        lock_data_dir(folder.path()).unwrap();
    }
}
