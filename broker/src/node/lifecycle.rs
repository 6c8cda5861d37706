//! The broker's lifecycle: recovery, registration, the metadata feed, heartbeats and controlled shutdown.

mod feed_watch;
mod liveness;
mod outage_watch;
mod registration;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use thalweg_model::growing_timeout::GrowingTimeout;
use thalweg_model::{BrokerEpoch, ErrorCode, NodeId};
use thalweg_proto::dismissal::Dismissal;
use thalweg_proto::v1;
use thalweg_proto::v1::registry_client::RegistryClient;
use thalweg_storage::Registration;
use thalweg_world::disk::Disk;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{error, info, warn};

use self::liveness::HeartbeatThread;
use self::registration::{Registrar, new_dir, registration};
use super::{bucket_settings, catalog, log_report};
use crate::Readiness;
use crate::api::services::Services;
use crate::cluster::catch_up;
use crate::cluster::coordinator_client::{CoordinatorError, Lane};
use crate::cluster::rpc::in_time;
use crate::cluster::rpc::kafka_code;
use crate::config::{BrokerConfig, keys};
use crate::error::BrokerError;
use crate::machine::image::ImageBuilder;
use crate::machine::node::lease::{HeartbeatAnswer, Lease};
use crate::machine::node::stuck_disk::{self, Standing};
use crate::network::listener::BoundListener;
use crate::partition::disk::log_dirs::{self, Identity, LogDirs};
use crate::partition::disk::resources;
use crate::partition::manager::HasReplicaManager;
use crate::partition::replication::scrubber;
use crate::replication::reconcile::Reconciler;
use crate::replication::replica_fetcher::ReplicaFetcherManager;
use crate::replication::{follower_lease, isr, probes};

/// What a broker asks for with a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HeartbeatIntent {
    Serve,
    /// Others are to lead until it can again.
    Withdraw,
    Stop,
}

/// The running parts that the lifecycle looks after.
pub struct BrokerLifecycle {
    pub services: Arc<Services>,
    pub ready: watch::Sender<Readiness>,
    pub stop: CancellationToken,
    /// Everything that runs until `stop`: while it does, the directories are in use.
    pub tasks: TaskTracker,
    lease: Mutex<Lease>,
    /// Set before the failure that it causes.
    pub(super) dismissal: OnceLock<Dismissal>,
}

impl BrokerLifecycle {
    pub fn new(
        services: Arc<Services>,
        ready: watch::Sender<Readiness>,
        stop: CancellationToken,
    ) -> Arc<BrokerLifecycle> {
        Arc::new(BrokerLifecycle {
            services,
            ready,
            stop,
            tasks: TaskTracker::new(),
            lease: Mutex::default(),
            dismissal: OnceLock::new(),
        })
    }

    pub fn broker_epoch(&self) -> Option<BrokerEpoch> {
        self.lease.lock().expect("no code panics while it holds this lock").epoch()
    }

    /// From nothing to a broker that follows the cluster. Waits for as long as it takes where a coordinator is needed.
    ///
    /// # Errors
    /// The directories cannot be used, or the coordinator does not want this broker and will not.
    pub async fn begin(
        self: &Arc<Self>,
        disk: Arc<dyn Disk>,
        opened: Option<LogDirs>,
        listeners: &[BoundListener],
    ) -> Result<Arc<LogDirs>, BrokerError> {
        let config = &self.services.config;
        let new_ids = log_dirs::new_directory_ids(config.log_dirs.len());
        let mut request = registration(config, listeners);
        let dirs = match opened {
            Some(dirs) => dirs,
            None => {
                // The first start: the coordinator says who we are, then the directories are made.
                request.log_dirs = new_ids.iter().map(|id| new_dir(id.0)).collect();
                request.incarnation = 1;
                log_report::send_if_needed(&self.services, &disk, &request, Vec::new()).await;
                let answer = self.register(&mut Registrar { request: request.clone(), is_registered: false }).await?;
                let identity = Identity { cluster_id: answer.cluster_id, node_id: NodeId(answer.broker_id) };
                open_dirs(Arc::clone(&disk), config, &identity, &new_ids)?
            }
        };
        let dirs = self.services.set_dirs(dirs);
        if let Some(cluster_id) = dirs.cluster_id() {
            self.services.coordinators.bind(&cluster_id);
        }
        let found = {
            let (dirs, ready) = (Arc::clone(&dirs), self.ready.clone());
            let threads = config.properties.read(keys::NUM_RECOVERY_THREADS_PER_DATA_DIR);
            let recovered = tokio::task::spawn_blocking(move || dirs.recover(threads, &ready)).await;
            recovered.map_err(|error| BrokerError::Recovery { reason: error.to_string() })?
        };
        self.ready.send_replace(Readiness::Registering);
        if let Some(meta) = dirs.all().first().map(|dir| dir.meta()) {
            request.cluster_id = meta.cluster_id.clone();
            request.broker_id = meta.node_id.0;
        }
        request.incarnation = dirs.incarnation();
        request.log_dirs = dirs.describe(&found);
        request.metadata_index = dirs.metadata_index();
        let found = log_report::send_if_needed(&self.services, &disk, &request, found).await;
        request.log_dirs = dirs.describe(&found);
        let mut registrar = Registrar { request, is_registered: false };
        let answer = self.register(&mut registrar).await?;
        // Without it, a broker that is removed during its first run would register again as a new one.
        registrar.request.metadata_index = registrar.request.metadata_index.max(answer.index);
        let known = Arc::clone(&dirs);
        let registration = Registration { broker_epoch: answer.broker_epoch, metadata_index: answer.index };
        let stop = self.stop.clone();
        let noted = tokio::task::spawn_blocking(move || {
            known.write_registration_retrying(registration, || stop.is_cancelled());
            known.forget_failures();
        });
        // Cancelled only at shutdown; the next life then tells it again.
        let _ = noted.await;
        self.services.set_node_id(NodeId(answer.broker_id));
        let fetchers = ReplicaFetcherManager::new(Arc::clone(&self.services), self.tasks.clone(), self.stop.clone());
        let mut reconciler =
            Reconciler::new(Arc::clone(&self.services), Arc::clone(&dirs), found, fetchers, answer.index);
        if let Some(proposals) = self.services.take_proposals() {
            self.until_stop(isr::run(Arc::clone(&self.services), proposals));
        }
        let life = Arc::clone(self);
        self.tasks.spawn(async move {
            life.follow_feed(&mut reconciler).await;
            reconciler.close().await;
        });
        self.services.reached(answer.index).await;
        self.until_stop(Arc::clone(self).store_cleared_index(Arc::clone(&dirs), answer.index));
        self.services.warn_of_ignored_settings();
        self.until_stop(resources::watch(self.services.replica_manager(), Arc::clone(&dirs)));
        self.tasks.spawn(catalog::keep(Arc::clone(&self.services), disk, self.stop.clone()));
        let services = Arc::clone(&self.services);
        self.until_stop(async move { catch_up::run(&services).await });
        let services = Arc::clone(&self.services);
        self.until_stop(async move { services.producer_ids.keep_reserve(&services).await });
        self.until_stop(follower_lease::run(self.services.replica_manager()));
        self.until_stop(probes::run(self.services.replica_manager()));
        self.until_stop(scrubber::run(self.services.replica_manager()));
        self.until_stop(liveness::report_delays(Arc::clone(&self.services)));
        match bucket_settings::apply(self).await {
            Ok(()) => self.start_heartbeats(registrar, Arc::clone(&dirs))?,
            Err(reason) => drop(self.ready.send_replace(Readiness::Failed(reason))),
        }
        Ok(dirs)
    }

    /// Waits until the logs that left while the broker was away are deleted. After that, a deleted topic's log that appears in a
    /// directory is an operator's, and is kept.
    async fn store_cleared_index(self: Arc<Self>, dirs: Arc<LogDirs>, index: u64) {
        // The sender lives as long as the services.
        let _ = self.services.cleared.subscribe().wait_for(|cleared| *cleared >= index).await;
        // Cancelled only at shutdown.
        let _ = self.tasks.spawn_blocking(move || dirs.raise_metadata_index(index)).await;
    }

    /// Runs a task that may be dropped wherever it waits.
    fn until_stop(&self, task: impl Future<Output = ()> + Send + 'static) {
        let stop = self.stop.clone();
        self.tasks.spawn(async move {
            tokio::select! {
                biased;
                () = stop.cancelled() => {}
                () = task => {}
            }
        });
    }

    /// Applies committed records as they come, from wherever the image stands.
    async fn follow_feed(&self, reconciler: &mut Reconciler) {
        let mut builder = ImageBuilder::default();
        let mut backoff = BACKOFF_FIRST;
        loop {
            let outcome = tokio::select! {
                biased;
                () = self.stop.cancelled() => return,
                outcome = self.read_feed(&mut builder, reconciler) => outcome,
            };
            match outcome {
                Ok(()) => backoff = BACKOFF_FIRST,
                Err(CoordinatorError::Foreign { reason }) => {
                    return self.fail(&self.refused(&reason));
                }
                Err(error) => {
                    warn!(%error, "the metadata stream from the coordinator ended; resuming at index {}", builder.image().index)
                }
            }
            tokio::select! {
                () = self.stop.cancelled() => return,
                () = reconciler.run_until(tokio::time::sleep(backoff)) => backoff = (backoff * 2).min(BACKOFF_MAX),
            }
        }
    }

    /// Returns when the stream ends.
    async fn read_feed(&self, builder: &mut ImageBuilder, reconciler: &mut Reconciler) -> Result<(), CoordinatorError> {
        let request = v1::FeedRequest {
            broker_id: self.services.node_id().0,
            broker_epoch: self.broker_epoch().map_or(-1, |epoch| epoch.0),
            from_index: builder.resume(),
            cluster_id: self.services.dirs().and_then(|dirs| dirs.cluster_id()).unwrap_or_default(),
        };
        let call = self.services.coordinators.call(CALL_PATIENCE, |channel| {
            let request = request.clone();
            let client = RegistryClient::new(channel);
            async move { client.max_decoding_message_size(FEED_MESSAGE_BYTES_MAX).feed(request).await }
        });
        let mut stream = reconciler.run_until(call).await?;
        loop {
            let message = reconciler.run_until(stream.message()).await;
            let item = match message {
                Ok(Some(item)) => item,
                Ok(None) => return Ok(()),
                Err(status) => {
                    return Err(CoordinatorError::Unknown {
                        reason: crate::cluster::coordinator_client::reason(&status),
                    });
                }
            };
            let Some(changes) = builder.fold(item) else { continue };
            let image = Arc::new(builder.image());
            check_level(image.level())?;
            self.services.set_next_image(Arc::clone(&image));
            reconciler.apply_item(&image, &changes).await;
            if changes.brokers {
                // Who may be in sync depends on who lives.
                let now = self.services.clock.mono();
                self.services.workers().tell_all(move |writer| writer.tick(now));
            }
        }
    }

    fn start_heartbeats(self: &Arc<Self>, registrar: Registrar, dirs: Arc<LogDirs>) -> Result<(), BrokerError> {
        let heartbeats = self.tasks.track_future(Arc::clone(self).keep_lease(registrar, dirs, Handle::current()));
        let thread = HeartbeatThread::start(heartbeats).map_err(BrokerError::Threads)?;
        self.until_stop(async move {
            let _thread = thread;
            std::future::pending::<()>().await;
        });
        Ok(())
    }

    /// Heartbeats, and registers again when the coordinator has forgotten this life.
    async fn keep_lease(self: Arc<Self>, mut registrar: Registrar, dirs: Arc<LogDirs>, network: Handle) {
        let interval = Duration::from_millis(
            self.services.config.properties.read(keys::BROKER_HEARTBEAT_INTERVAL_MS).unsigned_abs(),
        );
        let mut was_unfenced = false;
        let mut timeout = GrowingTimeout::default();
        loop {
            liveness::progress(&network, || self.services.metrics.response_bytes.get()).await;
            let Some(epoch) = self.broker_epoch() else {
                // On the network threads, because the feed shares the connection that this may open.
                let life = Arc::clone(&self);
                let registering = async move { life.register(&mut registrar).await.map(|_| registrar) };
                let registering = self.stop.clone().run_until_cancelled_owned(registering);
                registrar = match self.tasks.spawn_on(registering, &network).await {
                    Ok(Some(Ok(registrar))) => registrar,
                    Ok(Some(Err(error))) => return self.fail(&error),
                    Ok(None) | Err(_) => return,
                };
                continue;
            };
            let was_withdrawn = self.services.disks.is_withdrawn();
            let is_withdrawn = self.services.disks.is_stuck() && (was_withdrawn || self.should_withdraw());
            if is_withdrawn && !was_withdrawn {
                error!("a disk is stuck; this broker lets others lead and serves no client until the disk responds");
            }
            let wants_fence = is_withdrawn || self.services.feed_lag.has_stopped();
            let intent = if wants_fence { HeartbeatIntent::Withdraw } else { HeartbeatIntent::Serve };
            let sent = self.services.clock.mono();
            let began = Instant::now();
            // A longer wait could not keep a lease, and would delay the search for another coordinator.
            let limit = timeout.of(HEARTBEAT_TIMEOUT).min(CALL_TIMEOUT);
            let answer = self.heartbeat(epoch, &dirs, intent, limit).await;
            timeout.record(HEARTBEAT_TIMEOUT, began.elapsed(), answer.is_ok());
            // After the heartbeat, so that the clients which this disconnects find the new leaders.
            self.services.disks.set_withdrawn(is_withdrawn);
            feed_watch::update(&self.services, answer.as_ref().ok().map(|answer| answer.feed_index));
            outage_watch::update(&self.services, sent, &answer);
            let unfenced = match &answer {
                Ok(answer) => !answer.fenced && self.broker_epoch() == Some(epoch),
                Err(error) => {
                    warn!(%error, "heartbeat failed");
                    self.services.may_lead()
                }
            };
            if unfenced != was_unfenced {
                info!(unfenced, "this broker {}", if unfenced { "serves" } else { "is fenced" });
                was_unfenced = unfenced;
            }
            if unfenced && !self.ready.borrow().is_ready() && self.is_let_in() {
                // The feed may have failed the broker while its lease still stands.
                self.ready.send_modify(|readiness| {
                    if !matches!(readiness, Readiness::Failed(_)) {
                        *readiness = Readiness::Ready;
                    }
                });
            }
            // Here, because the task that sets the other gauges waits for the disks.
            self.services.metrics.oldest_unflushed_seconds.set(self.services.flushers.oldest_seconds());
            self.services.metrics.fenced.set(i64::from(!unfenced));
            // Until ready, soon again: being let in is all that is missing. And when nobody answered: the lease runs.
            let is_well = answer.is_ok() && (unfenced || wants_fence) && self.ready.borrow().is_ready();
            let pause = if is_well { interval.saturating_sub(began.elapsed()) } else { interval.min(FENCED_PAUSE) };
            tokio::time::sleep(pause).await;
        }
    }

    fn should_withdraw(&self) -> bool {
        let lag = Duration::from_millis(self.services.metadata_lag().lag_ms);
        let is_image_outdated = lag >= self.services.config.properties.read(keys::REPLICA_LAG_TIME_MAX_MS);
        stuck_disk::withdraws(Standing::of(&self.services.next_image(), self.services.node_id()), is_image_outdated)
    }

    /// Serves no more; whoever runs this process ends it.
    fn fail(&self, error: &BrokerError) {
        error!(%error, "the broker cannot go on");
        self.ready.send_replace(Readiness::Failed(error.to_string()));
    }

    /// Whether the feed has brought what let this broker in, and with it the partitions it leads: who then asks for one
    /// is not told to look elsewhere.
    fn is_let_in(&self) -> bool {
        self.services.image().brokers.get(&self.services.node_id()).is_some_and(|broker| !broker.fenced)
    }

    async fn heartbeat(
        &self,
        epoch: BrokerEpoch,
        dirs: &LogDirs,
        intent: HeartbeatIntent,
        timeout: Duration,
    ) -> Result<v1::BrokerHeartbeatResponse, CoordinatorError> {
        // In this order: what is said to be synced has heard of everything up to the index, and a log that fails in between is named
        // among those that are offline.
        let metadata_index = self.services.applied_index();
        let synced = self.services.partitions.have_synced_counted();
        let reached_brokers = self.services.reach().reached();
        let unreached_brokers = self.services.reach().unreached();
        let report = self.services.resources.report();
        // Such a broker copies nothing, so no leader may count on it.
        let stays_stuck = intent == HeartbeatIntent::Serve && self.services.disks.is_stuck();
        let request = v1::BrokerHeartbeatRequest {
            broker_id: self.services.node_id().0,
            broker_epoch: epoch.0,
            metadata_index,
            want_fence: intent == HeartbeatIntent::Withdraw,
            want_shutdown: intent == HeartbeatIntent::Stop,
            offline_log_dirs: dirs.offline_ids().into_iter().map(|id| id.0.to_vec().into()).collect(),
            offline_replicas: self.offline_replicas(),
            levels: Some(v1::Levels::ours()),
            synced,
            reached_brokers,
            unreached_brokers,
            resources: Some(v1::BrokerResources {
                has_expired_certificate: self.services.has_expired_certificate(),
                has_shortage: report.has_shortage || stays_stuck,
                ..report
            }),
            stalled_replicas: resources::stalled_replicas(&self.services),
        };
        let lane = if intent == HeartbeatIntent::Stop { Lane::Cluster } else { Lane::Lease };
        let mut sent = self.services.clock.mono();
        let call = self.services.coordinators.call_on(lane, HEARTBEAT_PATIENCE, |channel| {
            let request = request.clone();
            sent = self.services.clock.mono();
            async move { in_time(timeout, RegistryClient::new(channel).broker_heartbeat(request)).await }
        });
        let answer = call.await?;
        let verdict = match kafka_code(answer.error.as_ref()) {
            ErrorCode::None if answer.fenced || self.services.feed_lag.has_stopped() => HeartbeatAnswer::Fenced,
            ErrorCode::None => HeartbeatAnswer::Granted { lease_ms: answer.lease_ms },
            // Registering finds out why.
            ErrorCode::StaleBrokerEpoch | ErrorCode::BrokerIdNotRegistered => HeartbeatAnswer::StaleBrokerEpoch,
            code => {
                warn!(%code, "the coordinator refuses our heartbeats");
                HeartbeatAnswer::Fenced
            }
        };
        let mut lease = self.lease.lock().expect("no code panics while it holds this lock");
        lease.answered(sent, epoch, verdict);
        self.services.lease.set(lease.until());
        Ok(answer)
    }

    /// What is not to be counted on any more, by topic (REPLICATION G2).
    fn offline_replicas(&self) -> Vec<v1::TopicPartitions> {
        let mut topics: BTreeMap<[u8; 16], Vec<i32>> = BTreeMap::new();
        for partition in self.services.partitions.all().into_iter().filter(|partition| partition.is_offline()) {
            topics.entry(partition.topic_id.0).or_default().push(partition.tp().partition.0);
        }
        for (topic, partition) in self.services.partitions.unopened() {
            topics.entry(topic.0).or_default().push(partition.0);
        }
        for replica in
            self.services.partitions.integrity.withdrawals(self.services.node_id(), &self.services.next_image())
        {
            topics.entry(replica.topic_id[..].try_into().unwrap_or_default()).or_default().push(replica.partition);
        }
        let named = |(id, partitions): ([u8; 16], Vec<i32>)| v1::TopicPartitions {
            topic_id: id.to_vec().into(),
            partitions,
            ..v1::TopicPartitions::default()
        };
        topics.into_iter().map(named).collect()
    }

    /// Asks the coordinator to move our leaderships away; gives up after a while.
    pub async fn controlled_shutdown(&self, dirs: &LogDirs) {
        let ask = async {
            loop {
                let Some(epoch) = self.broker_epoch() else { return };
                // The coordinators must commit this, which takes longer than a usual heartbeat.
                match self.heartbeat(epoch, dirs, HeartbeatIntent::Stop, CALL_TIMEOUT).await {
                    Ok(answer) if answer.may_shut_down => return,
                    Ok(_) => tokio::time::sleep(SHUTDOWN_PAUSE).await,
                    Err(error) => {
                        warn!(%error, "stopping without the coordinator's leave");
                        return;
                    }
                }
            }
        };
        if tokio::time::timeout(SHUTDOWN_WAIT, ask).await.is_err() {
            warn!("the coordinator has not moved every leadership away; stopping all the same");
        }
    }
}

/// Opens the directories as `identity`.
///
/// # Errors
/// As [`LogDirs::open`].
pub fn open_dirs(
    disk: Arc<dyn Disk>,
    config: &BrokerConfig,
    identity: &Identity,
    new_ids: &[thalweg_model::TopicId],
) -> Result<LogDirs, BrokerError> {
    let reserve = config.properties.read(keys::LOG_DIR_RESERVE_BYTES);
    Ok(LogDirs::open(disk, &config.log_dirs, identity, new_ids, reserve)?)
}

/// Whether this program understands what the cluster does since its level was raised (REPLICATION R4).
fn check_level(level: u32) -> Result<(), CoordinatorError> {
    let ours = v1::Levels::ours();
    if level <= ours.max {
        return Ok(());
    }
    let reason = format!(
        "the cluster is at level {level} of thalweg.version, this broker knows levels up to {}; start the newer version",
        ours.max
    );
    Err(CoordinatorError::Foreign { reason })
}

const BACKOFF_FIRST: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_secs(2);
const CALL_PATIENCE: Duration = Duration::from_secs(5);
const CALL_TIMEOUT: Duration = Duration::from_secs(4);
/// So short that a lease outlives a coordinator which falls silent: two of the others can be asked before it ends.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(1500);
const HEARTBEAT_PATIENCE: Duration = Duration::from_secs(2);
const FENCED_PAUSE: Duration = Duration::from_millis(50);
const SHUTDOWN_PAUSE: Duration = Duration::from_millis(50);
const SHUTDOWN_WAIT: Duration = Duration::from_secs(10);
/// The limit of protobuf. A record cannot be split, and older coordinators stored records of any size and send whole entries.
const FEED_MESSAGE_BYTES_MAX: usize = i32::MAX as usize;
