//! The broker's configuration and its view of the cluster.

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::{ArcSwap, Guard};
use parking_lot::Mutex;
use thalweg_inspect::obstacles::OverruledSetting;
use thalweg_model::{ErrorCode, MonoTime, NodeId, PartitionIndex, TopicConfig, TopicPartition, file_defaults};
use thalweg_node_tls::NodeTls;
use thalweg_world::Clock;
use tokio::sync::{Notify, watch};
use tracing::{info, warn};

use super::catch_up::CatchUp;
use super::coordinator_client::CoordinatorClient;
use super::endpoints;
use super::failovers::Failovers;
use super::lease::LeaseCell;
use super::routes::Routes;
use super::saturation::Saturation;
use super::tier::bucket::BucketAccess;
use super::tier::head_client::HeadQueue;
use super::user_watch::UserWatch;
use crate::config::BrokerConfig;
use crate::config::key::{Key, Value};
use crate::machine::cluster::suspects::Suspects;
use crate::machine::image::{ConfigScope, Image};
use crate::metrics::Metrics;

/// One per broker. It knows nothing of local replicas or of client connections.
pub struct ClusterContext {
    pub config: BrokerConfig,
    pub clock: Clock,
    pub metrics: Arc<Metrics>,
    /// This machine's, as of the start.
    pub own_addresses: Vec<IpAddr>,
    pub(crate) routes: Routes,
    pub coordinators: Arc<CoordinatorClient>,
    /// The id of the coordinator in this process; set by the node that runs both.
    pub local_coordinator: OnceLock<u64>,
    pub lease: Arc<LeaseCell>,
    /// Asks for a round of claims to the followers (REPLICATION B10).
    pub(crate) lease_rounds: Notify,
    /// Asks for an early report of the logs' bounds.
    pub(crate) consumer_out_of_range: Notify,
    pub suspects: Mutex<Suspects>,
    pub(super) failovers: Failovers,
    pub(crate) saturation: Arc<Saturation>,
    pub(super) head_queue: HeadQueue,
    pub(crate) catch_up: CatchUp,
    pub(super) bucket_access: BucketAccess,
    pub(crate) user_watch: UserWatch,
    pub(crate) image: Arc<ArcSwap<Image>>,
    /// The newest image, which is being applied or is in effect.
    next_image: ArcSwap<Image>,
    next_image_since: Mutex<MonoTime>,
    /// The index up to which the open logs have their roles.
    applied: AtomicU64,
    /// At most `applied`: the index up to which the assigned logs exist, too. It signals each new image.
    settled: watch::Sender<u64>,
    /// The index up to which the logs of removed replicas are deleted. A log directory stores no higher one, so that the next
    /// start finishes these deletions.
    pub(crate) cleared: watch::Sender<u64>,
    node_id: OnceLock<NodeId>,
}

impl ClusterContext {
    pub(crate) fn new(config: BrokerConfig, clock: Clock, metrics: Arc<Metrics>) -> ClusterContext {
        ClusterContext {
            coordinators: Arc::new(CoordinatorClient::new(config.coordinators.clone())),
            saturation: Arc::new(Saturation::new(clock.clone())),
            next_image_since: Mutex::new(clock.mono()),
            config,
            clock,
            metrics,
            own_addresses: endpoints::interfaces().into_iter().map(|interface| interface.address).collect(),
            routes: Routes::default(),
            local_coordinator: OnceLock::new(),
            lease: Arc::default(),
            lease_rounds: Notify::new(),
            consumer_out_of_range: Notify::new(),
            suspects: Mutex::default(),
            failovers: Failovers::default(),
            head_queue: HeadQueue::default(),
            catch_up: CatchUp::default(),
            bucket_access: BucketAccess::default(),
            user_watch: UserWatch::default(),
            image: Arc::default(),
            next_image: ArcSwap::default(),
            applied: AtomicU64::new(0),
            settled: watch::Sender::new(0),
            cleared: watch::Sender::new(0),
            node_id: OnceLock::new(),
        }
    }

    /// `None` if node authentication is off.
    pub fn node_tls(&self) -> Option<&Arc<NodeTls>> {
        self.coordinators.tls.get()
    }

    /// Whether the broker's lease is valid (REPLICATION B4).
    pub fn may_lead(&self) -> bool {
        self.lease.may_lead(self.clock.mono())
    }

    /// Whether `node` is this broker, and the coordinators have been silent for so long that clients are better off elsewhere.
    pub fn is_cut_off(&self, node: NodeId) -> bool {
        node == self.node_id() && !self.may_lead()
    }

    /// Whether every live broker has lost the coordinators (REPLICATION B10).
    pub(crate) fn are_all_cut_off(&self) -> bool {
        let is_so = |node| self.lease.followers().are_all_cut_off(self.clock.mono(), node, &self.next_image());
        self.registered_id().is_some_and(is_so)
    }

    /// This broker's id. Nothing is served before the coordinator has confirmed or assigned it.
    ///
    /// # Panics
    /// If called before the first registration, which is a bug.
    pub fn node_id(&self) -> NodeId {
        *self.node_id.get().expect("listeners start after registration")
    }

    /// `None` before the first registration.
    pub fn registered_id(&self) -> Option<NodeId> {
        self.node_id.get().copied()
    }

    pub(crate) fn set_node_id(&self, id: NodeId) {
        self.node_id.get_or_init(|| id);
    }

    /// The cluster as of now. Take it once per request, so that one answer does not mix two states.
    pub fn image(&self) -> Guard<Arc<Image>> {
        self.image.load()
    }

    /// Puts an image into effect. The logs that the feed has assigned up to `settled_index` exist.
    pub(crate) fn set_image(&self, image: Image, settled_index: u64) {
        let index = image.index;
        let before = self.image.swap(Arc::new(image));
        self.note_failover(&before);
        self.applied.fetch_max(index, Ordering::AcqRel);
        self.settled.send_modify(|settled| *settled = settled_index.max(*settled));
    }

    /// Waits until the image in effect meets the condition.
    pub(crate) async fn until_image(&self, mut is_met: impl FnMut(&Image) -> bool) {
        let mut changes = self.settled.subscribe();
        while !is_met(&self.image()) {
            // The sender lives as long as `self`.
            let _ = changes.changed().await;
        }
    }

    /// The newest metadata, which the local partitions may not all have applied yet.
    ///
    /// A replaced leader refuses clients a moment before [`ClusterContext::image`] shows the change. This image lets it
    /// name the new leader, so that the clients do not return to it.
    pub fn next_image(&self) -> Guard<Arc<Image>> {
        self.next_image.load()
    }

    /// The image in effect here, or the next one if only that has one of `topics`: their logs are still being created.
    pub(crate) fn image_with<'a>(&self, mut topics: impl Iterator<Item = &'a str>) -> Guard<Arc<Image>> {
        let (image, next) = (self.image(), self.next_image());
        if topics.any(|name| image.topic(name).is_none() && next.topic(name).is_some()) { next } else { image }
    }

    pub(crate) fn set_next_image(&self, image: Arc<Image>) {
        if let Some(tls) = self.node_tls() {
            tls.add_revocations(&image.revocations);
        }
        // First, so that a login with this image never finds older credentials in the watch.
        self.user_watch.update(&image);
        *self.next_image_since.lock() = self.clock.mono();
        self.next_image.store(image);
    }

    /// For how long the next image has waited to take effect; zero if it is in effect.
    pub(crate) fn next_image_delay(&self) -> Duration {
        if self.next_image().index <= self.image().index {
            return Duration::ZERO;
        }
        let since = *self.next_image_since.lock();
        self.clock.mono().since(since)
    }

    /// The index up to which leaders lead and followers follow. New logs may still be opening.
    pub fn applied_index(&self) -> u64 {
        self.applied.load(Ordering::Acquire)
    }

    /// As [`ClusterContext::applied`], for as long as it takes.
    pub(crate) async fn reached(&self, index: u64) {
        // The sender lives as long as `self`.
        let _ = self.settled.subscribe().wait_for(|settled| *settled >= index).await;
    }

    /// Waits until this broker has applied what the coordinator committed at `index`, so that a topic serves as soon as
    /// its creation is answered. Gives up after a while: the operation itself has succeeded.
    pub async fn applied(&self, index: u64) {
        // The response is the same after a timeout.
        let _ = tokio::time::timeout(APPLIED_WAIT, self.reached(index)).await;
    }

    /// Why a partition is not among the local ones: it does not exist (3), its log cannot be opened (56), or it is led
    /// elsewhere, still being opened or being removed (6).
    pub fn absent(&self, topic: &str, index: PartitionIndex) -> ErrorCode {
        let (image, next) = (self.image(), self.next_image());
        let Some(topic) = image.topic(topic).filter(|topic| topic.partitions.contains_key(&index)) else {
            return ErrorCode::UnknownTopicOrPartition;
        };

        let leads_in = |image: &Image| {
            let partition = image.topic_by_id(topic.id).and_then(|topic| topic.partitions.get(&index));
            partition.is_some_and(|partition| partition.leader == Some(self.node_id()))
        };
        let is_opening = image.unopened.partitions.contains(&TopicPartition::new(topic.name.clone(), index));
        // A replica is removed before the image that deletes or moves it takes effect.
        let is_leaving = next.index > image.index && !leads_in(&next);
        if leads_in(&image) && !is_opening && !is_leaving {
            ErrorCode::KafkaStorageError
        } else {
            ErrorCode::NotLeaderOrFollower
        }
    }

    /// The value of a dynamic property for broker `node`: its own, else that of all brokers, else the one in this
    /// broker's file.
    pub(crate) fn running_value<T>(&self, node: NodeId, key: Key<T>) -> T
    where
        T: for<'a> Value<Read<'a> = T>,
    {
        let image = self.image();
        let set = [ConfigScope::Broker(node), ConfigScope::BrokerDefault];
        let set = set.iter().find_map(|scope| T::parse(image.overrides(scope).get(key.name())?));
        set.unwrap_or_else(|| self.config.properties.read(key))
    }

    pub(crate) fn overruled_settings(&self) -> Vec<OverruledSetting> {
        self.image().overruled_settings(self.node_id(), &self.config.properties)
    }

    /// Logs [`ClusterContext::overruled_settings`]. A rolling change of retention is a planned event, so it is no warning.
    pub(crate) fn warn_of_ignored_settings(&self) {
        for OverruledSetting { property, in_file, in_effect } in self.overruled_settings() {
            if file_defaults::key_of(&property).is_some() {
                info!("{property}={in_file} is not in effect, because the cluster has {in_effect}; see thalweg doctor");
            } else {
                warn!(
                    "{property}={in_file} has no effect, because the cluster has {in_effect}; to change that, run: \
                     thalweg cluster config set {property} {in_file}"
                );
            }
        }
    }

    /// A topic's configuration on this broker.
    pub fn topic_config(&self, image: &Image, topic: &str) -> TopicConfig {
        image.topic_config(topic, self.node_id(), &self.config.properties.topic_defaults())
    }
}

const APPLIED_WAIT: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use thalweg_model::Timestamp;

    use super::*;
    use crate::api::testing;

    /// Goal: a client gets no disk error while its topic is deleted. Method: ask about a missing log between two
    /// images.
    #[tokio::test]
    async fn a_log_that_is_being_removed_is_no_storage_error() {
        let cluster = testing::cluster(Clock::manual(Timestamp(0)).0);
        // A topic's id is its place in the list.
        cluster.set_image(testing::image(&[("s", 1), ("t", 1)]), 1);
        let error_before = |topics: &[(&str, i32)]| {
            let mut next = testing::image(topics);
            next.index = 2;
            cluster.set_next_image(Arc::new(next));
            cluster.absent("t", PartitionIndex(0))
        };

        assert_eq!(error_before(&[("s", 1), ("t", 1)]), ErrorCode::KafkaStorageError, "the log should be here");
        assert_eq!(error_before(&[("s", 1)]), ErrorCode::NotLeaderOrFollower, "deleted");
        assert_eq!(error_before(&[("t", 1)]), ErrorCode::NotLeaderOrFollower, "created with another id");
        assert_eq!(cluster.absent("t", PartitionIndex(1)), ErrorCode::UnknownTopicOrPartition);
    }
}
