//! The broker's lifecycle: recovery, registration, the metadata feed, heartbeats and controlled shutdown.

mod controlled_shutdown;
mod feed_watch;
mod heartbeats;
mod liveness;
mod outage_watch;
mod registration;

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use thalweg_model::{Backoff, BrokerEpoch, NodeId};
use thalweg_proto::dismissal::Dismissal;
use thalweg_proto::v1::registry_client::RegistryClient;
use thalweg_proto::{SERVING_LEVEL_MIN, UPGRADE_WAYS, v1};
use thalweg_storage::Registration;
use thalweg_world::disk::Disk;
use thalweg_world::lasting::{LEADER_CHANGE, Lasting};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{error, info, warn};

use self::registration::{Registrar, new_dir, registration};
use super::{bucket_settings, catalog, dir_paths, log_report, safeguards};
use crate::Readiness;
use crate::api::services::Services;
use crate::cluster::catch_up;
use crate::cluster::coordinator_client::CoordinatorError;
use crate::cluster::routes;
use crate::config::{BrokerConfig, keys};
use crate::error::BrokerError;
use crate::machine::image::ImageBuilder;
use crate::machine::node::lease::Lease;
use crate::network::listener::BoundListener;
use crate::partition::disk::log_dirs::{self, Identity, LogDirs};
use crate::partition::disk::resources;
use crate::partition::manager::HasReplicaManager;
use crate::partition::replication::scrubber;
use crate::replication::reconcile::Reconciler;
use crate::replication::replica_fetcher::CLIENT_ID as FOLLOWER_CLIENT_ID;
use crate::replication::replica_fetcher::ReplicaFetcherManager;
use crate::replication::{follower_lease, isr, probes};

/// The state and the tasks of a running broker.
pub(crate) struct BrokerLifecycle {
    pub services: Arc<Services>,
    pub ready: watch::Sender<Readiness>,
    pub stop: CancellationToken,
    /// Everything that runs until `stop`: while it does, the directories are in use.
    pub tasks: TaskTracker,
    lease: Mutex<Lease>,
    /// Set before the failure that it causes.
    pub(super) dismissal: OnceLock<Dismissal>,
    /// The broker was ready when it failed, and nothing is wrong with its logs or its place in the cluster.
    pub(super) stops_in_order: AtomicBool,
}

impl BrokerLifecycle {
    pub(crate) fn new(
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
            stops_in_order: AtomicBool::new(false),
        })
    }

    pub(crate) fn broker_epoch(&self) -> Option<BrokerEpoch> {
        self.lease.lock().expect("no code panics while it holds this lock").epoch()
    }

    /// Takes a starting broker to the point where it follows the metadata feed. Steps that need a coordinator wait
    /// without a time limit.
    ///
    /// # Errors
    /// The directories cannot be used, or the coordinator refuses this broker permanently.
    pub(crate) async fn begin(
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
                // At the first start, the coordinator supplies the broker's identity before the directories are
                // created.
                request.log_dirs = new_ids.iter().map(|id| new_dir(id.0)).collect();
                request.incarnation = 1;
                let registered = async {
                    log_report::send_if_needed(&self.services, &disk, &request, Vec::new()).await;
                    self.register(&mut Registrar { request: request.clone(), is_registered: false }).await
                };
                let answer = dir_paths::while_empty(&*disk, &config.log_dirs, registered).await??;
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
        // Cancelled only at shutdown. The next run then reports the failures again.
        let _ = noted.await;
        self.services.set_node_id(NodeId(answer.broker_id));
        let fetchers = ReplicaFetcherManager::new(Arc::clone(&self.services), self.tasks.clone(), self.stop.clone());
        let mut reconciler =
            Reconciler::new(Arc::clone(&self.services), Arc::clone(&dirs), found, fetchers, answer.index);
        if let Some(proposals) = self.services.take_proposals() {
            self.until_stop(isr::run(Arc::clone(&self.services), proposals));
        }
        let lifecycle = Arc::clone(self);
        self.tasks.spawn(async move {
            lifecycle.follow_feed(&mut reconciler).await;
            reconciler.close().await;
        });
        self.services.reached(answer.index).await;

        safeguards::check_metadata(&self.services)?;
        let (services, known) = (Arc::clone(&self.services), Arc::clone(&dirs));
        // Cancelled only at shutdown.
        let _ = self.tasks.spawn_blocking(move || safeguards::store(&services.config, &known)).await;

        self.until_stop(Arc::clone(self).store_cleared_index(Arc::clone(&dirs), answer.index));
        self.services.warn_of_ignored_settings();
        self.until_stop(resources::watch(self.services.replica_manager(), Arc::clone(&dirs)));
        self.tasks.spawn(catalog::keep(Arc::clone(&self.services), disk, self.stop.clone()));
        let services = Arc::clone(&self.services);
        self.until_stop(async move { catch_up::run(&services).await });
        let services = Arc::clone(&self.services);
        self.until_stop(async move { services.producer_ids.keep_reserve(&services).await });
        self.until_stop(follower_lease::run(self.services.replica_manager()));
        let services = Arc::clone(&self.services);
        self.until_stop(async move { routes::explore(&services, FOLLOWER_CLIENT_ID).await });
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

    /// Applies committed records as they arrive, starting from the image's index.
    async fn follow_feed(&self, reconciler: &mut Reconciler) {
        let mut builder = ImageBuilder::default();
        let (mut backoff, outage) = (BACKOFF, Lasting::new());
        loop {
            let outcome = tokio::select! {
                biased;
                () = self.stop.cancelled() => return,
                outcome = self.read_feed(&mut builder, reconciler, &outage) => outcome,
            };
            match outcome {
                Ok(()) => backoff.reset(),
                Err(CoordinatorError::Foreign { reason }) => {
                    return self.fail(&self.refused(&reason));
                }
                Err(error) => {
                    if let Some(lasted_seconds) = outage.failed_for(LEADER_CHANGE) {
                        warn!(%error, index = builder.image().index, lasted_seconds, "the metadata stream from the coordinator fails, trying again");
                    }
                }
            }
            tokio::select! {
                () = self.stop.cancelled() => return,
                () = reconciler.run_until(tokio::time::sleep(backoff.next(rand::random()))) => {}
            }
        }
    }

    /// Returns when the stream ends.
    async fn read_feed(
        &self,
        builder: &mut ImageBuilder,
        reconciler: &mut Reconciler,
        outage: &Lasting,
    ) -> Result<(), CoordinatorError> {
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
            let message = reconciler.run_until(next_item(&mut stream, outage)).await;
            let item = match message {
                Ok(Some(item)) => item,
                Ok(None) => return Ok(()),
                Err(status) => {
                    return Err(CoordinatorError::Unknown {
                        reason: crate::cluster::coordinator_client::reason(&status),
                    });
                }
            };
            let Some(changes) = builder.apply(item) else { continue };
            let image = Arc::new(builder.image());
            check_level(image.level())?;
            self.services.set_next_image(Arc::clone(&image));
            reconciler.apply(&image, &changes).await;
            if changes.brokers {
                // The ISRs depend on which brokers are alive.
                let now = self.services.clock.mono();
                self.services.workers().send_all(move |writer| writer.tick(now));
            }
        }
    }

    /// Marks the broker as failed. The code that started it must end the process.
    fn fail(&self, error: &BrokerError) {
        // The node reports its removal.
        if !Dismissal::is_removal(&error.to_string()) {
            error!(%error, "the broker cannot go on");
        }
        self.ready.send_replace(Readiness::Failed(error.to_string()));
    }
}

/// Ends `outage` once the stream delivers an item, or stays open without one.
async fn next_item<T>(stream: &mut tonic::Streaming<T>, outage: &Lasting) -> Result<Option<T>, tonic::Status> {
    let mut next = std::pin::pin!(stream.message());
    if outage.is_failing() {
        let early = tokio::time::timeout(Duration::from_secs(1), &mut next).await;
        if matches!(early, Ok(Ok(Some(_))) | Err(_))
            && let Some(lasted_seconds) = outage.ended()
        {
            info!(lasted_seconds, "the metadata stream from the coordinator works again");
        }
        if let Ok(item) = early {
            return item;
        }
    }
    next.await
}

/// Opens the directories as `identity`.
///
/// # Errors
/// As [`LogDirs::open`].
pub(crate) fn open_dirs(
    disk: Arc<dyn Disk>,
    config: &BrokerConfig,
    identity: &Identity,
    new_ids: &[thalweg_model::TopicId],
) -> Result<LogDirs, BrokerError> {
    let reserve = config.properties.read(keys::LOG_DIR_RESERVE_BYTES);
    Ok(LogDirs::open(disk, &config.log_dirs, identity, new_ids, reserve)?)
}

/// Checks that this binary serves at the cluster's feature level (REPLICATION R4). Only an older coordinator admits a broker below it.
fn check_level(level: u32) -> Result<(), CoordinatorError> {
    let max = v1::Levels::ours().max;
    let reason = match level {
        1..SERVING_LEVEL_MIN => format!("the leading coordinator runs an older version, {UPGRADE_WAYS}"),
        _ if level > max => format!(
            "the cluster is at level {level} of thalweg.version, this broker knows levels up to {max}; start the newer version"
        ),
        _ => return Ok(()),
    };
    Err(CoordinatorError::Foreign { reason })
}

const BACKOFF: Backoff = Backoff::from_millis(20, 2_000);
const CALL_PATIENCE: Duration = Duration::from_secs(5);
const CALL_TIMEOUT: Duration = Duration::from_secs(4);
/// The limit of protobuf. A record cannot be split, and older coordinators stored records of any size and send whole entries.
const FEED_MESSAGE_BYTES_MAX: usize = i32::MAX as usize;
