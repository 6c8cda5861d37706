//! The state that request handlers share.

use std::io;
use std::net::SocketAddr;
use std::ops::Deref;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use thalweg_inspect::clocks::ClockReport;
use thalweg_inspect::health::MetadataLag;
use thalweg_inspect::obstacles::RefusalCause;
use thalweg_inspect::report::ClientReport;
use thalweg_model::{ErrorCode, LeaderEpoch, MonoTime, PartitionIndex};
use thalweg_wire::message_set::Format;
use thalweg_world::Clock;

use super::request::RequestContext;
use super::state::activity::Activity;
use super::state::codec_pool::CodecPool;
use super::state::connection_registry::ConnectionRegistry;
use super::state::denial_limit::DenialLimit;
use super::state::disk_status::DiskStatus;
use super::state::fetch_sessions::SharedSessions;
use super::state::history::SharedHistory;
use super::state::limit_usage::SharedUsage;
use super::state::offsets_readers::OffsetsReaders;
use super::state::own_clients::OwnClients;
use super::state::patterns::Patterns;
use super::state::quota_buckets::SharedBuckets;
use super::state::refusals::SharedRefusals;
use super::state::registered_ids::RegisteredIds;
use super::state::staleness::SharedFeedLag;
use super::state::starts::Starts;
use super::tally::identity;
use crate::cluster::consumer_client::ConsumerCalls;
use crate::cluster::context::ClusterContext;
use crate::cluster::group_client::GroupCalls;
use crate::cluster::peers::PeerPool;
use crate::cluster::producer_ids::ProducerIds;
use crate::cluster::stamp;
use crate::config::exposure::Exposure;
use crate::config::{BrokerConfig, keys};
use crate::link::Links;
use crate::machine::api::authorizer::Authorizer;
use crate::machine::api::clients::ClientKinds;
use crate::machine::api::refusals::Refusal;
use crate::machine::network::peer_claim::RETENTION_CLIENT_ID;
use crate::metrics::Metrics;
use crate::partition::manager::{HasReplicaManager, ReplicaManager};
use crate::partition::partitions::Partition;
use crate::share::queues::Queues;
use crate::transport::certificates::Certificates;
use crate::transport::tokens::TokenValidator;

/// One per broker, shared by every connection. Dereferences to the [`ReplicaManager`] that it builds on.
pub struct Services {
    manager: Arc<ReplicaManager>,
    pub(super) quota_buckets: SharedBuckets,
    pub(super) authorizer: Authorizer,
    pub(super) denial_limit: DenialLimit,
    pub(crate) feed_lag: SharedFeedLag,
    pub(crate) disks: Arc<DiskStatus>,
    pub groups: GroupCalls,
    pub(crate) queues: Queues,
    pub(crate) links: Arc<Links>,
    pub(crate) consumers: ConsumerCalls,
    pub(super) codec_pool: CodecPool,
    pub(super) patterns: Patterns,
    pub(crate) starts: Starts,
    /// To other leaders, for the bounds of their logs.
    pub(super) retention_peers: PeerPool,
    pub(super) own_clients: OwnClients,
    pub(super) offsets_readers: OffsetsReaders,
    pub fetch_sessions: SharedSessions,
    pub producer_ids: ProducerIds,
    pub(crate) history: SharedHistory,
    pub clients: SeenClients,
    pub(crate) activity: Arc<Activity>,
    pub(crate) refusals: SharedRefusals,
    pub(crate) limit_usage: SharedUsage,
    pub arrivals: Arc<ConnectionRegistry>,
    /// Set by the process that hosts this broker, which knows the other ports.
    pub exposure: OnceLock<Arc<Exposure>>,
    /// Set by that process once it has created the first user, or has found that it need not.
    pub past_first_user: OnceLock<()>,
    clock_report: Mutex<Option<ClockReport>>,
    pub(super) registered_ids: OnceLock<Weak<dyn RegisteredIds>>,
    pub(super) diagnostics: OnceLock<Diagnostics>,
    /// Of the Kafka listeners with TLS.
    pub(crate) certificates: OnceLock<Vec<Arc<Certificates>>>,
    /// Of the Kafka listeners with OAUTHBEARER, in their order.
    pub(crate) token_validators: OnceLock<Vec<Arc<TokenValidator>>>,
}

type Diagnostics = Box<dyn Fn() -> BoxFuture<'static, String> + Send + Sync>;

impl Services {
    /// For the process that hosts this broker: the source of the node's part of a debug bundle. Only the first call counts.
    pub fn set_diagnostics(&self, source: impl Fn() -> BoxFuture<'static, String> + Send + Sync + 'static) {
        self.diagnostics.get_or_init(|| Box::new(source));
    }

    /// For the process that hosts this broker, which compares the clocks.
    pub fn set_clock_report(&self, report: ClockReport) {
        *self.clock_report.lock() = Some(report);
    }

    /// How far this broker's metadata is behind the coordinators'.
    pub fn metadata_lag(&self) -> MetadataLag {
        self.feed_lag.report()
    }

    /// For the process that hosts this broker beside a coordinator, so that health can name that one's disk too.
    pub fn set_coordinator_disk(&self, path: String, sync_age: Box<dyn Fn() -> Duration + Send + Sync>) {
        self.disks.coordinator.get_or_init(|| (path, sync_age));
    }

    /// Whether a file operation in a log directory has lasted `replica.lag.time.max.ms`.
    pub fn has_stuck_disk(&self) -> bool {
        self.disks.is_stuck()
    }

    /// Whether the metadata is too old to serve clients, or cannot be applied because of a stuck disk.
    pub(super) fn has_stopped_serving(&self) -> bool {
        self.feed_lag.has_stopped() || self.disks.is_withdrawn()
    }

    /// Reports a refused request to the log and `doctor`. `topic` may be empty.
    pub(crate) fn note_refusal(&self, cause: RefusalCause, topic: &str, client: &str, reason: &str) {
        self.refusals.note_request(self, Refusal { cause, topic, client, reason });
    }

    /// Adds a login at an HTTP service to the record of clients.
    pub(crate) fn note_http_login(&self, service: &str, user: &str, peer: SocketAddr) {
        self.activity.note_http(&identity(user, &format!("({service})"), peer, ""), None);
    }

    pub(crate) fn note_conversion(&self, cx: &RequestContext, topic: &str, format: Format) {
        let reason = format!("{} version {} with message format {}", cx.header.api, cx.version(), format as u8);
        let role = if cx.header.api == thalweg_wire::Api::Produce { "producer" } else { "consumer" };
        self.refusals.note_conversion(self, topic, &format!("{role} {}", cx.client_name()), &reason);
    }

    pub(crate) fn clock_report(&self) -> Option<ClockReport> {
        self.clock_report.lock().clone()
    }

    /// # Errors
    /// A worker thread cannot be started.
    pub fn new(config: BrokerConfig, clock: Clock, metrics: Arc<Metrics>) -> io::Result<Services> {
        let fetch_sessions =
            SharedSessions::new(config.properties.read(keys::MAX_INCREMENTAL_FETCH_SESSION_CACHE_SLOTS))
                .fitted_to(config.properties.read(keys::QUEUED_MAX_REQUEST_BYTES));
        let manager = Arc::new(ReplicaManager::start(ClusterContext::new(config, clock, metrics))?);
        Ok(Services {
            groups: GroupCalls::new(&manager),
            authorizer: Authorizer::new(&manager.config.properties),
            quota_buckets: SharedBuckets::new(&manager.config.properties),
            denial_limit: DenialLimit::default(),
            feed_lag: SharedFeedLag::new(manager.config.properties.read(keys::METADATA_MAX_LAG_MS)),
            consumers: ConsumerCalls::new(Arc::clone(&manager.coordinators)),
            links: Arc::new(Links::new(Arc::clone(&manager))),
            disks: Arc::default(),
            codec_pool: CodecPool::new(Arc::clone(&manager.saturation)),
            patterns: Patterns::default(),
            starts: Starts::default(),
            retention_peers: PeerPool::new(RETENTION_CLIENT_ID),
            own_clients: OwnClients::default(),
            offsets_readers: OffsetsReaders::default(),
            fetch_sessions,
            queues: Queues::new(
                manager.config.properties.read(keys::GROUP_SHARE_MAX_SHARE_SESSIONS),
                manager.clock.clone(),
            ),
            producer_ids: ProducerIds::default(),
            history: SharedHistory::default(),
            clients: SeenClients::default(),
            activity: Arc::new(Activity::new(manager.clock.clone())),
            refusals: SharedRefusals::default(),
            limit_usage: SharedUsage::default(),
            arrivals: Arc::default(),
            exposure: OnceLock::new(),
            past_first_user: OnceLock::new(),
            clock_report: Mutex::default(),
            registered_ids: OnceLock::new(),
            diagnostics: OnceLock::new(),
            certificates: OnceLock::new(),
            token_validators: OnceLock::new(),
            manager,
        })
    }

    /// [`Exposure::observe`] for the Kafka listeners.
    pub fn report_certificates_to(&self, exposure: &Exposure) {
        for certificates in self.certificates.get().into_iter().flatten() {
            let certificates = Arc::clone(certificates);
            exposure.observe(move || certificates.statuses());
        }
    }

    pub(crate) fn token_validators(&self) -> &[Arc<TokenValidator>] {
        self.token_validators.get().map(Vec::as_slice).unwrap_or_default()
    }

    /// The partition by name, if this broker may answer for it as the leader.
    ///
    /// # Errors
    /// The partition is unknown (3), led elsewhere or fenced (6), offline (56), or in another leader epoch (74 or 75).
    pub(crate) fn led_partition(
        &self,
        topic: &str,
        index: i32,
        epoch: LeaderEpoch,
    ) -> Result<Arc<Partition>, ErrorCode> {
        let index = PartitionIndex(index);
        let Some(partition) = self.partitions.partition(topic, index) else {
            return Err(self.absent(topic, index));
        };
        // The request may have waited through a fencing, which the broker learns of before its next lease (REPLICATION B11).
        if !self.may_lead() || stamp::current().is_some_and(|stamp| self.coordinators.fencing.is_past(stamp)) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        partition.check_leader(epoch)?;
        Ok(partition)
    }

    /// As [`Services::led_partition`], for a read of offsets. Grants from after the request `arrived` replace the lease.
    pub(super) fn confirmed_partition(
        &self,
        topic: &str,
        index: i32,
        epoch: LeaderEpoch,
        arrived: MonoTime,
    ) -> Result<Arc<Partition>, ErrorCode> {
        self.led_partition(topic, index, epoch).or_else(|error| {
            let partition = self.partitions.partition(topic, PartitionIndex(index));
            let partition = partition.filter(|partition| self.is_confirmed(partition, arrived)).ok_or(error)?;
            partition.check_leader(epoch).map(|_| partition)
        })
    }

    /// Whether clients or other nodes refuse new connections with this broker because one of its certificates has expired.
    pub(crate) fn has_expired_certificate(&self) -> bool {
        self.certificates.get().into_iter().flatten().any(|certificates| certificates.has_expired())
            || self.coordinators.tls.get().is_some_and(|tls| tls.expires_at() < thalweg_security::subject::now())
    }
}

impl Deref for Services {
    type Target = ReplicaManager;

    fn deref(&self) -> &ReplicaManager {
        &self.manager
    }
}

impl HasReplicaManager for Services {
    fn replica_manager(&self) -> Arc<ReplicaManager> {
        Arc::clone(&self.manager)
    }
}

/// The clients that have connected, for [`super::inspect`].
#[derive(Debug, Default)]
pub struct SeenClients(Mutex<ClientKinds>);

impl SeenClients {
    pub fn note(&self, software: &str, version: &str) {
        self.kinds().note(software, version);
    }

    pub fn report(&self) -> Vec<ClientReport> {
        self.kinds().report()
    }

    fn kinds(&self) -> MutexGuard<'_, ClientKinds> {
        self.0.lock()
    }
}
