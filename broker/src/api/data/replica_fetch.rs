//! Fetch (key 1, versions 15-18) from followers: reads record batches up to the log end offset.
//!
//! - The sender must be in the image with the broker epoch that it names (KIP-903). That proves no identity: only node
//!   certificates and ACLs do, and a listener without them must not be open to strangers.
//! - The writer of each partition in the request checks and records the follower's position (REPLICATION L3). The
//!   session's other partitions are examined only after they change. Every response considers all changed partitions,
//!   and its byte limit holds back only records.
//! - Partitions that producers wait for come first. Those that catch up come first in every fourth response, and pause
//!   while producers are delayed. A few small writes may exceed the byte limit, so that they do not queue behind large ones.
//! - The response lists a partition only if it has records, an error, a diverging epoch, or new *marks*: a higher high
//!   watermark or log start offset. A response with only marks waits a moment for records.
//! - For a compacted log, `snapshot_id` carries the removal mark (REPLICATION C3). Kafka uses that field only for its
//!   metadata log.
//! - A throttle time of 1 asks the follower to slow its moves down, because producers are waiting longer than usual.
//! - The wait ends early when the follower's next request arrives, because that request has progress to report.

mod session_partition;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::{BrokerEpoch, ErrorCode, LeaderEpoch, NodeId, Offset, PartitionIndex, TopicId};
use thalweg_wire::fetch_response::{FetchAnswer, FetchAnswerPartition, FetchAnswerTopic, RecordSlice};
use thalweg_wire::messages::FetchRequest;
use thalweg_wire::messages::fetch::{FetchPartition, NodeEndpoint};
use thalweg_world::disk;
use thalweg_world::send::FileSlice;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::fetch;
use crate::api::request::{CloseReason, Reply, RequestContext};
use crate::api::services::Services;
use crate::config::keys;
use crate::machine::replication::catch_up_pace::{Backlog, BacklogReader};
use crate::machine::replication::follower::{EpochEnd, FetchPosition};
use crate::machine::replication::follower_session::{Asked, FollowerRequest, FollowerSession, Looked, Slot};
use crate::machine::replication::leader::{FetchVerdict, FollowerId};
use crate::partition::fetch::delayed::DelayedFetch;
use crate::partition::partitions::{LocalTopic, Partition};
use crate::partition::replication::follower_watch::FollowerWatch;

/// The fetch session of the follower on one connection.
#[derive(Debug, Default)]
pub(crate) struct FollowerConnection {
    session: FollowerSession,
    partitions: BTreeMap<Slot, SessionPartition>,
    parked: DelayedFetch,
    /// Responses with records since the partitions that catch up last came first.
    passed_count: u32,
    /// Partitions that catch up get no records until then.
    paused_until: Option<Instant>,
}

/// A partition of the session: its local replica, or the error for a missing one.
#[derive(Debug)]
struct SessionPartition {
    partition: Result<Arc<Partition>, ErrorCode>,
    watch: Option<FollowerWatch>,
}

/// What the response says about one partition.
#[derive(Debug)]
enum Content {
    /// With the offset after them.
    Records(Vec<RecordSlice<FileSlice>>, Offset),
    Error(ErrorCode),
    Diverging(EpochEnd),
    Marks,
}

/// The result of examining one partition.
#[derive(Debug)]
enum Look {
    Quiet,
    /// The partition has records, but this response has no room for them.
    NoRoom,
    News(Content),
    /// Reading the records needs a thread that may wait for the disk.
    Cold,
}

/// The result of examining all changed partitions.
#[derive(Debug, Default)]
struct Found {
    contents: Vec<(Slot, Content)>,
    /// Whether the response has more than marks, and so must not wait.
    is_urgent: bool,
    /// The examination has stopped at a [`Look::Cold`], and must be repeated.
    is_cold: bool,
    /// The backlogs of the partitions that catch up and get records.
    backlogs: Vec<Backlog>,
}

/// The bytes of records that one partition may add to a response.
#[derive(Clone, Copy, Debug)]
enum Room {
    /// The first batch fits whatever its size (KIP-74).
    First(usize),
    Left(usize),
    /// Usable only if the records reach the log end offset.
    Spare(usize),
}

/// The follower that a request claims to be from; `None` for a consumer.
pub(crate) fn follower(request: &FetchRequest) -> Option<FollowerId> {
    let state = &request.replica_state;
    (state.replica_id >= 0)
        .then_some(FollowerId { id: NodeId(state.replica_id), broker_epoch: BrokerEpoch(state.replica_epoch) })
}

/// # Errors
/// The response cannot be encoded.
pub(crate) async fn handle(
    services: &Services,
    cx: &RequestContext,
    connection: &mut FollowerConnection,
    follower: FollowerId,
    request: FetchRequest,
    arrived: &Notify,
) -> Result<Reply, CloseReason> {
    let started = Instant::now();
    let refuse = |error| fetch::encode(cx, fetch::refused(error));
    let is_known =
        services.image().brokers.get(&follower.id).is_some_and(|broker| broker.epoch == follower.broker_epoch);
    if !is_known || follower.id == services.node_id() {
        return refuse(ErrorCode::StaleBrokerEpoch);
    }

    // A probe (REPLICATION B9) does not show that its sender copies anything.
    let is_probe = request.session_epoch == 0 && request.topics.is_empty();
    let padding = (is_probe && !request.rack_id.is_empty()).then(|| request.rack_id.clone());
    let _open = (!is_probe).then(|| services.partitions.connectivity.open_fetch(services, follower.id));
    let deadline = started + Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0)).min(WAIT_MAX);
    let bytes_max = services.config.properties.read(keys::FETCH_MAX_BYTES);
    let bytes_max = usize::try_from(request.max_bytes).unwrap_or(0).min(bytes_max);

    let begun = match connection.session.begin(follower_request(follower, request)) {
        Ok(begun) => begun,
        Err(error) => return refuse(error),
    };
    for slot in &begun.gone {
        connection.partitions.remove(slot);
    }
    let verdicts = match begun.named.is_empty() {
        true => BTreeMap::new(),
        false => connection.note(services, follower, &begun.named).await,
    };

    let mut until = connection.pause_end().map_or(deadline, |end| end.min(deadline));
    let found = loop {
        // A fetch with a backlog never waits, so signals are also collected here.
        connection.parked.take_signalled().into_iter().for_each(|slot| connection.session.mark_changed(Slot(slot)));
        let mut found = disk::without_waiting(|| connection.look(&verdicts, bytes_max));
        if found.is_cold {
            let (mut lent, verdicts) = (std::mem::take(connection), verdicts.clone());
            let looked = services.follower_warmer.run(move || (lent.look(&verdicts, bytes_max), lent)).await;
            let Some(looked) = looked else { return refuse(ErrorCode::NotLeaderOrFollower) };
            (found, *connection) = looked;
        }

        if found.is_urgent || Instant::now() >= until {
            break found;
        }
        if !found.contents.is_empty() {
            until = until.min(Instant::now() + MARKS_LINGER);
        }
        tokio::select! {
            biased;
            signalled = connection.parked.signalled() => {
                signalled.into_iter().for_each(|slot| connection.session.mark_changed(Slot(slot)));
            }
            () = arrived.notified() => until = Instant::now(),
            () = tokio::time::sleep_until(until) => {}
        }
    };

    connection.pace(services, follower.id, &found);
    let mut answer = connection.answer(found);
    // A path may lose large packets in one direction only. The sender of a probe ignores the endpoints.
    answer.node_endpoints.extend(padding.map(|rack| NodeEndpoint { rack: Some(rack), ..Default::default() }));
    answer.throttle_time_ms = i32::from(services.produce_latency.is_strained());

    let slices = answer.topics.iter().flat_map(|topic| &topic.partitions).flat_map(|partition| &partition.records);
    services.metrics.replica_bytes_sent.inc_by(slices.clone().map(|slice| u64::from(slice.bytes)).sum());
    services.follower_warmer.warm(slices.map(|slice| &slice.source)).await;
    fetch::encode(cx, answer)
}

impl FollowerConnection {
    pub(crate) fn follower(&self) -> Option<FollowerId> {
        self.session.follower()
    }

    /// Has the named partitions' writers check and record the positions. Returns the verdicts other than `Accepted`.
    async fn note(
        &mut self,
        services: &Services,
        follower: FollowerId,
        named: &[Slot],
    ) -> BTreeMap<Slot, Result<FetchVerdict, ErrorCode>> {
        let mut verdicts = BTreeMap::new();
        let (mut slots, mut asked) = (Vec::with_capacity(named.len()), Vec::with_capacity(named.len()));
        let mut topic: Option<Arc<LocalTopic>> = None;
        for slot in named {
            let Some(position) = self.session.asked(*slot).copied() else { continue };
            // A request lists the partitions of a topic together.
            if topic.as_ref().is_none_or(|topic| topic.id != position.topic_id) {
                topic = services.partitions.topic_by_id(position.topic_id);
            }
            match self.find(services, topic.as_deref(), *slot, &position) {
                Ok(partition) => {
                    slots.push(*slot);
                    asked.push((partition, position.position));
                }
                Err(error) => drop(verdicts.insert(*slot, Err(error))),
            }
        }

        let now = services.clock.mono();
        let answers = services.workers().ask_many(asked, true, move |writer, position: FetchPosition| {
            writer.follower_fetched(now, follower, &position)
        });
        for (slot, answer) in slots.into_iter().zip(answers.await) {
            let verdict = answer.unwrap_or(Err(ErrorCode::NotLeaderOrFollower));
            if verdict != Ok(FetchVerdict::Accepted) {
                verdicts.insert(slot, verdict);
            }
        }
        verdicts
    }

    /// Returns a slot's partition. The first lookup also subscribes the session to its changes.
    fn find(
        &mut self,
        services: &Services,
        local: Option<&LocalTopic>,
        slot: Slot,
        asked: &Asked,
    ) -> Result<Arc<Partition>, ErrorCode> {
        let now = local.and_then(|topic| topic.partition(asked.partition).map(Arc::clone));
        let known = self.partitions.get(&slot).and_then(|entry| entry.partition.as_ref().ok());
        if let (Some(known), Some(now)) = (known, &now)
            && Arc::ptr_eq(known, now)
        {
            return Ok(Arc::clone(now));
        }

        let partition = now.ok_or_else(|| match services.image().topic_by_id(asked.topic_id) {
            None => ErrorCode::UnknownTopicId,
            Some(topic) => services.absent(topic.name.as_str(), asked.partition),
        });
        let watch = partition.as_ref().ok().map(|partition| partition.followers.add(slot, self.parked.wait()));
        self.partitions.insert(slot, SessionPartition { partition: partition.clone(), watch });
        partition
    }

    fn look(&mut self, verdicts: &BTreeMap<Slot, Result<FetchVerdict, ErrorCode>>, bytes_max: usize) -> Found {
        let mut found = Found::default();
        let mut left = bytes_max;
        let mut any = false;
        let mut spare = (bytes_max / 8).min(SPARE_BYTES_MAX);
        let is_paused = self.pause_end().is_some();

        for (slot, backlog) in self.in_order() {
            let (Some(asked), Some(entry)) = (self.session.asked(slot), self.partitions.get(&slot)) else { continue };
            let mut look = match verdicts.get(&slot) {
                // A verdict holds for this request only, so it is sent even in a full response. Otherwise: 1. records of
                // other partitions fill the response; 2. the next request omits this diverged partition; 3. the follower
                // gets records, and appends them behind its diverged ones.
                Some(Err(error)) => Look::News(Content::Error(*error)),
                Some(Ok(FetchVerdict::Diverging(end))) => Look::News(Content::Diverging(*end)),
                Some(Ok(FetchVerdict::Accepted)) | None if is_paused && backlog.is_some() => {
                    entry.look(asked, Room::Left(0))
                }
                Some(Ok(FetchVerdict::Accepted)) | None => {
                    entry.look(asked, if any { Room::Left(left) } else { Room::First(left) })
                }
            };
            let mut room = &mut left;
            if matches!(look, Look::NoRoom) && backlog.is_none() && spare > *room {
                look = entry.look(asked, Room::Spare(spare));
                room = &mut spare;
            }

            let content = match look {
                Look::News(content) => content,
                Look::NoRoom => continue,
                Look::Cold => return Found { is_cold: true, ..Found::default() },
                Look::Quiet => {
                    self.session.looked(slot, Looked::Quiet);
                    continue;
                }
            };
            if let Content::Records(slices, _) = &content {
                let bytes: u64 = slices.iter().map(|slice| slice.source.length).sum();
                *room = room.saturating_sub(usize::try_from(bytes).unwrap_or(usize::MAX));
                any = true;
                found.backlogs.extend(backlog);
            }
            found.is_urgent |= !matches!(content, Content::Marks);
            found.contents.push((slot, content));
        }
        found
    }

    /// The changed partitions in the order of service, each with its backlog if it catches up.
    fn in_order(&self) -> Vec<(Slot, Option<Backlog>)> {
        let backlog = |slot: Slot| self.partitions.get(&slot)?.backlog(self.session.asked(slot)?);
        let mut slots = Vec::from_iter(self.session.to_look_at().into_iter().map(|slot| (slot, backlog(slot))));
        slots.sort_by_key(|(_, backlog)| backlog.is_some() != self.are_backlogs_first());
        slots
    }

    fn are_backlogs_first(&self) -> bool {
        self.passed_count == PASSED_MAX
    }

    fn pause_end(&self) -> Option<Instant> {
        self.paused_until.filter(|end| *end > Instant::now())
    }

    /// Decides from this response when the partitions that catch up are served again.
    fn pace(&mut self, services: &Services, follower: NodeId, found: &Found) {
        if self.are_backlogs_first() && !found.backlogs.is_empty() {
            self.passed_count = 0;
        } else if found.is_urgent {
            self.passed_count = PASSED_MAX.min(self.passed_count + 1);
        }

        if !found.backlogs.is_empty() {
            let (reader, piece) = (BacklogReader::Follower(follower), found.backlogs.iter().copied());
            let pause = services.produce_latency.pause(services.clock.mono(), reader, piece);
            self.paused_until = pause.map(|pause| Instant::now() + pause);
        }
    }

    fn answer(&mut self, found: Found) -> FetchAnswer<FileSlice> {
        let mut topics: BTreeMap<[u8; 16], Vec<FetchAnswerPartition<FileSlice>>> = BTreeMap::new();
        for (slot, content) in found.contents {
            let (Some(asked), Some(entry)) = (self.session.asked(slot).copied(), self.partitions.get(&slot)) else {
                continue;
            };
            let (answered, outcome) = entry.answer(&asked, content);
            if answered.data.error_code == 0 {
                self.session.looked(slot, outcome);
            } else {
                self.session.failed(slot);
                self.partitions.remove(&slot);
            }
            topics.entry(asked.topic_id.0).or_default().push(answered);
        }

        let topic = |(id, partitions)| FetchAnswerTopic { topic: String::new(), topic_id: TopicId(id), partitions };
        FetchAnswer {
            throttle_time_ms: 0,
            error_code: 0,
            session_id: SESSION_ID,
            topics: topics.into_iter().map(topic).collect(),
            node_endpoints: Vec::new(),
        }
    }
}

fn follower_request(follower: FollowerId, request: FetchRequest) -> FollowerRequest {
    let asked = request.topics.iter().flat_map(|topic| {
        let asked = |asked: &FetchPartition| {
            let partition = PartitionIndex(asked.partition);
            (topic.topic_id, partition, position(asked), asked.partition_max_bytes)
        };
        topic.partitions.iter().map(asked)
    });
    let forgotten = request
        .forgotten_topics_data
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|partition| (topic.topic_id, PartitionIndex(*partition))));
    let (asked, forgotten) = (asked.collect(), forgotten.collect());
    FollowerRequest { follower, session_epoch: request.session_epoch, asked, forgotten }
}

fn position(asked: &FetchPartition) -> FetchPosition {
    let fetch_offset = Offset(asked.fetch_offset);
    FetchPosition {
        leader_epoch: LeaderEpoch(asked.current_leader_epoch),
        fetch_offset,
        last_fetched_epoch: LeaderEpoch(asked.last_fetched_epoch),
        counted: if asked.counted_offset < 0 { fetch_offset } else { Offset(asked.counted_offset) },
        log_start_offset: Offset(asked.log_start_offset),
        high_watermark: Offset(asked.high_watermark),
    }
}

/// A connection has exactly one session, so the id is constant.
const SESSION_ID: i32 = 1;
/// How long a response with only marks waits for records.
const MARKS_LINGER: Duration = Duration::from_millis(5);
const PASSED_MAX: u32 = 3;
const SPARE_BYTES_MAX: usize = 64 << 10;
const WAIT_MAX: Duration = Duration::from_secs(60);
