//! Reads a consumer's fetch from this broker's logs and from the bucket's cache. The records are returned as file slices.

mod read_plan;

use std::sync::{Arc, Mutex, MutexGuard};

use smallvec::SmallVec;
use thalweg_model::late::LateRange;
use thalweg_model::{ErrorCode, LeaderEpoch, NodeId, Offset};
use thalweg_storage::{AbortedTxn, LogSlice, ReadError, ReadView};
use thalweg_world::disk;
use thalweg_world::send::FileSlice;

use self::read_plan::ReadPlan;
use super::delayed::DelayedFetch;
use crate::machine::api::fetch_session::{TopicKey, Wanted};
use crate::machine::api::offsets_topic;
use crate::machine::replication::follower::EpochEnd;
use crate::machine::replication::read_replica::{ConsumerFetch, Dismissal};
use crate::machine::tier::chunk_admission::ClientId;
use crate::partition::manager::ReplicaManager;
use crate::partition::partitions::{LocalTopic, Partition, Visible};
use crate::partition::tier::read::{Chunk, Miss, Place, TierReader, is_evicted};

/// Reads the partitions of one fetch, which it looks up once.
pub(crate) struct Reader<'a> {
    manager: &'a ReplicaManager,
    bounds: ReadBounds,
    wanted: &'a [Wanted],
    found: Vec<Result<Arc<Partition>, ErrorCode>>,
    client: ClientId,
    tier_reads: Mutex<TierReads>,
}

/// How the last [`Reader::read_all`] used the bucket.
#[derive(Default)]
struct TierReads {
    is_pending: bool,
    /// The chunks that were read, each with the next offset after the read.
    chunks: Vec<(Arc<Partition>, Arc<Chunk>, Offset)>,
}

/// The limits and options that apply to all partitions of a fetch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReadBounds {
    pub bytes_max: usize,
    /// Up to the last stable offset, with the aborted transactions (read_committed).
    pub committed_only: bool,
    /// Whether a follower may answer.
    pub may_follow: bool,
    /// The consumer's `client.rack`.
    pub client_rack: Option<String>,
    /// The reader is a link, which keeps the age of the records.
    pub wants_late: bool,
}

/// The result of reading one partition.
#[derive(Clone, Debug)]
pub(crate) struct PartitionRead {
    pub error: ErrorCode,
    pub visible: Visible,
    pub slices: Vec<FileSlice>,
    /// `None` unless only committed records are read.
    pub aborted: Option<Vec<AbortedTxn>>,
    /// The end of the client's last epoch in this log, if the client is beyond it (KIP-320). Excludes records.
    pub diverging: Option<EpochEnd>,
    /// The replica that the client should fetch from instead (KIP-392). Excludes records.
    pub preferred: Option<NodeId>,
    /// The read went to a thread that may wait for the disk.
    pub is_from_disk: bool,
    /// Only with [`ReadBounds::wants_late`]. A pointer, which keeps the other reads small.
    pub late: Option<Arc<Vec<LateRange>>>,
}

impl PartitionRead {
    pub(crate) fn bytes(&self) -> u64 {
        self.slices.iter().map(|slice| slice.length).sum()
    }

    /// Whether the response carries a diverging epoch or a preferred replica.
    pub(crate) fn has_redirect(&self) -> bool {
        self.diverging.is_some() || self.preferred.is_some()
    }

    fn empty(visible: Visible, committed_only: bool) -> PartitionRead {
        PartitionRead { aborted: committed_only.then(Vec::new), ..PartitionRead::failed(ErrorCode::None, visible) }
    }

    fn failed(error: ErrorCode, visible: Visible) -> PartitionRead {
        PartitionRead {
            error,
            visible,
            slices: Vec::new(),
            aborted: None,
            diverging: None,
            preferred: None,
            is_from_disk: false,
            late: None,
        }
    }
}

impl<'a> Reader<'a> {
    pub(crate) fn new(manager: &'a ReplicaManager, bounds: ReadBounds, wanted: &'a [Wanted]) -> Reader<'a> {
        let mut topic: Option<(&TopicKey, Option<Arc<LocalTopic>>)> = None;
        let mut found = Vec::with_capacity(wanted.len());
        for wanted in wanted {
            let key = &wanted.key.topic;
            // A request usually lists the partitions of a topic together.
            if topic.as_ref().is_none_or(|(last, _)| *last != key) {
                topic = Some((key, local_topic(manager, key)));
            }
            let local = topic.as_ref().and_then(|(_, local)| local.as_ref());
            found.push(find(manager, wanted, local));
        }
        Reader { manager, bounds, wanted, found, client: ClientId::default(), tier_reads: Mutex::default() }
    }

    pub(crate) fn for_client(self, client: ClientId) -> Reader<'a> {
        Reader { client, ..self }
    }

    /// Whether a partition returned no records because they are still being downloaded from the bucket.
    pub(crate) fn waits_for_bucket(&self) -> bool {
        self.tier_reads().is_pending
    }

    /// Fails the partitions of each topic for which `refusal` returns an error. Returns the number of those partitions.
    pub(crate) fn refuse(&mut self, refusal: impl Fn(&TopicKey) -> Option<ErrorCode>) -> usize {
        let (mut start, mut refused_count) = (0, 0);
        for run in self.wanted.chunk_by(|a, b| a.key.topic == b.key.topic) {
            if let Some(code) = refusal(&run[0].key.topic) {
                self.found[start..start + run.len()].fill(Err(code));
                refused_count += run.len();
            }
            start += run.len();
        }
        refused_count
    }

    /// Fails the selected partitions, unless they have an error already.
    pub(crate) fn refuse_partitions(&mut self, code: ErrorCode, is_selected: impl Fn(&Wanted) -> bool) {
        for (wanted, found) in self.wanted.iter().zip(&mut self.found) {
            if found.is_ok() && is_selected(wanted) {
                *found = Err(code);
            }
        }
    }

    /// Reads the partitions in order, so earlier ones use the byte limit first. Reads that miss the page cache run on
    /// other threads.
    pub(crate) async fn read_all(&self) -> Vec<PartitionRead> {
        let mut left = self.bounds.bytes_max;
        let mut any = false;
        let mut unyielded_bytes = 0;
        let mut reads = Vec::with_capacity(self.wanted.len());
        *self.tier_reads() = TierReads::default();

        for index in 0..self.wanted.len() {
            let read = loop {
                let plan = match self.plan(index, left, !any) {
                    Ok(plan) => plan,
                    Err(read) => break read,
                };

                let (records, is_from_disk) = match disk::without_waiting(|| plan.records()) {
                    Err(error) if error.would_wait() => {
                        let found = plan.clone();
                        let records = self.manager.warmer.run(move || found.records()).await;
                        let Some(records) = records else { break plan.failed(ErrorCode::NotLeaderOrFollower) };
                        (records, true)
                    }
                    records => (records, false),
                };
                if let Some(read) = self.answer(plan, records) {
                    break PartitionRead { is_from_disk, ..read };
                }
            };

            let bytes = usize::try_from(read.bytes()).unwrap_or(usize::MAX);
            any |= bytes > 0;
            left = left.saturating_sub(bytes);
            reads.push(read);

            unyielded_bytes += bytes;
            if unyielded_bytes >= YIELD_BYTES && left > 0 && index + 1 < self.wanted.len() {
                unyielded_bytes = 0;
                tokio::task::yield_now().await;
            }
        }
        reads
    }

    /// `None` if the records were evicted during the read, which must be repeated.
    fn answer(&self, plan: ReadPlan, records: Result<Records, ReadError>) -> Option<PartitionRead> {
        match (&plan.chunk, &records) {
            (Some(_), Err(ReadError::OutOfRange { .. })) => return None,
            (Some(chunk), Err(error)) => {
                return Some(plan.failed(self.tier_reader(&plan.partition).discard(chunk, error)));
            }
            (Some(chunk), Ok((slices, _))) => {
                let read = |last: &LogSlice| (Arc::clone(&plan.partition), Arc::clone(chunk), last.next_offset);
                self.tier_reads().chunks.extend(slices.last().map(read));
            }
            (None, Err(_)) if is_evicted(&plan.partition, plan.from) => return None,
            (None, _) => {}
        }
        let end = records.as_ref().ok().and_then(|(slices, _)| slices.last()).map(|last| last.next_offset);
        let late = end.filter(|_| self.bounds.wants_late).map(|end| Arc::new(plan.late_ranges(end)));
        Some(PartitionRead { late, ..plan.answer(self.manager, records) })
    }

    fn tier_reader<'p>(&'p self, partition: &'p Arc<Partition>) -> TierReader<'p> {
        TierReader::new(self.manager, partition, self.client)
    }

    fn tier_reads(&self) -> MutexGuard<'_, TierReads> {
        self.tier_reads.lock().expect("no code panics while it holds this lock")
    }

    /// In the order of the fetch; `None` for those that cannot be read.
    pub(crate) fn partitions(&self) -> impl Iterator<Item = Option<&Arc<Partition>>> {
        self.found.iter().map(|found| found.as_ref().ok())
    }

    /// Records the reads of a response: traffic, offsets out of range, and the chunks that were served.
    pub(crate) fn count_out(&self, reads: &[PartitionRead]) {
        for (found, read) in self.found.iter().zip(reads) {
            let bytes = read.bytes();
            if let (Ok(partition), true) = (found, bytes > 0) {
                partition.count_out(bytes);
            } else if read.error == ErrorCode::OffsetOutOfRange {
                self.manager.consumer_out_of_range.notify_one();
            }
        }

        let chunks = std::mem::take(&mut self.tier_reads().chunks);
        for (partition, chunk, next) in chunks {
            self.tier_reader(&partition).served(&chunk, next);
        }
    }

    /// Registers `parked` for a signal, as `index`, when the partition's visible end moves.
    pub(crate) fn park(&self, index: usize, parked: &DelayedFetch) {
        if let Some(Ok(partition)) = self.found.get(index) {
            partition.waiters.park(index, parked.wait());
        }
    }

    /// The bytes that a read of the partition would return now; `None` if it cannot be read.
    ///
    /// If the next batch does not fit, or the records are from the bucket, the whole size limit counts, because waiting
    /// would add nothing to the response.
    pub(crate) fn available(&self, index: usize) -> Option<u64> {
        let plan = match self.plan(index, self.bounds.bytes_max, true) {
            Ok(plan) => plan,
            Err(read) => return (!read.error.is_error()).then_some(0),
        };
        if plan.chunk.is_some() {
            return Some(plan.bytes_max.max(1) as u64);
        }

        let slices = slices(&plan.partition, ReadView::locate, plan.from, plan.bound(), plan.bytes_max, true).ok()?;
        let bytes: usize = slices.iter().map(|slice| slice.len).sum();
        let is_full = slices.last().is_some_and(|last| last.next_offset < plan.bound());
        Some(if is_full { bytes.max(plan.bytes_max) } else { bytes } as u64)
    }

    /// Decides where to read a partition. `Err` is a final result that needs no read: an error, a redirect or no records.
    fn plan(&self, index: usize, bytes_left: usize, at_least_one: bool) -> Result<ReadPlan, PartitionRead> {
        let (Some(found), Some(wanted)) = (self.found.get(index), self.wanted.get(index)) else {
            return Err(PartitionRead::failed(ErrorCode::UnknownServerError, NOTHING_VISIBLE));
        };
        let refused = |error| PartitionRead::failed(error, NOTHING_VISIBLE);

        let may_dismiss = match found {
            Ok(partition) => partition.leader_epoch().is_none() && self.bounds.may_follow,
            Err(error) => *error == ErrorCode::NotLeaderOrFollower,
        };
        if may_dismiss && let Some(dismissal) = self.dismissal(wanted) {
            let visible = found.as_ref().map_or(NOTHING_VISIBLE, |partition| partition.visible());
            return Err(match dismissal {
                Dismissal::Refuse => refused(ErrorCode::NotLeaderOrFollower),
                Dismissal::Redirect(to) => PartitionRead { preferred: Some(to), visible, ..refused(ErrorCode::None) },
            });
        }

        let partition = found.as_ref().map_err(|error| refused(*error))?;
        let has_lease = self.manager.may_lead();
        if !has_lease && !self.manager.is_granted(partition) {
            return Err(refused(ErrorCode::NotLeaderOrFollower));
        }
        let leads = partition.check_reader(wanted.current_leader_epoch, self.bounds.may_follow).map_err(refused)?;

        // The high watermark and the last stable offset are read together (L9).
        let visible = partition.visible();
        let missed = |miss| match miss {
            Miss::Damaged => PartitionRead::failed(ErrorCode::KafkaStorageError, visible),
            Miss::Pending => {
                self.tier_reads().is_pending = true;
                PartitionRead::empty(visible, self.bounds.committed_only)
            }
        };

        // The consumer may come from a successor that this leader has not heard of, and must keep its position (B10).
        if !has_lease && is_ahead(partition, wanted) {
            return Err(PartitionRead::failed(ErrorCode::OffsetNotAvailable, visible));
        }
        if leads {
            // A follower without a lease would send the consumer back.
            if has_lease && let preferred @ Some(_) = self.preferred_replica(partition) {
                return Err(PartitionRead { preferred, ..PartitionRead::failed(ErrorCode::None, visible) });
            }
            if let diverging @ Some(_) = diverging(self.tier_reader(partition), partition, wanted).map_err(missed)? {
                return Err(PartitionRead { diverging, ..PartitionRead::failed(ErrorCode::None, visible) });
            }
        }

        if wanted.fetch_offset == visible.high_watermark {
            return Err(PartitionRead::empty(visible, self.bounds.committed_only));
        }
        let (from, chunk) = match self.tier_reader(partition).place(wanted.fetch_offset).map_err(missed)? {
            Place::Deleted => return Err(PartitionRead::failed(ErrorCode::OffsetOutOfRange, partition.visible())),
            Place::Local(from) => (from, None),
            Place::Cached(chunk, from) => (from, Some(chunk)),
        };

        let committed = chunk.as_ref().filter(|_| self.bounds.committed_only);
        let outcomes =
            committed.map(|chunk| self.tier_reader(partition).outcomes(chunk)).transpose().map_err(missed)?;
        Ok(ReadPlan {
            partition: Arc::clone(partition),
            leads,
            visible,
            from,
            chunk,
            outcomes,
            committed_only: self.bounds.committed_only,
            bytes_max: usize::try_from(wanted.max_bytes).unwrap_or(0).min(bytes_left),
            at_least_one,
        })
    }
}

/// Nearly always one slice.
type Slices = SmallVec<LogSlice, 1>;
type Records = (Slices, Option<Vec<AbortedTxn>>);

impl Reader<'_> {
    fn dismissal(&self, wanted: &Wanted) -> Option<Dismissal> {
        let (image, node, has_lease) = (self.manager.image(), self.manager.node_id(), self.manager.may_lead());
        let topic = match &wanted.key.topic {
            TopicKey::Name(name) => image.topic(name.as_str()),
            TopicKey::Id(id) => image.topic_by_id(*id),
        };
        let (has_rack, leader_epoch) = (self.bounds.client_rack.is_some(), wanted.current_leader_epoch);
        let fetch = ConsumerFetch { node, has_lease, has_rack, leader_epoch };
        fetch.dismissal(topic?.partitions.get(&wanted.key.partition)?)
    }

    /// An in-sync replica in the client's rack, if the leader is in another rack.
    fn preferred_replica(&self, partition: &Partition) -> Option<NodeId> {
        let rack = self.bounds.client_rack.as_deref()?;
        // The leader writes this topic only while consumers fetch from the leader itself.
        if partition.topic.as_str() == offsets_topic::NAME {
            return None;
        }

        let image = self.manager.image();
        let is_in_rack = |id: &NodeId| {
            let broker = image.brokers.get(id).filter(|broker| broker.is_eligible());
            broker.is_some_and(|broker| broker.rack.as_deref() == Some(rack))
        };
        if is_in_rack(&self.manager.node_id()) {
            return None;
        }

        let isr = &image.partition(partition.topic.as_str(), partition.index)?.isr;
        isr.iter().copied().find(is_in_rack)
    }
}

fn is_ahead(partition: &Partition, wanted: &Wanted) -> bool {
    wanted.fetch_offset > partition.view().log_end_offset()
        || Some(wanted.last_fetched_epoch) > partition.leader_epoch()
}

/// The end of the client's last epoch in this log, if the client's position is beyond it. `None` also if the log has
/// no epochs.
fn diverging(tier_reader: TierReader<'_>, partition: &Partition, wanted: &Wanted) -> Result<Option<EpochEnd>, Miss> {
    let asked = wanted.last_fetched_epoch;
    if asked < LeaderEpoch(0) {
        return Ok(None);
    }
    // A client at the local start does not wait for the bucket.
    let local = partition.view().epoch_end_offset(asked);
    let end = if local == Some((asked, wanted.fetch_offset)) { local } else { tier_reader.epoch_end(asked)? };
    let diverging = end.filter(|(epoch, end_offset)| *epoch < asked || *end_offset < wanted.fetch_offset);
    Ok(diverging.map(|(epoch, end_offset)| EpochEnd { epoch, end_offset }))
}

/// Whole batches from `from` on, over as many segments as the bounds allow.
///
/// `read` is [`ReadView::read`], or [`ReadView::locate`] if the batches are only measured.
pub(crate) fn slices(
    partition: &Partition,
    read: impl Fn(&ReadView, Offset, Offset, usize, bool) -> Result<LogSlice, ReadError>,
    from: Offset,
    bound: Offset,
    bytes_max: usize,
    at_least_one: bool,
) -> Result<Slices, ReadError> {
    let view = partition.view();
    let first = read(view, from, bound, bytes_max, at_least_one)?;

    let mut slices = Slices::new();
    let mut left = bytes_max.saturating_sub(first.len);
    let (mut next, mut more) = (first.next_offset, first.to_segment_end);
    if first.is_empty() {
        return Ok(slices);
    }
    slices.push(first);

    while more && left > 0 && next < bound && slices.len() < SLICES_MAX {
        // The log may have been truncated since the first read, or be damaged here. The slices so far are still returned.
        let Ok(slice) = read(view, next, bound, left, false) else { break };
        if slice.is_empty() {
            break;
        }
        left = left.saturating_sub(slice.len);
        (next, more) = (slice.next_offset, slice.to_segment_end);
        slices.push(slice);
    }
    Ok(slices)
}

pub(crate) fn file_slice(slice: LogSlice) -> FileSlice {
    FileSlice { file: slice.file, position: slice.position, length: slice.len as u64 }
}

pub(crate) fn local_topic(manager: &ReplicaManager, key: &TopicKey) -> Option<Arc<LocalTopic>> {
    match key {
        TopicKey::Name(name) => manager.partitions.topic(name.as_str()),
        TopicKey::Id(id) => manager.partitions.topic_by_id(*id),
    }
}

fn find(
    manager: &ReplicaManager,
    wanted: &Wanted,
    local: Option<&Arc<LocalTopic>>,
) -> Result<Arc<Partition>, ErrorCode> {
    let by_name = matches!(wanted.key.topic, TopicKey::Name(_));
    if let Some(partition) = local.and_then(|local| local.partition(wanted.key.partition)) {
        // A session that names topics stays with the topic id that it began with.
        let is_recreated = by_name && !wanted.topic_id.is_zero() && wanted.topic_id != partition.topic_id;
        return if is_recreated { Err(ErrorCode::InconsistentTopicId) } else { Ok(Arc::clone(partition)) };
    }

    let image = manager.image();
    let (topic, unknown) = match &wanted.key.topic {
        TopicKey::Name(name) => (image.topic(name.as_str()), ErrorCode::UnknownTopicOrPartition),
        TopicKey::Id(id) => (image.topic_by_id(*id), ErrorCode::UnknownTopicId),
    };
    match topic {
        None => Err(unknown),
        Some(topic) => Err(manager.absent(topic.name.as_str(), wanted.key.partition)),
    }
}

/// The offsets in the response for a partition that cannot be read.
const NOTHING_VISIBLE: Visible =
    Visible { high_watermark: Offset::NONE, last_stable_offset: Offset::NONE, log_start_offset: Offset::NONE };

/// The most files that one partition's records in a response may span.
const SLICES_MAX: usize = 16;
/// A fetch that may have verified so many bytes lets the other connections of its thread run.
const YIELD_BYTES: usize = 2 << 20;
