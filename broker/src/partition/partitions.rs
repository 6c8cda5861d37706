//! The local replicas, as threads other than their writers see them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use arc_swap::{ArcSwap, Guard};
use rpds::HashTrieMapSync;
use thalweg_model::topic_config::{CodecConfig, SchemaValidation};
use thalweg_model::{
    ErrorCode, LeaderEpoch, MonoTime, Offset, PartitionIndex, TopicConfig, TopicId, TopicName, TopicPartition,
};
use thalweg_storage::ReadView;

use super::cleaner::state::CompactionState;
use super::deliveries::Deliveries;
use super::fetch::delayed::FetchWaiters;
use super::holds::Holds;
use super::replication::follower_watch::FollowerWatches;
use super::replication::integrity::{DamagedReplica, Integrity};
use super::tier::state::TierState;
use crate::cluster::connectivity::Connectivity;
use crate::machine::partition::batch_order::BatchOrder;
use crate::machine::partition::traffic::{Counted, LeaderRates, Rate};

/// One replica. Its log belongs to a worker thread; these fields may be read from any thread without locks.
#[derive(Debug)]
pub struct Partition {
    /// Unique in this process, even among partitions of the same name.
    pub number: u64,
    pub topic: TopicName,
    pub topic_id: TopicId,
    pub index: PartitionIndex,
    /// Which worker owns the log.
    pub worker: usize,
    dir: ArcSwap<PathBuf>,
    view: Arc<ReadView>,
    config: ArcSwap<TopicConfig>,
    codecs: Mutex<CodecConfig>,
    validates_keys: AtomicBool,
    validates_values: AtomicBool,
    high_watermark: AtomicI64,
    /// -1 while this replica does not lead.
    leader_epoch: AtomicI32,
    /// The epoch since which this replica has led without a break, and without a truncation of its log.
    leads_since: AtomicI32,
    /// -1 while this replica does not follow.
    follower_epoch: AtomicI32,
    knows_latest: AtomicBool,
    has_min_isr: AtomicBool,
    offline: AtomicBool,
    /// A move is adding this replica. It is not in sync yet, so no commit waits for it.
    is_arriving: AtomicBool,
    has_synced_counted: AtomicBool,
    /// A follower that could not store the last response of its leader because of a shortage.
    is_stalled: AtomicBool,
    /// Consumers that wait for the visible end to move.
    pub waiters: FetchWaiters,
    /// The followers' sessions, which are also signalled when the log grows.
    pub followers: FollowerWatches,
    replica_lag: AtomicI64,
    traffic: Traffic,
    pub(crate) compaction: CompactionState,
    pub(crate) tier: TierState,
    pub(crate) holds: Holds,
    pub(crate) deliveries: Deliveries,
    /// Not in the writer, because connections refuse batches too. A batch in sequence never takes the lock.
    batch_order: Mutex<BatchOrder>,
    /// That of the [`Partitions`] that it was added to.
    integrity: OnceLock<Arc<Integrity>>,
    /// As `integrity`.
    connectivity: OnceLock<Arc<Connectivity>>,
}

/// The record bytes that clients write and read. Requests add to the counters, and a timer samples them.
#[derive(Debug, Default)]
struct Traffic {
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
    rates: Mutex<(Rate, Rate, LeaderRates)>,
}

/// What a consumer may see of a partition, taken at one moment (REPLICATION L9).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Visible {
    pub high_watermark: Offset,
    pub last_stable_offset: Offset,
    pub log_start_offset: Offset,
}

/// Every partition here, by topic. A change copies only the topics that it touches; reads take no lock.
#[derive(Debug, Default)]
pub struct Partitions {
    topics: ArcSwap<HashTrieMapSync<TopicName, Arc<LocalTopic>>>,
    pub(crate) integrity: Arc<Integrity>,
    pub(crate) connectivity: Arc<Connectivity>,
    by_id: ArcSwap<HashTrieMapSync<TopicId, Arc<LocalTopic>>>,
    /// Replicas that should be here and whose logs cannot be opened.
    unopened: Mutex<BTreeSet<(TopicId, PartitionIndex)>>,
}

/// The partitions of one topic that are here.
#[derive(Clone, Debug)]
pub struct LocalTopic {
    pub id: TopicId,
    /// By partition index. A change copies only its own chunk, and a chunk without partitions is `None`.
    chunks: Vec<Option<Arc<Chunk>>>,
}

type Chunk = Vec<Option<Arc<Partition>>>;

/// The arguments for adding a local partition.
pub struct NewPartition {
    pub topic: TopicName,
    pub topic_id: TopicId,
    pub index: PartitionIndex,
    pub worker: usize,
    pub dir: PathBuf,
    pub view: Arc<ReadView>,
    pub config: TopicConfig,
    pub high_watermark: Offset,
}

impl Partition {
    pub fn new(new: NewPartition) -> Partition {
        Partition {
            number: NUMBERS.fetch_add(1, Ordering::Relaxed),
            topic: new.topic,
            topic_id: new.topic_id,
            index: new.index,
            worker: new.worker,
            dir: ArcSwap::from_pointee(new.dir),
            view: new.view,
            config: ArcSwap::from_pointee(new.config),
            codecs: Mutex::default(),
            validates_keys: AtomicBool::new(false),
            validates_values: AtomicBool::new(false),
            high_watermark: AtomicI64::new(new.high_watermark.0),
            leader_epoch: AtomicI32::new(LeaderEpoch::NONE.0),
            leads_since: AtomicI32::new(LeaderEpoch::NONE.0),
            follower_epoch: AtomicI32::new(LeaderEpoch::NONE.0),
            knows_latest: AtomicBool::new(false),
            is_stalled: AtomicBool::new(false),
            has_min_isr: AtomicBool::new(false),
            offline: AtomicBool::new(false),
            is_arriving: AtomicBool::new(false),
            has_synced_counted: AtomicBool::new(true),
            waiters: FetchWaiters::default(),
            followers: FollowerWatches::default(),
            replica_lag: AtomicI64::new(0),
            traffic: Traffic::default(),
            compaction: CompactionState::default(),
            tier: TierState::default(),
            holds: Holds::default(),
            deliveries: Deliveries::default(),
            batch_order: Mutex::default(),
            integrity: OnceLock::new(),
            connectivity: OnceLock::new(),
        }
    }

    pub fn tp(&self) -> TopicPartition {
        TopicPartition::new(self.topic.clone(), self.index)
    }

    /// The log directory that the partition lies in. A move may change it at any time, until the writer is released.
    pub fn dir(&self) -> PathBuf {
        self.with_dir(Path::to_owned)
    }

    pub fn is_in(&self, dir: &Path) -> bool {
        self.with_dir(|own| own == dir)
    }

    /// As [`Partition::dir`], without an allocation.
    pub(crate) fn with_dir<T>(&self, read: impl FnOnce(&Path) -> T) -> T {
        read(&self.dir.load())
    }

    pub(crate) fn integrity(&self) -> &Integrity {
        self.integrity.get_or_init(Arc::default)
    }

    pub(super) fn batch_order(&self) -> MutexGuard<'_, BatchOrder> {
        self.batch_order.lock().expect("no code panics while it holds this lock")
    }

    pub(super) fn connectivity(&self) -> &Connectivity {
        self.connectivity.get_or_init(Arc::default)
    }

    pub fn view(&self) -> &ReadView {
        &self.view
    }

    pub fn config(&self) -> Guard<Arc<TopicConfig>> {
        self.config.load()
    }

    pub(crate) fn codecs(&self) -> CodecConfig {
        *self.codecs.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    pub(crate) fn set_codecs(&self, codecs: CodecConfig) {
        *self.codecs.lock().unwrap_or_else(std::sync::PoisonError::into_inner) = codecs;
    }

    pub(crate) fn schema_validation(&self) -> SchemaValidation {
        SchemaValidation {
            keys: self.validates_keys.load(Ordering::Acquire),
            values: self.validates_values.load(Ordering::Acquire),
        }
    }

    pub(crate) fn set_schema_validation(&self, validation: SchemaValidation) {
        self.validates_keys.store(validation.keys, Ordering::Release);
        self.validates_values.store(validation.values, Ordering::Release);
    }

    /// The epoch in which this replica leads; `None` while it does not.
    pub fn leader_epoch(&self) -> Option<LeaderEpoch> {
        let epoch = self.leader_epoch.load(Ordering::Acquire);
        (epoch >= 0).then_some(LeaderEpoch(epoch))
    }

    /// The current epoch, if this replica has led ever since `earlier`. A change of the replicas also raises the epoch.
    pub(crate) fn epoch_led_since(&self, earlier: LeaderEpoch) -> Option<LeaderEpoch> {
        self.leader_epoch().filter(|_| self.leads_since.load(Ordering::Acquire) <= earlier.0)
    }

    pub fn is_offline(&self) -> bool {
        self.offline.load(Ordering::Acquire)
    }

    pub(super) fn is_stalled(&self) -> bool {
        self.is_stalled.load(Ordering::Relaxed)
    }

    pub(super) fn publish_stalled(&self, is_stalled: bool) {
        self.is_stalled.store(is_stalled, Ordering::Relaxed);
    }

    /// Whether a move brings this replica here and it is not in sync yet.
    pub fn is_arriving(&self) -> bool {
        self.is_arriving.load(Ordering::Acquire)
    }

    /// Counts bytes that producers have written.
    pub fn count_in(&self, bytes: u64) {
        self.traffic.bytes_in.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Counts bytes that were sent to consumers.
    pub fn count_out(&self, bytes: u64) {
        self.traffic.bytes_out.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Samples the byte counters, and updates the rates.
    pub fn look_at_traffic(&self, now: MonoTime) {
        let counts = [&self.traffic.bytes_in, &self.traffic.bytes_out].map(|count| count.load(Ordering::Relaxed));
        let mut rates = self.rates();
        rates.0.look(now, counts[0]);
        rates.1.look(now, counts[1]);
        match self.leader_epoch() {
            Some(_) => rates.2.look(now, counts),
            None => rates.2 = LeaderRates::default(),
        }
    }

    /// The bytes per second that clients write and read while this replica leads. `None` if it has taken records over from
    /// another leader or process, and has measured for no more than `span_min`.
    pub(crate) fn leader_traffic(&self, traffic: Counted, span_min: Duration) -> Option<[u64; 2]> {
        let (span, per_second) = {
            let rates = self.rates();
            (rates.2.span(), rates.2.per_second(traffic))
        };
        let is_first_leader =
            || self.leader_epoch().is_some_and(|own| self.view().epoch_for(Offset::ZERO) == Some(own));
        let is_new = || is_first_leader() || self.view().size_bytes() == 0;
        (span > span_min || is_new()).then_some(per_second)
    }

    /// The bytes per second that producers wrote and consumers read in the last minutes.
    pub fn bytes_per_second(&self) -> (u64, u64) {
        let rates = self.rates();
        (rates.0.per_second(), rates.1.per_second())
    }

    fn rates(&self) -> MutexGuard<'_, (Rate, Rate, LeaderRates)> {
        self.traffic.rates.lock().expect("no code panics while it holds this lock")
    }

    pub fn has_min_isr(&self) -> bool {
        self.has_min_isr.load(Ordering::Acquire)
    }

    /// Whether the leader knows what is committed; right after an election it does not (L9).
    pub fn knows_latest(&self) -> bool {
        self.knows_latest.load(Ordering::Acquire)
    }

    pub fn high_watermark(&self) -> Offset {
        Offset(self.high_watermark.load(Ordering::Acquire))
    }

    /// Bounds of what consumers see. The start is taken first and may lag; it never lies above the watermark.
    pub fn visible(&self) -> Visible {
        let log_start_offset = self.log_start_offset();
        let high_watermark = self.high_watermark().max(log_start_offset);
        Visible {
            high_watermark,
            last_stable_offset: self.view.last_stable_offset().clamp(log_start_offset, high_watermark),
            log_start_offset,
        }
    }

    /// Whether a request that names `asked` as its epoch may be served by this replica as the leader. A negative epoch is not
    /// checked.
    ///
    /// # Errors
    /// Offline 56, not the leader 6, an older epoch 74, a newer one 75.
    pub fn check_leader(&self, asked: LeaderEpoch) -> Result<LeaderEpoch, ErrorCode> {
        if self.is_offline() {
            return Err(ErrorCode::KafkaStorageError);
        }
        let epoch = self.leader_epoch().ok_or(ErrorCode::NotLeaderOrFollower)?;
        check_epoch(asked, epoch)
    }

    /// Whether a consumer's request that names `asked` as its epoch may be served by this replica. Returns whether it
    /// leads.
    ///
    /// # Errors
    /// As [`Partition::check_leader`].
    pub fn check_reader(&self, asked: LeaderEpoch, may_follow: bool) -> Result<bool, ErrorCode> {
        let follows = self.follower_epoch.load(Ordering::Acquire);
        if may_follow && follows >= 0 && !self.is_offline() {
            return check_epoch(asked, LeaderEpoch(follows)).map(|_| false);
        }
        self.check_leader(asked).map(|_| true)
    }

    /// The largest lag of a follower in records, as the leader last saw it; 0 unless this replica leads.
    pub fn replica_lag(&self) -> i64 {
        self.replica_lag.load(Ordering::Relaxed)
    }

    // Only the log's writer calls the following methods.

    pub(super) fn publish_dir(&self, dir: &Path) {
        self.dir.store(Arc::new(dir.to_owned()));
    }

    pub(super) fn publish_replica_lag(&self, records: i64) {
        self.replica_lag.store(records, Ordering::Relaxed);
    }

    pub(crate) fn set_config(&self, config: TopicConfig) {
        self.config.store(Arc::new(config));
    }

    pub(super) fn publish_high_watermark(&self, high_watermark: Offset) {
        self.high_watermark.store(high_watermark.0, Ordering::Release);
    }

    pub(super) fn publish_follower(&self, epoch: Option<LeaderEpoch>) {
        self.follower_epoch.store(epoch.unwrap_or(LeaderEpoch::NONE).0, Ordering::Release);
    }

    pub(super) fn publish_leader(&self, epoch: Option<LeaderEpoch>, has_min_isr: bool, knows_latest: bool) {
        self.has_min_isr.store(has_min_isr, Ordering::Release);
        self.knows_latest.store(knows_latest, Ordering::Release);
        if let (None, Some(epoch)) = (self.leader_epoch(), epoch) {
            self.publish_leads_since(epoch);
        }
        self.leader_epoch.store(epoch.unwrap_or(LeaderEpoch::NONE).0, Ordering::Release);
    }

    pub(super) fn publish_leads_since(&self, epoch: LeaderEpoch) {
        self.leads_since.store(epoch.0, Ordering::Release);
    }

    pub(super) fn publish_arriving(&self, is_arriving: bool) {
        self.is_arriving.store(is_arriving, Ordering::Release);
    }

    pub(super) fn publish_synced_counted(&self, has_synced_counted: bool) {
        self.has_synced_counted.store(has_synced_counted, Ordering::Release);
    }

    pub(super) fn publish_offline(&self) {
        self.offline.store(true, Ordering::Release);
    }
}

impl LocalTopic {
    pub fn partition(&self, index: PartitionIndex) -> Option<&Arc<Partition>> {
        let slot = usize::try_from(index.0).ok()?;
        self.chunks.get(slot / CHUNK_SLOTS)?.as_ref()?.get(slot % CHUNK_SLOTS)?.as_ref()
    }

    pub fn partitions(&self) -> impl Iterator<Item = &Arc<Partition>> {
        self.chunks.iter().flatten().flat_map(|chunk| chunk.iter().flatten())
    }

    fn set_slot(&mut self, slot: usize, partition: Option<Arc<Partition>>) {
        self.chunks.resize(self.chunks.len().max(slot / CHUNK_SLOTS + 1), None);
        let chunk = &mut self.chunks[slot / CHUNK_SLOTS];
        let slots = Arc::make_mut(chunk.get_or_insert_default());
        slots.resize(slots.len().max(slot % CHUNK_SLOTS + 1), None);
        slots[slot % CHUNK_SLOTS] = partition;
        if slots.iter().all(Option::is_none) {
            *chunk = None;
        }
    }
}

impl Partitions {
    pub fn topic(&self, name: &str) -> Option<Arc<LocalTopic>> {
        self.topics.load().get(name).map(Arc::clone)
    }

    pub fn topic_by_id(&self, id: TopicId) -> Option<Arc<LocalTopic>> {
        self.by_id.load().get(&id).map(Arc::clone)
    }

    pub fn partition(&self, topic: &str, index: PartitionIndex) -> Option<Arc<Partition>> {
        self.topics.load().get(topic)?.partition(index).map(Arc::clone)
    }

    /// All of them, in no order.
    pub fn all(&self) -> Vec<Arc<Partition>> {
        self.topics.load().values().flat_map(|topic| topic.partitions()).map(Arc::clone).collect()
    }

    /// Whether every log whose topic became `flushed` has synced the records that it counted before. Offline logs are
    /// ignored.
    pub fn have_synced_counted(&self) -> bool {
        let has_synced =
            |partition: &Arc<Partition>| partition.has_synced_counted.load(Ordering::Acquire) || partition.is_offline();
        self.topics.load().values().all(|topic| topic.partitions().all(has_synced))
    }

    /// Replicas that should be here and whose logs cannot be opened, in order.
    pub fn unopened(&self) -> Vec<(TopicId, PartitionIndex)> {
        self.unopened_set().iter().copied().collect()
    }

    pub(crate) fn note_unopened(&self, id: TopicId, index: PartitionIndex) {
        self.unopened_set().insert((id, index));
    }

    pub(crate) fn forget_unopened(&self, id: TopicId, index: PartitionIndex) {
        self.unopened_set().remove(&(id, index));
    }

    /// A damaged replica is reported only while the cluster counts on it, so that an operator can elect it.
    pub(crate) fn note_damaged(&self, tp: TopicPartition, replica: DamagedReplica) {
        self.forget_unopened(replica.topic_id, tp.partition);
        self.integrity.damaged(tp, replica);
    }

    fn unopened_set(&self) -> MutexGuard<'_, BTreeSet<(TopicId, PartitionIndex)>> {
        self.unopened.lock().expect("no code panics while it holds this lock")
    }

    /// Adds local partitions. Only one task changes the set.
    pub(crate) fn add(&self, added: Vec<Arc<Partition>>) {
        for partition in &added {
            self.forget_unopened(partition.topic_id, partition.index);
            partition.integrity.get_or_init(|| Arc::clone(&self.integrity));
            partition.connectivity.get_or_init(|| Arc::clone(&self.connectivity));
        }
        self.set_slots(&added, true);
    }

    /// Forgets partitions whose replicas are not here any more.
    pub(crate) fn remove(&self, removed: &[Arc<Partition>]) {
        self.set_slots(removed, false);
    }

    /// Forgets the replicas of a deleted topic that have no open log; returns the others.
    pub(crate) fn of_deleted_topic(&self, id: TopicId) -> Vec<Arc<Partition>> {
        let mut unopened = self.unopened_set();
        while let Some(key) = unopened.range((id, PartitionIndex(0))..).next().copied().filter(|key| key.0 == id) {
            unopened.remove(&key);
        }
        self.topic_by_id(id).map(|topic| topic.partitions().cloned().collect()).unwrap_or_default()
    }

    fn set_slots(&self, partitions: &[Arc<Partition>], is_present: bool) {
        let mut changed: BTreeMap<(&TopicName, TopicId), LocalTopic> = BTreeMap::new();
        for partition in partitions {
            let (id, Ok(slot)) = (partition.topic_id, usize::try_from(partition.index.0)) else { continue };
            let known = || self.topic_by_id(id).map_or(LocalTopic { id, chunks: Vec::new() }, Arc::unwrap_or_clone);
            let topic = changed.entry((&partition.topic, id)).or_insert_with(known);
            topic.set_slot(slot, is_present.then(|| Arc::clone(partition)));
        }
        let (mut topics, mut by_id) = ((**self.topics.load()).clone(), (**self.by_id.load()).clone());
        for ((name, id), topic) in changed {
            if topic.partitions().next().is_some() {
                let topic = Arc::new(topic);
                // A name belongs to one topic at a time.
                if let Some(replaced) = topics.get(name) {
                    by_id.remove_mut(&replaced.id);
                }
                by_id.insert_mut(id, Arc::clone(&topic));
                topics.insert_mut(name.clone(), topic);
            } else if by_id.remove_mut(&id) {
                topics.remove_mut(name);
            }
        }
        self.by_id.store(Arc::new(by_id));
        self.topics.store(Arc::new(topics));
    }
}

fn check_epoch(asked: LeaderEpoch, known: LeaderEpoch) -> Result<LeaderEpoch, ErrorCode> {
    if asked < LeaderEpoch(0) || asked == known {
        Ok(known)
    } else if asked < known {
        Err(ErrorCode::FencedLeaderEpoch)
    } else {
        Err(ErrorCode::UnknownLeaderEpoch)
    }
}

const CHUNK_SLOTS: usize = 128;

static NUMBERS: AtomicU64 = AtomicU64::new(0);
