//! Reconciles the local replicas with the image: creates logs, applies leadership changes and removes logs.
//!
//! One task owns the [`Reconciler`]. It gives open logs their roles at once. Logs are opened and deleted in the background, so no
//! election waits for that; a log takes its role from the image that is current when it has opened.

mod background;
mod keeping;
mod moved;
mod opening;
mod unclaimed;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use futures_util::future::join_all;
use thalweg_model::collect::CollectTree;
use thalweg_model::{ErrorCode, PartitionEpoch, PartitionIndex, TopicConfig, TopicId, TopicName, TopicPartition};
use thalweg_storage::LogConfig;
use tracing::info;

use self::background::FileWork;
use self::moved::MovedLogs;
use super::repair::ReplicaRepair;
use super::replica_fetcher::ReplicaFetcherManager;
use crate::config::keys;
use crate::machine::image::{Changes, Image, PartitionImage};
use crate::machine::replication::log_queue::Assignment;
use crate::machine::replication::loss_guard::AcceptedLoss;
use crate::machine::replication::replica::ReplicaSettings;
use crate::partition::disk::log_dirs::{FoundLog, LogDirs};
use crate::partition::manager::{HasReplicaManager, ReplicaManager};
use crate::partition::partitions::Partition;
use crate::partition::writer::{Configuration, PartitionWriter, TierMetadata};

/// Owner of the set of local partitions.
pub(crate) struct Reconciler {
    manager: Arc<ReplicaManager>,
    dirs: Arc<LogDirs>,
    /// The logs that were found at the start and that the image has not claimed yet. A partition has several if a
    /// directory was missing for a while.
    found: HashMap<TopicPartition, Vec<FoundLog>>,
    is_first: bool,
    fetchers: ReplicaFetcherManager,
    /// Up to this index the feed describes earlier broker epochs. The broker must not lead in their leader epochs,
    /// because a crash may have lost their records.
    registered_at: u64,
    has_begun: bool,
    files: FileWork,
    moved: MovedLogs,
    repair: ReplicaRepair,
    /// The last one that was applied.
    image: Image,
}

/// A partition that should be here and is not yet.
struct Wanted {
    tp: TopicPartition,
    topic_id: TopicId,
    config: TopicConfig,
    /// The replica is in neither the ISR nor the ELR, so it may begin an empty log.
    is_spare: bool,
    /// This process has seen the partition being created, so no directory can hold a log of it.
    is_new: bool,
    /// The image's entry for the topic is no older than this broker's registration.
    is_current: bool,
    /// The replica is in the ISR or the ELR.
    is_counted_on: bool,
    accepted_loss: AcceptedLoss,
}

impl Reconciler {
    /// `registered_at`: the index of this run's registration.
    pub(crate) fn new(
        broker: Arc<impl HasReplicaManager>,
        dirs: Arc<LogDirs>,
        found: Vec<FoundLog>,
        fetchers: ReplicaFetcherManager,
        registered_at: u64,
    ) -> Reconciler {
        let manager = broker.replica_manager();
        let mut by_partition: HashMap<TopicPartition, Vec<FoundLog>> = HashMap::with_capacity(found.len());
        for one in found {
            by_partition.entry(one.log.topic_partition().clone()).or_default().push(one);
        }
        Reconciler {
            repair: ReplicaRepair::new(Arc::clone(&manager), Arc::clone(&dirs)),
            image: Image::default(),
            manager,
            dirs,
            found: by_partition,
            is_first: true,
            fetchers,
            registered_at,
            has_begun: false,
            files: FileWork::default(),
            moved: MovedLogs::default(),
        }
    }

    /// Puts the image into effect. Once the broker may lead, this waits for no log to be opened or deleted: the caller lets that
    /// work go on with [`Reconciler::run_until`].
    pub(crate) async fn apply(&mut self, image: &Image, changes: &Changes) {
        let before = std::mem::replace(&mut self.image, image.clone());
        self.remove(changes).await;
        let is_first = std::mem::take(&mut self.is_first);
        if is_first {
            self.clear_unclaimed().await;
        }

        for (topic, index) in &changes.partitions {
            self.request_log(topic, *index, &before);
        }
        self.start_file_work();

        if self.has_begun {
            let configurations = self.configurations(changes);
            let changed = changes.partitions.iter();
            let changed =
                changed.filter_map(|(topic, index)| self.manager.partitions.partition(topic.as_str(), *index));
            self.register(changed.collect(), &configurations).await;
            let is_changed = |one: &Partition| changes.partitions.contains(&(one.topic.clone(), one.index));
            self.configure(&configurations, is_changed).await;
            if before.level() < image.level() {
                self.register(self.manager.partitions.all(), &BTreeMap::new()).await;
            }
        } else {
            self.await_openings().await;
            self.configure(&self.configurations(changes), |_| false).await;
            if image.index >= self.registered_at {
                self.begin().await;
            }
        }

        if changes.brokers {
            self.fetchers.end_unused(image);
        }
        if is_first {
            self.forget_missing().await;
        }
        self.repair().await;
        self.publish();
    }

    /// The image has reached this broker's registration, so its replicas may take their roles.
    async fn begin(&mut self) {
        // Repeats the openings that had to wait for the current ISR and ELR.
        let (image, node) = (self.image.clone(), self.manager.node_id());
        for topic in image.topics() {
            for (index, _) in topic.partitions.iter().filter(|(_, partition)| partition.replicas.contains(&node)) {
                self.request_log(&topic.name, *index, &image);
            }
        }
        self.await_openings().await;
        self.has_begun = true;
        self.register(self.manager.partitions.all(), &BTreeMap::new()).await;
    }

    fn publish(&self) {
        let mut image = self.image.clone();
        image.unopened = self.files.queue.unopened();
        self.manager.set_image(image, self.files.queue.settled_index(self.image.index));
        self.manager.cleared.send_replace(self.files.cleared_index().unwrap_or(self.image.index));
    }

    /// Takes the next step for each damaged replica, and asks for the logs of the repaired ones.
    async fn repair(&mut self) {
        if self.has_begun {
            self.repair.close_failed().await;
            for tp in self.repair.step(&self.image) {
                self.files.queue.request(tp, None);
            }
        }
        self.start_file_work();
    }

    /// Gives up the replicas of deleted topics, and those that were moved to other brokers.
    async fn remove(&mut self, changes: &Changes) {
        let (manager, node) = (Arc::clone(&self.manager), self.manager.node_id());
        let deleted = changes.removed.iter().flat_map(|(_, id)| manager.partitions.of_deleted_topic(*id));
        self.give_up(deleted.collect(), ErrorCode::UnknownTopicOrPartition).await;
        let mut moved = Vec::new();
        for (topic, index) in &changes.partitions {
            let registered = self.image.partition(topic.as_str(), *index);
            if registered.is_some_and(|registered| !registered.replicas.contains(&node))
                && let Some(partition) = manager.partitions.partition(topic.as_str(), *index)
            {
                info!(tp = %partition.tp(), "the replica here was moved away");
                moved.push(partition);
            }
        }
        self.give_up(moved, ErrorCode::NotLeaderOrFollower).await;
    }

    /// `error`: for the requests that wait for these partitions.
    async fn give_up(&mut self, partitions: Vec<Arc<Partition>>, error: ErrorCode) {
        if partitions.is_empty() {
            return;
        }
        self.manager.partitions.remove(&partitions);
        let released = self.manager.workers().release_all(&partitions).await.into_iter();
        let mut logs: HashMap<_, _> = released
            .map(|writer| (writer.partition().number, (writer.replica().known_epoch(), writer.into_log(error))))
            .collect();
        for partition in partitions {
            self.dirs.discount(&partition.dir());
            match logs.remove(&partition.number) {
                Some((epoch, log)) => self.retire(partition.dir(), log, partition.high_watermark(), epoch),
                None => self.delete(partition.dir(), partition.tp(), None),
            }
        }
    }

    /// Asks for the log of a partition that the feed has named, if it is missing. `before`: the image before that item.
    fn request_log(&mut self, topic: &TopicName, index: PartitionIndex, before: &Image) {
        let Some((topic_id, registration)) = self.missing(topic, index) else { return };
        let assignment = Assignment {
            index: self.image.index,
            is_topic_new: before.topic_by_id(topic_id).is_none(),
            created_in: self.is_new(registration).then_some(topic_id),
            is_leader: registration.leader == Some(self.manager.node_id()),
        };
        let tp = TopicPartition::new(topic.clone(), index);
        self.recall(&tp);
        self.files.queue.request(tp, Some(assignment));
    }

    /// The topic id and registration of a partition that should have a log here, and has neither an open nor a damaged one.
    fn missing(&self, topic: &TopicName, index: PartitionIndex) -> Option<(TopicId, &PartitionImage)> {
        let (registered, partitions) = (self.image.topic(topic.as_str())?, &self.manager.partitions);
        let registration = registered.partitions.get(&index)?;
        let is_missing = registration.replicas.contains(&self.manager.node_id())
            && partitions.partition(topic.as_str(), index).is_none()
            && !partitions.integrity.is_damaged(&TopicPartition::new(topic.clone(), index));
        is_missing.then_some((registered.id, registration))
    }

    /// See [`Assignment::created_in`].
    fn wanted(&self, topic: &TopicName, index: PartitionIndex, created_in: Option<TopicId>) -> Option<Wanted> {
        let (topic_id, registration) = self.missing(topic, index)?;
        let node = self.manager.node_id();
        let is_counted_on = registration.isr.contains(&node) || registration.elr.contains(&node);
        let is_current = self.image.index >= self.registered_at;
        Some(Wanted {
            tp: TopicPartition::new(topic.clone(), index),
            topic_id,
            config: self.manager.topic_config(&self.image, topic.as_str()),
            is_spare: registration.replicas.len() > 1 && !is_counted_on && is_current,
            is_new: self.is_new(registration) || created_in == Some(topic_id),
            is_current,
            is_counted_on,
            accepted_loss: self.image.accepted_loss(topic_id, index),
        })
    }

    fn is_new(&self, registration: &PartitionImage) -> bool {
        registration.partition_epoch == PartitionEpoch(0) && self.image.index >= self.registered_at
    }

    /// Gives each partition's worker the registration from the image.
    async fn register(&mut self, partitions: Vec<Arc<Partition>>, configurations: &BTreeMap<TopicName, Configuration>) {
        let (image, node) = (&self.image, self.manager.node_id());
        let mut updates = Vec::new();
        for partition in partitions {
            let Some(registered) = image.partition(partition.topic.as_str(), partition.index) else { continue };
            let registration = registered.clone();
            let level = image.level();
            let accepted_loss = image.accepted_loss(partition.topic_id, partition.index);
            let restoration = image.restorations.get(&partition.topic_id).copied();
            let link = registered.leader.filter(|leader| *leader != node).map(|leader| self.fetchers.link(leader));
            let manager = Arc::clone(&self.manager);
            let configuration = configurations.get(&partition.topic).cloned();
            let tier = tier_metadata(image, &partition);
            let groups = image.retention_groups(partition.topic.as_str());
            let is_linked = image.is_linked(partition.topic_id);
            let rewind = image.linked_partition(partition.topic_id, partition.index).and_then(|linked| linked.rewind);

            partition.set_schema_validation(image.schema_validation(partition.topic.as_str()));
            partition.set_codecs(image.codec_config(partition.topic.as_str(), node, &manager.config.properties));

            updates.push(async move {
                let order = move |writer: &mut PartitionWriter| {
                    writer.set_tier(tier);
                    writer.partition().holds.set_groups(groups);
                    writer.set_linked(is_linked);
                    writer.set_level(level);
                    let is_configured = configuration.is_some();
                    if let Some(configuration) = configuration {
                        writer.configure(configuration);
                    }
                    writer.set_accepted_loss(accepted_loss);
                    if let Some(rewind) = rewind {
                        writer.rewind(rewind, &registration);
                    }
                    writer.check_election(accepted_loss, &registration);
                    writer.registered(&registration, link);
                    restoration.into_iter().for_each(|restoration| writer.set_restored(restoration));
                    if is_configured {
                        writer.configured();
                    }
                };
                // `Gone` means that the worker has stopped because the broker is shutting down.
                let _ = manager.workers().ask(&partition, order).await;
            });
        }
        join_all(updates).await;
    }

    /// The new configurations of the topics that have local partitions.
    fn configurations(&self, changes: &Changes) -> BTreeMap<TopicName, Configuration> {
        let is_here = |name: &&TopicName| self.manager.partitions.topic(name.as_str()).is_some();
        changes.configs.iter().filter(is_here).map(|name| (name.clone(), self.configuration(name))).collect_tree()
    }

    fn configuration(&self, name: &TopicName) -> Configuration {
        let topic = self.manager.topic_config(&self.image, name.as_str());
        let (settings, log) = (replica_settings(&self.manager, &topic), log_config(&self.manager, &topic));
        Configuration { topic, settings, log }
    }

    /// Configures the partitions that [`Reconciler::register`] has not. Returns when the configurations are in force, because the
    /// request that changed them is answered then.
    async fn configure(
        &self,
        configurations: &BTreeMap<TopicName, Configuration>,
        is_registered: impl Fn(&Partition) -> bool,
    ) {
        let (mut updates, level) = (Vec::new(), self.image.level());
        for (name, configuration) in configurations {
            let Some(topic) = self.manager.partitions.topic(name.as_str()) else { continue };
            let validation = self.image.schema_validation(name.as_str());
            let codecs =
                self.image.codec_config(name.as_str(), self.manager.node_id(), &self.manager.config.properties);

            for partition in topic.partitions().filter(|partition| !is_registered(partition)) {
                partition.set_codecs(codecs);
                partition.set_schema_validation(validation);
                let (manager, partition) = (Arc::clone(&self.manager), Arc::clone(partition));
                let (configuration, tier) = (configuration.clone(), tier_metadata(&self.image, &partition));
                let groups = self.image.retention_groups(name.as_str());

                updates.push(async move {
                    let order = move |writer: &mut PartitionWriter| {
                        writer.set_tier(tier);
                        writer.partition().holds.set_groups(groups);
                        writer.set_level(level);
                        writer.configure(configuration);
                        writer.configured();
                    };
                    // `Gone` means that the worker has stopped because the broker is shutting down.
                    let _ = manager.workers().ask(&partition, order).await;
                });
            }
        }
        join_all(updates).await;
    }
}

/// The configuration of a topic's logs on this broker.
pub(crate) fn log_config(manager: &ReplicaManager, config: &TopicConfig) -> LogConfig {
    LogConfig {
        producer_id_expiration_ms: manager.config.properties.read(keys::PRODUCER_ID_EXPIRATION_MS.in_ms()),
        ..LogConfig::from_topic(config)
    }
}

/// `None` if the cluster has no bucket.
fn tier_metadata(image: &Image, partition: &Partition) -> Option<TierMetadata> {
    image.bucket_url().map(|_| TierMetadata {
        config: image.tier_config(partition.topic.as_str()),
        head: image.head(partition.topic_id, partition.index).cloned(),
        is_read_only: image.bucket.is_read_only,
    })
}

fn replica_settings(manager: &ReplicaManager, config: &TopicConfig) -> ReplicaSettings {
    ReplicaSettings {
        durability: config.durability,
        min_insync_replicas: config.min_insync_replicas,
        lag_max: manager.config.properties.read(keys::REPLICA_LAG_TIME_MAX_MS),
    }
}
