//! Fetch (key 1, versions 0-18): reads record batches, for consumers.
//!
//! - Consumers see records up to the high watermark, or with read_committed up to the last stable offset. An offset
//!   between there and the log end offset gets no records, and one outside the log gets error 1. A group's member
//!   whose next records were deleted continues at the log start offset instead; see [`overtaken`].
//! - Below `min_bytes` the fetch waits for at most `max_wait_ms`. The first batch is returned even if it exceeds every
//!   limit (KIP-74).
//! - Supports sessions (KIP-227), topic ids from version 13 (KIP-516), and current leaders from version 16 (KIP-951).
//! - Records are sent with sendfile, except small ranges. Another thread first loads those that are not in the page cache.
//! - Batches that may have come from the disk are verified first. A response ends before a damaged one, and the next fetch
//!   gets error 56, or error 2 if no other replica can take over.
//! - Records below the local start come from the bucket. While they are downloaded, their partition is answered empty.
//! - From version 15 on, a request may be a follower's; see [`super::replica_fetch`]. The replica id of earlier versions
//!   is ignored.
//! - Versions 0-3 get their records converted; see [`old_formats`].
//! - A consumer in another rack than the leader is sent to an in-sync replica in its rack (KIP-392). Followers serve
//!   consumers up to their own high watermark. An offset that they lack is error 78, and the consumer asks the leader.
//! - A consumer whose position is beyond the end of its last epoch in this log gets that end in the response (KIP-320).
//! - After another broker has died in silence, readers of its topics may get error 6 once; see [`prompts`].

pub(crate) mod old_formats;
mod overtaken;
mod prompts;
mod watch;

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use thalweg_inspect::clients::Role;
use thalweg_model::invariant::InvariantId;
use thalweg_model::{ErrorCode, LeaderEpoch, NodeId, Offset, PartitionIndex, TopicId, TopicName, check};
use thalweg_wire::Api;
use thalweg_wire::fetch_response::{self, FetchAnswer, FetchAnswerPartition, FetchAnswerTopic, encode_with_records};
use thalweg_wire::header::EncodeFrameError;
use thalweg_wire::messages::FetchRequest;
use thalweg_wire::messages::fetch::{
    AbortedTransaction, EpochEndOffset, FetchPartition, ForgottenTopic, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
};
use thalweg_world::send::{FileSlice, Part};
use tokio::sync::Notify;
use tokio::time::Instant;

use self::prompts::Prompter;
use super::replica_fetch::{self, FollowerConnection};
use crate::api::access::Access;
use crate::api::groups::readers;
use crate::api::request::{CloseReason, Reply, RequestContext};
use crate::api::services::Services;
use crate::api::tally::Tally;
use crate::api::{offsets_topic, quotas};
use crate::config::keys;
use crate::machine::api::delayed_fetch::Delayed;
use crate::machine::api::error_codes;
use crate::machine::api::fetch_session::{Answered, FetchPlan, PartitionKey, SessionRequest, TopicKey, Wanted};
use crate::machine::cluster::failovers::Prompts;
use crate::machine::replication::catch_up_pace::{Backlog, BacklogReader};
use crate::partition::fetch::delayed::DelayedFetch;
use crate::partition::fetch::reader::{PartitionRead, ReadBounds, Reader, local_topic};
use crate::partition::tier::read::client_id;

/// Handles a consumer's fetch, or passes a follower's to [`replica_fetch`].
///
/// # Errors
/// The body is not a Fetch request.
pub(crate) async fn handle(
    services: &Services,
    cx: &RequestContext,
    body: &Bytes,
    connection: &mut Option<Box<FollowerConnection>>,
    prompts: &mut Prompts,
    arrived: &Notify,
) -> Result<Reply, CloseReason> {
    let started = Instant::now();
    let mut request: FetchRequest = cx.decode(body)?;
    if let Some(follower) = replica_fetch::follower(&request) {
        if let Some(code) = Access::replica_denial(services, cx, follower.id) {
            return encode(cx, refused(code));
        }
        let connection = connection.get_or_insert_default();
        // Boxed, so that a consumer's connection does not carry its state.
        return Box::pin(replica_fetch::handle(services, cx, connection, follower, request, arrived)).await;
    }

    let impossible = take_impossible(cx.version(), &mut request);
    let Terms { bounds, min_bytes, deadline } = Terms::of(services, cx, &request, started, impossible.is_empty());

    let committed_only = bounds.committed_only;
    let request = session_request(services, cx.version(), request);
    readers::fetching(services, cx, &request.wanted);
    let mut prompter = Prompter::new(prompts);
    let read = if request.session_epoch > 0 && min_bytes <= 1 {
        // Boxed, so that an idle connection does not carry its state.
        Box::pin(watch::read(services, cx, request, bounds, deadline, &mut prompter)).await
    } else {
        read_all(services, cx, request, bounds, min_bytes, deadline, &mut prompter).await
    };
    let (plan, mut reads) = match read {
        Ok(read) => read,
        Err(error) => return encode(cx, refused(error)),
    };
    if reads.iter().any(|read| read.error == ErrorCode::OffsetOutOfRange) {
        Box::pin(overtaken::resume(services, cx, committed_only, &plan.wanted, &mut reads)).await;
        overtaken::log_resets(services, cx, &plan.wanted, &reads);
    }

    if let Some(pause) = pause_for_producers(services, cx, &plan, &reads) {
        tokio::time::sleep(pause).await;
    }
    services.warmer.warm(reads.iter().flat_map(|read| &read.slices)).await;
    services.metrics.fetched_bytes.inc_by(reads.iter().map(PartitionRead::bytes).sum());

    let (mut answer, records) = answer(services, cx, &plan, reads, &prompter);
    answer.topics.extend(impossible);
    let reply = encode_with(cx, answer, records);
    crate::metrics::observe(&services.metrics.fetch_seconds, started.elapsed());
    reply
}

/// How much a fetch reads, and how long it waits.
struct Terms {
    bounds: ReadBounds,
    min_bytes: i32,
    deadline: Deadline,
}

impl Terms {
    fn of(services: &Services, cx: &RequestContext, request: &FetchRequest, started: Instant, may_wait: bool) -> Terms {
        let mut bounds = bounds(services, cx.version(), request);
        bounds.bytes_max = bounds.bytes_max.min(quotas::fetch_allowance(services, cx));
        // A full response is enough, whatever `min_bytes` asks for.
        let min_bytes = request.min_bytes.min(i32::try_from(bounds.bytes_max.max(1)).unwrap_or(i32::MAX));
        let wait_ms = if may_wait && min_bytes > 0 { u64::try_from(request.max_wait_ms).unwrap_or(0) } else { 0 };
        Terms { bounds, min_bytes, deadline: Deadline { started, wait: Duration::from_millis(wait_ms) } }
    }
}

/// The delay of this response in favour of producers. Only a consumer that reads from the disk or the bucket pauses.
fn pause_for_producers(
    services: &Services,
    cx: &RequestContext,
    plan: &FetchPlan,
    reads: &[PartitionRead],
) -> Option<Duration> {
    let piece = plan.wanted.iter().zip(reads).filter_map(|(wanted, read)| {
        read.slices.first()?;
        let topic = local_topic(services, &wanted.key.topic)?;
        let is_evicted = wanted.fetch_offset < topic.partition(wanted.key.partition)?.view().log_start_offset();
        let record_count = read.visible.high_watermark.since(wanted.fetch_offset);
        (is_evicted || read.is_from_disk)
            .then_some(Backlog { partition: (topic.id, wanted.key.partition), record_count })
    });
    services.produce_latency.pause(services.clock.mono(), BacklogReader::Consumer(client_id(cx.connection.peer)), piece)
}

#[derive(Clone, Copy)]
struct Deadline {
    started: Instant,
    wait: Duration,
}

impl Deadline {
    fn limited_by(self, prompts: &Prompts) -> Deadline {
        Deadline { wait: prompts.limit_wait(self.wait), ..self }
    }

    /// Extends the wait while a download is pending. An empty response to a client that does not wait would look like the
    /// end of the log, or make the client spin.
    fn after(self, reader: &Reader<'_>, reads: &[PartitionRead]) -> Instant {
        let is_extended = reader.waits_for_bucket() && reads.iter().all(|read| read.bytes() == 0);
        self.started + if is_extended { self.wait.max(BUCKET_WAIT_MIN) } else { self.wait }
    }
}

/// Reads every partition of the request and its session, and waits until `deadline` for `min_bytes`.
async fn read_all(
    services: &Services,
    cx: &RequestContext,
    request: SessionRequest,
    bounds: ReadBounds,
    min_bytes: i32,
    deadline: Deadline,
    prompter: &mut Prompter<'_>,
) -> Result<(FetchPlan, Vec<PartitionRead>), ErrorCode> {
    let plan = services.fetch_sessions.begin(services, request)?;
    let mut reader = Reader::new(services, bounds, &plan.wanted).for_client(client_id(cx.connection.peer));
    authorize(services, cx, plan.session_id, &mut reader);
    let _reading = offsets_topic::admit_fetch(services, &mut reader).await;
    services.advance_prompts(prompter.prompts);
    prompter.apply(&plan.wanted, &mut reader);
    let deadline = deadline.limited_by(prompter.prompts);

    let mut reads = reader.read_all().await;
    // The second round is the longer wait for the bucket.
    for is_extended in [false, true] {
        let (min_bytes, until) = match is_extended {
            false => (min_bytes, deadline.started + deadline.wait),
            true if reader.waits_for_bucket() => (1, deadline.after(&reader, &reads)),
            true => break,
        };
        if is_enough(&reads, min_bytes) || Instant::now() >= until {
            continue;
        }
        tokio::select! {
            biased;
            () = wait(&reader, &reads, min_bytes, until) => {}
            () = prompter.until_due(services, &plan.wanted) => {}
        }
        prompter.apply(&plan.wanted, &mut reader);
        // The permission may have been revoked during the wait.
        authorize(services, cx, plan.session_id, &mut reader);
        reads = reader.read_all().await;
    }

    count_out(&cx.caller().tally, &reader, &reads);
    Ok((plan, reads))
}

/// Records the reads of a response. The client also counts as a reader of the partitions that had nothing for it.
fn count_out(tally: &Tally, reader: &Reader<'_>, reads: &[PartitionRead]) {
    reader.count_out(reads);
    for (partition, read) in reader.partitions().zip(reads) {
        if let Some(partition) = partition {
            tally.add(&partition.topic, Role::Reader, read.bytes());
        }
    }
}

/// Checks every topic that is read, including those of the session that this request does not name.
fn authorize(services: &Services, cx: &RequestContext, session_id: i32, reader: &mut Reader<'_>) {
    if let Some(access) = Access::of(services, cx)
        && reader.refuse(|topic| access.fetch_denial(topic)) > REFUSED_IN_SESSION_MAX
    {
        services.fetch_sessions.end(services, session_id);
    }
}

/// Whether to respond without waiting: there are `min_bytes`, or the client must learn of an error or a redirect.
fn is_enough(reads: &[PartitionRead], min_bytes: i32) -> bool {
    let total: u64 = reads.iter().map(PartitionRead::bytes).sum();
    reads.is_empty() || reads.iter().any(|read| read.error.is_error() || read.has_redirect()) || total >= min(min_bytes)
}

/// Waits until `min_bytes` are available, a partition fails, or `deadline` passes.
async fn wait(reader: &Reader<'_>, reads: &[PartitionRead], min_bytes: i32, deadline: Instant) {
    let parked = DelayedFetch::new();
    let mut delayed = Delayed::new(min(min_bytes), reads.iter().map(PartitionRead::bytes).collect());
    let mut look: Vec<usize> = (0..reads.len()).collect();
    let time = tokio::time::sleep_until(deadline);
    tokio::pin!(time);

    loop {
        for index in look {
            // Registers before it checks, so that a change in between is signalled.
            reader.park(index, &parked);
            if delayed.looked(index, reader.available(index)) {
                return;
            }
        }
        tokio::select! {
            biased;
            signalled = parked.signalled() => look = signalled,
            () = &mut time => return,
        }
    }
}

fn min(min_bytes: i32) -> u64 {
    u64::try_from(min_bytes).unwrap_or(0)
}

fn bounds(services: &Services, version: i16, request: &FetchRequest) -> ReadBounds {
    let allowed = services.config.properties.read(keys::FETCH_MAX_BYTES);
    let selects = || services.config.properties.given(keys::REPLICA_SELECTOR_CLASS.name()) != Some("");
    ReadBounds {
        bytes_max: usize::try_from(request.max_bytes).unwrap_or(0).min(allowed),
        committed_only: request.isolation_level == READ_COMMITTED,
        may_follow: version >= FOLLOWER_VERSION_MIN,
        // An empty rack id means no rack.
        client_rack: Some(request.rack_id.clone()).filter(|rack| !rack.is_empty() && selects()),
        wants_late: request.wants_late_records,
    }
}

/// Removes the topics with invalid names from the request, and returns their responses. They never enter a session.
fn take_impossible<T>(version: i16, request: &mut FetchRequest) -> Vec<FetchAnswerTopic<T>> {
    if version >= TOPIC_ID_VERSION_MIN {
        return Vec::new();
    }
    let impossible = request.topics.extract_if(.., |topic| TopicName::new(&topic.topic).is_err());
    let answers = impossible.map(|topic| {
        let unknown = |partition: FetchPartition| FetchAnswerPartition {
            data: PartitionData {
                partition_index: partition.partition,
                error_code: ErrorCode::UnknownTopicOrPartition.code(),
                high_watermark: Offset::NONE.0,
                ..Default::default()
            },
            records: Vec::new(),
        };
        let partitions = topic.partitions.into_iter().map(unknown).collect();
        FetchAnswerTopic { topic: topic.topic, topic_id: TopicId::ZERO, partitions }
    });
    answers.collect()
}

fn session_request(services: &Services, version: i16, request: FetchRequest) -> SessionRequest {
    let by_topic_id = version >= TOPIC_ID_VERSION_MIN;
    let image = services.image();
    let mut wanted = Vec::new();
    for topic in request.topics {
        let Some(key) = topic_key(by_topic_id, &topic.topic, topic.topic_id) else { continue };
        let id = match &key {
            TopicKey::Id(id) => *id,
            TopicKey::Name(name) => image.topic(name.as_str()).map_or(TopicId::ZERO, |topic| topic.id),
        };
        wanted.extend(topic.partitions.iter().map(|partition| wanted_of(key.clone(), id, partition)));
    }

    let forgotten = |topic: ForgottenTopic| {
        let key = topic_key(by_topic_id, &topic.topic, topic.topic_id);
        let partitions = topic.partitions.into_iter().map(PartitionIndex);
        partitions
            .filter_map(move |partition| Some(PartitionKey { topic: key.clone()?, partition }))
            .collect::<Vec<_>>()
    };

    SessionRequest {
        session_id: request.session_id,
        session_epoch: request.session_epoch,
        by_topic_id,
        wanted,
        forgotten: request.forgotten_topics_data.into_iter().flat_map(forgotten).collect(),
    }
}

/// `None` for a name that no topic can have.
fn topic_key(by_topic_id: bool, name: &str, id: TopicId) -> Option<TopicKey> {
    if by_topic_id { Some(TopicKey::Id(id)) } else { TopicName::new(name).ok().map(TopicKey::Name) }
}

fn wanted_of(topic: TopicKey, topic_id: TopicId, partition: &FetchPartition) -> Wanted {
    Wanted {
        key: PartitionKey { topic, partition: PartitionIndex(partition.partition) },
        topic_id,
        current_leader_epoch: LeaderEpoch(partition.current_leader_epoch),
        fetch_offset: Offset(partition.fetch_offset),
        last_fetched_epoch: LeaderEpoch(partition.last_fetched_epoch),
        max_bytes: partition.partition_max_bytes,
    }
}

pub(crate) fn refused(error: ErrorCode) -> FetchAnswer<FileSlice> {
    FetchAnswer {
        throttle_time_ms: 0,
        error_code: error.code(),
        session_id: 0,
        topics: Vec::new(),
        node_endpoints: Vec::new(),
    }
}

/// Builds the response, and returns the records of each partition in it.
fn answer<T>(
    services: &Services,
    cx: &RequestContext,
    plan: &FetchPlan,
    reads: Vec<PartitionRead>,
    prompter: &Prompter<'_>,
) -> (FetchAnswer<T>, Vec<Vec<FileSlice>>) {
    let answered = |read: &PartitionRead| Answered {
        error: read.error,
        high_watermark: read.visible.high_watermark,
        log_start_offset: read.visible.log_start_offset,
        records_bytes: usize::try_from(read.bytes()).unwrap_or(usize::MAX),
        has_redirect: read.has_redirect(),
    };
    let named = services.fetch_sessions.finish(plan, &reads.iter().map(answered).collect::<Vec<_>>());

    let mut leaders = Leaders { services, cx, prompter, endpoints: HashMap::new() };
    let mut topics: Vec<FetchAnswerTopic<T>> = Vec::new();
    let mut last: Option<&TopicKey> = None;
    let mut records = Vec::with_capacity(reads.len());
    for ((wanted, mut read), named) in plan.wanted.iter().zip(reads).zip(named) {
        if !named {
            continue;
        }

        let key = &wanted.key.topic;
        if last != Some(key) {
            let (topic, topic_id) = match key {
                TopicKey::Name(name) => (name.to_string(), TopicId::ZERO),
                TopicKey::Id(id) => (String::new(), *id),
            };
            topics.push(FetchAnswerTopic { topic, topic_id, partitions: Vec::new() });
            last = Some(key);
        }
        if let Some(topic) = topics.last_mut() {
            records.push(std::mem::take(&mut read.slices));
            topic.partitions.push(partition(&mut leaders, wanted, read));
        }
    }

    let node_endpoints = leaders.endpoints.into_values().collect();
    (FetchAnswer { throttle_time_ms: 0, error_code: 0, session_id: plan.session_id, topics, node_endpoints }, records)
}

fn partition<T>(leaders: &mut Leaders<'_>, wanted: &Wanted, read: PartitionRead) -> FetchAnswerPartition<T> {
    check!(InvariantId::Log4, read.visible.last_stable_offset <= read.visible.high_watermark, "{:?}", read.visible);

    let aborted = |aborted: Vec<thalweg_storage::AbortedTxn>| {
        let entries = aborted.into_iter().map(|aborted| AbortedTransaction {
            producer_id: aborted.producer_id.0,
            first_offset: aborted.first_offset.0,
        });
        let mut entries: Vec<AbortedTransaction> = entries.collect();
        entries.sort_by_key(|entry| entry.first_offset);
        entries
    };
    let current_leader = match read.error {
        ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch => leaders.of(wanted),
        _ => LeaderIdAndEpoch::default(),
    };
    FetchAnswerPartition {
        data: PartitionData {
            partition_index: wanted.key.partition.0,
            error_code: error_codes::for_version(Api::Fetch, leaders.cx.version(), read.error).code(),
            high_watermark: read.visible.high_watermark.0,
            last_stable_offset: read.visible.last_stable_offset.0,
            log_start_offset: read.visible.log_start_offset.0,
            aborted_transactions: read.aborted.map(aborted),
            current_leader,
            late_records: read.late.map_or_else(Vec::new, |late| late.iter().copied().map(Into::into).collect()),
            preferred_read_replica: read.preferred.unwrap_or(NodeId::NONE).0,
            diverging_epoch: read.diverging.map_or_else(EpochEndOffset::default, |end| EpochEndOffset {
                epoch: end.epoch.0,
                end_offset: end.end_offset.0,
            }),
            ..Default::default()
        },
        records: Vec::new(),
    }
}

pub(crate) fn encode(cx: &RequestContext, answer: FetchAnswer<FileSlice>) -> Result<Reply, CloseReason> {
    encode_with(cx, answer, Vec::new())
}

/// No segment has a longer slice, and the encoder would refuse one.
pub(super) fn slice_bytes(slice: &FileSlice) -> u32 {
    u32::try_from(slice.length).unwrap_or(u32::MAX)
}

fn encode_with(
    cx: &RequestContext,
    answer: FetchAnswer<FileSlice>,
    records: Vec<Vec<FileSlice>>,
) -> Result<Reply, CloseReason> {
    let parts =
        encode_with_records(answer, cx.version(), cx.header.correlation_id, records.into_iter(), slice_bytes)
            .map_err(|source| CloseReason::Unwritable { api: Api::Fetch, source: EncodeFrameError::Body(source) })?;
    let parts = parts.into_iter().map(|part| match part {
        fetch_response::Part::Bytes(bytes) => Part::Bytes(bytes),
        fetch_response::Part::Records(slice) => Part::File(slice.source),
    });
    Ok(Reply::Parts(parts.collect()))
}

/// Collects the current leaders and their addresses for a client that fetched from the wrong broker (KIP-951).
struct Leaders<'a> {
    services: &'a Services,
    cx: &'a RequestContext,
    prompter: &'a Prompter<'a>,
    endpoints: HashMap<NodeId, NodeEndpoint>,
}

impl Leaders<'_> {
    fn of(&mut self, wanted: &Wanted) -> LeaderIdAndEpoch {
        // A client that gets the leader from this response would not fetch metadata.
        if self.cx.version() < LEADER_VERSION_MIN || self.prompter.has_chosen(wanted) {
            return LeaderIdAndEpoch::default();
        }

        let image = self.services.next_image();
        let topic = match &wanted.key.topic {
            TopicKey::Name(name) => image.topic(name.as_str()),
            TopicKey::Id(id) => image.topic_by_id(*id),
        };
        let found = topic.and_then(|topic| topic.partitions.get(&wanted.key.partition));
        let Some((leader, epoch)) = found.and_then(|found| Some((found.leader?, found.leader_epoch))) else {
            return LeaderIdAndEpoch::default();
        };

        if let Some(broker) = image.brokers.get(&leader)
            && let Some((host, port)) = self.cx.address_of(self.services, leader, broker)
        {
            let endpoint = NodeEndpoint { node_id: leader.0, host, port: i32::from(port), rack: broker.rack.clone() };
            self.endpoints.insert(leader, endpoint);
        }
        LeaderIdAndEpoch { leader_id: leader.0, leader_epoch: epoch.0 }
    }
}

/// Bounds the memory that a client without permissions can keep in a session.
const REFUSED_IN_SESSION_MAX: usize = 100;
/// The default of Kafka's `remote.fetch.max.wait.ms`.
const BUCKET_WAIT_MIN: Duration = Duration::from_millis(500);
const READ_COMMITTED: i8 = 1;
const TOPIC_ID_VERSION_MIN: i16 = 13;
const LEADER_VERSION_MIN: i16 = 16;
/// From this version on, consumers name their rack and may read from followers (KIP-392).
const FOLLOWER_VERSION_MIN: i16 = 11;
