//! Brings about what the image says: logs that should exist do, leaders lead, what is gone goes.
//!
//! One task at a time; by the time [`Reconciler::apply`] returns, the partitions serve as the image says.

mod opening;

use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::sync::Arc;

use futures_util::future::join_all;
use thalweg_model::{ErrorCode, PartitionEpoch, PartitionIndex, TopicConfig, TopicId, TopicName, TopicPartition};
use thalweg_storage::{LogConfig, PartitionLog};
use tokio::task::JoinHandle;
use tracing::{info, warn};

use self::opening::open_one;
use super::repair::ReplicaRepair;
use super::replica_fetcher::ReplicaFetcherManager;
use crate::machine::image::{Changes, Image, TopicImage};
use crate::machine::replica::ReplicaSettings;
use crate::partition::log_dirs::{FoundLog, LogDirs};
use crate::partition::manager::{HasReplicaManager, ReplicaManager};
use crate::partition::partitions::Partition;
use crate::partition::writer::{Configuration, PartitionWriter};

/// Owner of the set of local partitions.
pub struct Reconciler {
    manager: Arc<ReplicaManager>,
    dirs: Arc<LogDirs>,
    /// Found at start and not yet claimed by the image; several, where directories were away for a while.
    found: HashMap<TopicPartition, Vec<FoundLog>>,
    is_first: bool,
    fetchers: ReplicaFetcherManager,
    /// Up to here the feed tells of earlier lives of this broker: it must not lead in their epochs, whose records a crash may
    /// have taken.
    registered_at: u64,
    has_begun: bool,
    /// Under way. Nobody waits for them but a log that is to be made, perhaps under the same name.
    deletions: Vec<JoinHandle<()>>,
    repair: ReplicaRepair,
    /// Of `thalweg.version`, as the replicas know it.
    level: u32,
}

/// A partition that should be here and is not yet.
struct Wanted {
    tp: TopicPartition,
    topic_id: TopicId,
    config: TopicConfig,
    /// The replica is in neither the ISR nor the ELR, so it may begin an empty log.
    is_spare: bool,
    /// Nothing has happened to the partition since it was made, so that no directory can hold a log of it.
    is_new: bool,
    /// What is said of the topic is no older than this life.
    is_current: bool,
}

impl Reconciler {
    /// `registered_at`: the index of this life's registration.
    pub fn new(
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
        let (found, deletions) = (by_partition, Vec::new());
        let repair = ReplicaRepair::new(Arc::clone(&manager), Arc::clone(&dirs));
        Reconciler {
            repair,
            level: 0,
            manager,
            dirs,
            found,
            is_first: true,
            fetchers,
            registered_at,
            has_begun: false,
            deletions,
        }
    }

    pub async fn apply(&mut self, image: &Image, changes: &Changes) {
        let had_begun = self.has_begun;
        self.remove(changes).await;
        self.remove_moved(image, changes).await;
        self.open(image, changes.partitions.iter()).await;
        let configurations = self.configurations(image, changes);
        if self.has_begun {
            let changed = changes
                .partitions
                .iter()
                .filter_map(|(topic, index)| self.manager.partitions.partition(topic.as_str(), *index));
            let changed = changed.collect();
            self.register(image, changed, &configurations).await;
        }
        let is_registered = |partition: &Partition| {
            self.has_begun && changes.partitions.contains(&(partition.topic.clone(), partition.index))
        };
        self.configure(&configurations, is_registered).await;
        if !self.has_begun && image.index >= self.registered_at {
            self.has_begun = true;
            // What could not be opened while nobody knew whether it is counted on.
            let named = |topic: &Arc<TopicImage>| {
                let name = topic.name.clone();
                topic.partitions.keys().map(move |index| (name.clone(), *index)).collect::<Vec<_>>()
            };
            let every: Vec<(TopicName, PartitionIndex)> = image.topics.values().flat_map(named).collect();
            self.open(image, every.iter()).await;
            let all = self.manager.partitions.all();
            self.register(image, all, &BTreeMap::new()).await;
        }
        if std::mem::take(&mut self.is_first) {
            self.clear_unclaimed(image).await;
            self.forget_missing(image).await;
        }
        if std::mem::replace(&mut self.level, image.level()) < image.level() && had_begun {
            self.register(image, self.manager.partitions.all(), &BTreeMap::new()).await;
        }
        self.repair(image).await;
    }

    /// Takes the next step for each damaged replica, and puts the repaired ones back into service.
    pub(crate) async fn repair(&mut self, image: &Image) {
        if !self.has_begun {
            return;
        }
        let done: Vec<_> = self.repair.step(image).await.into_iter().map(|tp| (tp.topic, tp.partition)).collect();
        self.open(image, done.iter()).await;
        let opened = done.iter().filter_map(|(topic, index)| self.manager.partitions.partition(topic.as_str(), *index));
        self.register(image, opened.collect(), &BTreeMap::new()).await;
    }

    /// Drops the checkpoint entries of removed directories that no replica needs. They would pass for a loss when the name is used
    /// again.
    async fn forget_missing(&self, image: &Image) {
        let (manager, dirs, image) = (Arc::clone(&self.manager), Arc::clone(&self.dirs), image.clone());
        let forgotten = tokio::task::spawn_blocking(move || {
            let is_awaited = |tp: &TopicPartition| {
                let registered = image.partition(tp.topic.as_str(), tp.partition);
                registered.is_some_and(|registered| registered.replicas.contains(&manager.node_id()))
                    && manager.partitions.partition(tp.topic.as_str(), tp.partition).is_none()
            };
            dirs.all().iter().filter(|dir| !dir.is_offline()).try_for_each(|dir| dir.forget_missing(is_awaited))
        });
        if let Ok(Err(error)) = forgotten.await {
            warn!(%error, "the checkpoints still name partitions that are gone");
        }
    }

    /// Repeats the deletions and openings that a shortage of space or file descriptors refused.
    pub(crate) async fn retry_deferred(&mut self) {
        self.deletions.retain(|deletion| !deletion.is_finished());
        if self.deletions.is_empty() && !self.dirs.undeleted().is_empty() {
            let dirs = Arc::clone(&self.dirs);
            self.deletions.push(tokio::task::spawn_blocking(move || dirs.retry_deletions()));
        }
        let (manager, image) = (Arc::clone(&self.manager), Arc::clone(&self.manager.image()));
        let deferred = manager.resources.deferred(|topic, index| self.wanted(&image, topic, index).is_some());
        for chunk in deferred.chunks(OPENED_AT_A_TIME) {
            self.open(&image, chunk.iter()).await;
            let opened = chunk.iter().filter_map(|(topic, index)| manager.partitions.partition(topic.as_str(), *index));
            let opened: Vec<_> = opened.collect();
            if opened.is_empty() {
                return;
            }
            if self.has_begun {
                self.register(&image, opened, &BTreeMap::new()).await;
            }
        }
    }

    async fn remove(&mut self, changes: &Changes) {
        for (name, id) in &changes.removed {
            let partitions = self.manager.partitions.remove(name, *id);
            if partitions.is_empty() {
                continue;
            }
            let mut gone = Vec::new();
            for partition in &partitions {
                let writer = self.manager.workers().release(partition).await;
                let log = writer.ok().map(|writer| writer.into_log(ErrorCode::UnknownTopicOrPartition));
                gone.push((partition.dir.clone(), partition.tp(), log));
            }
            self.delete(gone);
        }
    }

    /// Deletes logs, which are closed first. That waits for a disk several times: leaders that the next image names do not.
    fn delete(&mut self, gone: Vec<(PathBuf, TopicPartition, Option<PartitionLog>)>) {
        let dirs = Arc::clone(&self.dirs);
        self.deletions.retain(|deletion| !deletion.is_finished());
        self.deletions.push(tokio::task::spawn_blocking(move || {
            for (path, tp, log) in gone {
                drop(log);
                dirs.delete(&path, &tp);
            }
            dirs.remove_deleted();
        }));
    }

    /// Makes or opens the logs of partitions that have a replica here and are not known yet.
    async fn open(&mut self, image: &Image, partitions: impl Iterator<Item = &(TopicName, PartitionIndex)>) {
        let mut new = Vec::new();
        for (topic, index) in partitions {
            let Some(wanted) = self.wanted(image, topic, *index) else { continue };
            if self.manager.partitions.integrity.is_damaged(&wanted.tp) {
                continue;
            }
            let found = self.found.remove(&wanted.tp).unwrap_or_default();
            let (dirs, manager) = (Arc::clone(&self.dirs), Arc::clone(&self.manager));
            new.push(move || open_one(&manager, &dirs, wanted, found));
        }
        if !new.is_empty() {
            for deletion in self.deletions.drain(..) {
                // Cancelled only at shutdown.
                let _ = deletion.await;
            }
        }
        let mut added = Vec::new();
        let mut new = new.into_iter();
        while new.len() > 0 {
            let opening: Vec<_> = new.by_ref().take(OPENED_AT_A_TIME).map(tokio::task::spawn_blocking).collect();
            for opened in join_all(opening).await {
                let Ok(Some(writer)) = opened else { continue };
                added.push(Arc::clone(writer.partition()));
                self.manager.workers().give(writer);
            }
        }
        if !added.is_empty() {
            self.manager.partitions.add(added);
        }
    }

    fn wanted(&self, image: &Image, topic: &TopicName, index: PartitionIndex) -> Option<Wanted> {
        let topic = image.topic(topic.as_str())?;
        let registration = topic.partitions.get(&index)?;
        let node = self.manager.node_id();
        let is_here = registration.replicas.contains(&node);
        let is_counted_on = registration.isr.contains(&node) || registration.elr.contains(&node);
        if !is_here || self.manager.partitions.partition(topic.name.as_str(), index).is_some() {
            return None;
        }
        let is_current = image.index >= self.registered_at;
        Some(Wanted {
            tp: TopicPartition::new(topic.name.clone(), index),
            topic_id: topic.id,
            config: self.manager.topic_config(image, topic.name.as_str()),
            is_spare: registration.replicas.len() > 1 && !is_counted_on && is_current,
            is_new: registration.partition_epoch == PartitionEpoch(0) && is_current,
            is_current,
        })
    }

    /// Tells owners of logs what the coordinator says of their partitions.
    async fn register(
        &mut self,
        image: &Image,
        partitions: Vec<Arc<Partition>>,
        configurations: &BTreeMap<TopicName, Configuration>,
    ) {
        let node = self.manager.node_id();
        let mut told = Vec::new();
        for partition in partitions {
            let Some(registered) = image.partition(partition.topic.as_str(), partition.index) else { continue };
            let registration = registered.clone();
            let compacts = image.level() >= thalweg_proto::LEVEL_OF_COMPACTION;
            let accepted_loss = image.accepted_loss(partition.topic_id, partition.index);
            let link = registered.leader.filter(|leader| *leader != node).map(|leader| self.fetchers.link(leader));
            let manager = Arc::clone(&self.manager);
            let configuration = configurations.get(&partition.topic).cloned();
            told.push(async move {
                let order = move |writer: &mut PartitionWriter| {
                    let is_configured = configuration.is_some();
                    if let Some(configuration) = configuration {
                        writer.configure(configuration);
                    }
                    writer.set_accepted_loss(accepted_loss);
                    if compacts {
                        writer.check_election(accepted_loss, &registration);
                    }
                    writer.registered(&registration, link);
                    if is_configured {
                        writer.configured();
                    }
                };
                // Gone means that its worker stopped: the broker is going down.
                let _ = manager.workers().ask(&partition, order).await;
            });
        }
        join_all(told).await;
    }

    /// Gives up replicas that were moved to other brokers.
    async fn remove_moved(&mut self, image: &Image, changes: &Changes) {
        let node = self.manager.node_id();
        for (topic, index) in &changes.partitions {
            let Some(registered) = image.partition(topic.as_str(), *index) else { continue };
            if registered.replicas.contains(&node) {
                continue;
            }
            let Some(partition) = self.manager.partitions.partition(topic.as_str(), *index) else { continue };
            self.manager.partitions.remove_one(&partition);
            let writer = self.manager.workers().release(&partition).await;
            let log = writer.ok().map(|writer| writer.into_log(ErrorCode::NotLeaderOrFollower));
            info!(tp = %partition.tp(), "the replica here was moved away");
            self.delete(vec![(partition.dir.clone(), partition.tp(), log)]);
        }
    }

    /// Of topics that have partitions here and another configuration than before.
    fn configurations(&self, image: &Image, changes: &Changes) -> BTreeMap<TopicName, Configuration> {
        let is_here = |name: &&TopicName| self.manager.partitions.topic(name.as_str()).is_some();
        let configuration = |name: &TopicName| {
            let topic = self.manager.topic_config(image, name.as_str());
            let (settings, log) = (replica_settings(&self.manager, &topic), log_config(&self.manager, &topic));
            (name.clone(), Configuration { topic, settings, log })
        };
        changes.configs.iter().filter(is_here).map(configuration).collect()
    }

    /// Tells those that were not told with their registration. Returns when what was changed is in force: whoever changed it
    /// is answered then.
    async fn configure(
        &self,
        configurations: &BTreeMap<TopicName, Configuration>,
        is_registered: impl Fn(&Partition) -> bool,
    ) {
        let mut told = Vec::new();
        for (name, configuration) in configurations {
            let Some(topic) = self.manager.partitions.topic(name.as_str()) else { continue };
            for partition in topic.partitions().filter(|partition| !is_registered(partition)) {
                let (manager, partition) = (Arc::clone(&self.manager), Arc::clone(partition));
                let configuration = configuration.clone();
                told.push(async move {
                    let order = move |writer: &mut PartitionWriter| {
                        writer.configure(configuration);
                        writer.configured();
                    };
                    // Gone means that its worker stopped: the broker is going down.
                    let _ = manager.workers().ask(&partition, order).await;
                });
            }
        }
        join_all(told).await;
    }

    /// Logs that nobody claims. Those of partitions that were moved away while this broker was away go; those of no topic, which
    /// was deleted meanwhile or belongs to a lost coordinator, are set aside.
    async fn clear_unclaimed(&mut self, image: &Image) {
        let node = self.manager.node_id();
        let is_current = image.index >= self.registered_at;
        let was_moved = |found: &FoundLog| {
            let tp = found.log.topic_partition();
            let topic = image.topic_by_id(found.log.topic_id());
            let registered = topic.and_then(|topic| topic.partitions.get(&tp.partition));
            is_current && registered.is_some_and(|registered| !registered.replicas.contains(&node))
        };
        let (moved, found): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.found).into_values().flatten().partition(|found| was_moved(found));
        let mut gone = Vec::new();
        for FoundLog { dir, log } in moved {
            let tp = log.topic_partition().clone();
            info!(%tp, "the replica here was moved away while this broker was");
            self.dirs.count(dir.path());
            gone.push((dir.path().to_owned(), tp, Some(log)));
        }
        if !gone.is_empty() {
            self.delete(gone);
        }
        if found.is_empty() {
            return;
        }
        let set_aside = tokio::task::spawn_blocking(move || found.into_iter().for_each(FoundLog::set_aside));
        // Cancelled only at shutdown.
        let _ = set_aside.await;
    }
}

/// The configuration of a topic's logs on this broker.
pub fn log_config(manager: &ReplicaManager, config: &TopicConfig) -> LogConfig {
    LogConfig {
        producer_id_expiration_ms: manager.config.properties.number("producer.id.expiration.ms"),
        ..LogConfig::from_topic(config)
    }
}

fn replica_settings(manager: &ReplicaManager, config: &TopicConfig) -> ReplicaSettings {
    ReplicaSettings {
        durability: config.durability,
        min_insync_replicas: usize::try_from(config.min_insync_replicas).unwrap_or(1),
        lag_max: manager.config.properties.millis("replica.lag.time.max.ms"),
    }
}

/// Partitions made or opened at a time: enough that the disk syncs for many at once; each has a thread meanwhile.
const OPENED_AT_A_TIME: usize = 64;
