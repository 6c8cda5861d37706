//! Fetches all partitions that this broker follows from one leader, over one connection and one fetch session.
//!
//! The leader holds one position for each partition. A second request may be in flight, with the positions that changed
//! since the first. Its arrival ends the leader's wait, so a finished sync or a new partition is reported at once.

mod entries;
mod moves;
mod sizing;
mod validation;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_model::{Backoff, BrokerEpoch, ErrorCode, LeaderEpoch, NodeId, Offset, PartitionIndex};
use thalweg_wire::messages::fetch::{FetchPartition, FetchTopic, ForgottenTopic, PartitionData, ReplicaState};
use thalweg_wire::messages::{FetchRequest, FetchResponse};
use thalweg_wire::{Api, DecodeError, Message, header};
use thalweg_world::lasting::{LEADER_CHANGE, Lasting};
use thiserror::Error;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{debug, info, warn};

use self::entries::Entries;
use crate::cluster::routes::{self, ConnectError};
use crate::cluster::unreachable;
use crate::config::{Properties, keys};
use crate::machine::image::Image;
use crate::machine::partition::tombstones::RemovalMark;
use crate::machine::replication::follower::{EpochEnd, FetchAnswer, FetchId, FetchPosition};
use crate::machine::replication::move_pace::{AnswerTimes, Distance, MovePace};
use crate::machine::replication::timed_size::{ResponseSize, ResponseTimes};
use crate::partition::manager::{HasReplicaManager, ReplicaManager};
use crate::partition::partitions::Partition;
use crate::partition::replication::fetch_link::{Event, Events};
use crate::partition::replication::fetch_link::{FetchCompletion, FetchLink, Next};
use crate::partition::writer::{Copied, Fetched, PartitionWriter};
use crate::transport::on_wake::OnWake;
use crate::transport::peer::{Peer, PeerError};

/// The fetchers of this broker, one per leader that it has followed and that is still in the cluster.
pub(crate) struct ReplicaFetcherManager {
    manager: Arc<ReplicaManager>,
    tasks: TaskTracker,
    stop: CancellationToken,
    /// With the token that ends the fetcher.
    links: HashMap<NodeId, (FetchLink, CancellationToken)>,
}

struct ReplicaFetcher {
    leader: NodeId,
    manager: Arc<ReplicaManager>,
    link: FetchLink,
    events: Events,
    entries: Entries,
    peer: Option<Peer>,
    /// The epoch of the next request; 0 starts a session.
    session_epoch: i32,
    in_flight: VecDeque<InFlight>,
    next_request: u64,
    /// The next request waits until then for running flushes, so that it can report them.
    hold: Option<Instant>,
    /// Paces the replicas that move here from this leader.
    pace: MovePace,
    answer_times: AnswerTimes,
    distance: Distance,
    response_size: ResponseSize,
    /// The leader's producers wait longer than usual.
    is_leader_strained: bool,
    failures: Lasting,
    /// By partition number: its last records were invalid.
    refusals: BTreeMap<u64, Lasting>,
    settings: Settings,
}

/// The node's `replica.*` properties, which every request needs.
struct Settings {
    partition_bytes_max: usize,
    response_bytes_max: usize,
    wait_max: Duration,
    /// The time limit of a request, including the leader's wait for records.
    timeout: Duration,
    backoff_max: Duration,
    /// The same for all partitions, so that those that fail together share their next request.
    jitter: f64,
}

impl Settings {
    fn read(properties: &Properties) -> Settings {
        let wait_max = properties.read(keys::REPLICA_FETCH_WAIT_MAX_MS);
        Settings {
            partition_bytes_max: properties.read(keys::REPLICA_FETCH_MAX_BYTES),
            response_bytes_max: properties.read(keys::REPLICA_FETCH_RESPONSE_MAX_BYTES),
            wait_max,
            timeout: wait_max + properties.read(keys::REPLICA_SOCKET_TIMEOUT_MS),
            backoff_max: properties.read(keys::REPLICA_FETCH_BACKOFF_MS),
            jitter: rand::random(),
        }
    }
}

struct InFlight {
    request: u64,
    correlation_id: i32,
    sent_at: Instant,
    deadline: Instant,
}

/// Why the fetcher closes its connection.
#[derive(Debug, Error)]
enum FetchError {
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error(transparent)]
    Peer(#[from] PeerError),
    #[error("its answer cannot be read: {0}")]
    Malformed(#[from] DecodeError),
    #[error("its answer is to another request")]
    OutOfOrder,
    #[error("it refuses to serve us: {0}")]
    Refused(ErrorCode),
}

impl ReplicaFetcherManager {
    /// Each fetcher is one of `tasks`, until `stop`.
    pub(crate) fn new(
        broker: Arc<impl HasReplicaManager>,
        tasks: TaskTracker,
        stop: CancellationToken,
    ) -> ReplicaFetcherManager {
        let manager = broker.replica_manager();
        ReplicaFetcherManager { manager, tasks, stop, links: HashMap::new() }
    }

    /// A link to the fetcher for `leader`. Starts the fetcher if there is none.
    pub(crate) fn link(&mut self, leader: NodeId) -> FetchLink {
        let (manager, tasks, stop) = (&self.manager, &self.tasks, &self.stop);
        let start = || {
            let events = Events::new();
            let link = events.link();
            let fetcher = ReplicaFetcher::new(leader, Arc::clone(manager), link.clone(), events);
            let stop = stop.child_token();
            let end = stop.clone();
            tasks.spawn(async move {
                let cancelled = pin!(stop.cancelled());
                tokio::select! {
                    biased;
                    () = OnWake::new(cancelled) => {}
                    () = fetcher.run() => {}
                }
            });
            (link, end)
        };
        self.links.entry(leader).or_insert_with(start).0.clone()
    }

    /// Ends the fetchers of removed brokers, which closes their connections.
    pub(crate) fn end_unused(&mut self, image: &Image) {
        // The metadata may name a leader before it has the leader's address.
        let leads = |id| image.topics().flat_map(|topic| topic.partitions.values()).any(|one| one.leader == Some(id));
        let unused = self.links.extract_if(|id, _| !image.brokers.contains_key(id) && !leads(*id));
        unused.for_each(|(_, (_, end))| end.cancel());
    }
}

impl ReplicaFetcher {
    fn new(leader: NodeId, manager: Arc<ReplicaManager>, link: FetchLink, events: Events) -> ReplicaFetcher {
        ReplicaFetcher {
            leader,
            link,
            events,
            entries: Entries::default(),
            peer: None,
            session_epoch: 0,
            in_flight: VecDeque::new(),
            next_request: 0,
            hold: None,
            pace: MovePace::new(manager.clock.mono(), u64::MAX),
            answer_times: AnswerTimes::default(),
            distance: Distance::default(),
            response_size: ResponseSize::default(),
            is_leader_strained: false,
            failures: Lasting::new(),
            refusals: BTreeMap::new(),
            settings: Settings::read(&manager.config.properties),
            manager,
        }
    }

    async fn run(mut self) {
        let mut backoff = Backoff::from_millis(1, 500);
        loop {
            let Err(error) = self.work(&mut backoff).await;
            self.disconnect();
            self.manager.reach().doubt(self.leader);

            let was_failing = self.failures.is_failing();
            // The metadata may name a leader before it has the leader's address.
            let is_early = matches!(error, FetchError::Connect(ConnectError::NoAddress));
            // The partitions of a leader that has stopped move within the grace, and the coordinators report a crash.
            if !is_early && let Some(lasted_seconds) = self.failures.failed_for(LEADER_CHANGE) {
                warn!(leader = %self.leader, %error, lasted_seconds, "fetching from a leader fails, trying again");
            } else {
                debug!(leader = %self.leader, %error, "fetching from a leader fails");
            }

            if matches!(&error, FetchError::Connect(cause) if cause.is_refused()) {
                unreachable::suspect(&self.manager, self.leader);
                unreachable::report(&self.manager, self.leader).await;
            }

            // The first retry has no backoff. A leader that is gone usually refuses it at once, and this broker then
            // reports no leader to the clients that ask for metadata in the same milliseconds.
            let is_first = !is_early && !was_failing;
            if !is_first {
                tokio::time::sleep(backoff.next(rand::random())).await;
            }
        }
    }

    /// Sends requests and handles responses until the connection fails.
    async fn work(&mut self, backoff: &mut Backoff) -> Result<std::convert::Infallible, FetchError> {
        let mut events = Vec::new();
        loop {
            self.events.take(&mut events);
            for event in events.drain(..) {
                self.on(event);
            }
            self.wake();

            let now = Instant::now();
            let may_send = self.entries.are_writers_idle() && !self.is_held(now);
            let wants = match self.in_flight.len() {
                0 => self.entries.any_ready(),
                1 => self.entries.has_news(),
                _ => false,
            };
            if may_send && wants {
                self.send().await?;
                continue;
            }

            let deadline = self.in_flight.front().map(|request| request.deadline);
            let wakeup = self.entries.next_wakeup([deadline, self.hold]);
            // A response stays in the socket while writers apply the last one, so that positions are renewed first.
            let may_take = !self.in_flight.is_empty() && self.entries.are_writers_idle();
            tokio::select! {
                biased;
                () = self.events.arrived() => {}
                frame = next_frame(&mut self.peer), if may_take => {
                    let (frame, first_byte_at) = frame?;
                    self.take(frame, first_byte_at)?;
                    backoff.reset();
                    if let Some(lasted_seconds) = self.failures.ended() {
                        info!(leader = %self.leader, lasted_seconds, "fetching from a leader works again");
                    }
                }
                () = sleep_until(wakeup) => {
                    if deadline.is_some_and(|deadline| deadline <= Instant::now()) && may_take {
                        return Err(PeerError::TimedOut(self.settings.timeout).into());
                    }
                }
            }
        }
    }

    fn on(&mut self, event: Event) {
        match event {
            Event::Ask(partition, id, position) => self.entries.ask(&partition, id, position),
            Event::Forget(number) => self.entries.forget(number),
            Event::Done(number, next) => {
                self.entries.done(number, next, self.settings.backoff_max, self.settings.jitter);
                self.entries.begin_pause(number);
            }
        }
    }

    /// Whether the next request should wait for running flushes.
    fn is_held(&mut self, now: Instant) -> bool {
        self.hold = self.hold.filter(|until| *until > now && self.entries.any_unflushed());
        self.hold.is_some() && self.in_flight.is_empty()
    }

    /// Asks the writers for new positions of the partitions whose backoff has ended.
    fn wake(&mut self) {
        for partition in self.entries.awake(Instant::now()) {
            self.manager.workers().send(&partition, PartitionWriter::ask_again);
        }
    }

    async fn send(&mut self) -> Result<(), FetchError> {
        if self.peer.is_none() {
            self.peer = Some(self.connect().await?);
        }

        let number = self.next_request;
        self.next_request += 1;
        let request = self.request(number);
        let Some(peer) = self.peer.as_mut() else { return Err(PeerError::Ended.into()) };
        let correlation_id = peer.send(FETCH_VERSION, CLIENT_ID, &request).await?;

        self.session_epoch = self.session_epoch.checked_add(1).unwrap_or(1);
        let sent_at = Instant::now();
        let deadline = sent_at + self.settings.timeout;
        self.in_flight.push_back(InFlight { request: number, correlation_id, sent_at, deadline });
        Ok(())
    }

    async fn connect(&self) -> Result<Peer, FetchError> {
        let (peer, address) = routes::connect(&self.manager, self.leader, CLIENT_ID).await?;
        unreachable::trust(&self.manager, self.leader);
        info!(leader = %self.leader, host = %address.host, port = address.port, "fetching from this leader");
        Ok(peer)
    }

    fn request(&mut self, number: u64) -> FetchRequest {
        let bytes_max = i32::try_from(self.settings.partition_bytes_max).unwrap_or(i32::MAX);
        let is_first = self.session_epoch == 0;

        let mut topics: BTreeMap<_, Vec<FetchPartition>> = BTreeMap::new();
        for (partition, position) in self.entries.take_asked(number, is_first) {
            let bytes_max = if partition.is_arriving() { bytes_max.min(self.move_bytes_max()) } else { bytes_max };
            let asked = fetch_partition(partition.index, &position, bytes_max);
            topics.entry(partition.topic_id.0).or_default().push(asked);
        }

        let mut forgotten: BTreeMap<_, Vec<i32>> = BTreeMap::new();
        for (topic_id, partition) in self.entries.take_forgotten() {
            forgotten.entry(topic_id.0).or_default().push(partition.0);
        }

        let topic =
            |(id, partitions)| FetchTopic { topic_id: thalweg_model::TopicId(id), partitions, ..Default::default() };
        let gone = |(id, partitions)| {
            let topic_id = thalweg_model::TopicId(id);
            ForgottenTopic { topic_id, partitions, ..Default::default() }
        };
        let node = self.manager.node_id();
        let broker_epoch = self.manager.image().brokers.get(&node).map_or(BrokerEpoch::NONE, |broker| broker.epoch);
        FetchRequest {
            replica_state: ReplicaState { replica_id: node.0, replica_epoch: broker_epoch.0 },
            max_wait_ms: i32::try_from(self.settings.wait_max.as_millis()).unwrap_or(i32::MAX),
            min_bytes: 1,
            max_bytes: i32::try_from(self.response_bytes_max()).unwrap_or(i32::MAX),
            session_id: i32::from(!is_first),
            session_epoch: self.session_epoch,
            topics: topics.into_iter().map(topic).collect(),
            forgotten_topics_data: forgotten.into_iter().map(gone).collect(),
            ..Default::default()
        }
    }

    /// Decodes a response, and passes each partition's part to its writer.
    fn take(&mut self, frame: Bytes, first_byte_at: Instant) -> Result<(), FetchError> {
        let Some(sent) = self.in_flight.pop_front() else { return Err(FetchError::OutOfOrder) };
        let times = ResponseTimes { wait: first_byte_at - sent.sent_at, transfer: first_byte_at.elapsed() };
        let (correlation_id, body) = header::read_response_header(&frame, Api::Fetch, FETCH_VERSION)?;
        if correlation_id != sent.correlation_id {
            return Err(FetchError::OutOfOrder);
        }

        let response = FetchResponse::decode_body(&body, FETCH_VERSION)?;
        match ErrorCode::from_code(response.error_code) {
            Some(ErrorCode::None) => {}
            code => return Err(FetchError::Refused(code.unwrap_or(ErrorCode::UnknownServerError))),
        }

        self.is_leader_strained = response.throttle_time_ms > 0;
        let parts = || response.responses.iter().flat_map(|topic| &topic.partitions);
        let bytes: usize = parts().map(|data| data.records.as_ref().map_or(0, Bytes::len)).sum();
        // After a full response, the leader has more records at once.
        let is_full = bytes >= self.settings.partition_bytes_max / 2;
        let is_link_busy = self.measure(&response, bytes, times);

        let mut tasks = Vec::with_capacity(parts().count());
        // Truncating a log or moving its start waits for the disk.
        let mut are_appends = true;
        let mut has_moved = false;
        for topic in response.responses {
            for data in topic.partitions {
                let here = data.records.as_ref().map_or(0, Bytes::len);
                let key = (topic.topic_id, PartitionIndex(data.partition_index));
                if let Some((partition, id, position)) = self.entries.answered(key, sent.request) {
                    // A moving replica that has nothing left to copy is about to be in sync, and is not paced.
                    if partition.is_arriving() && here > 0 {
                        has_moved = true;
                        let lag = data.high_watermark.saturating_sub(position.fetch_offset.0);
                        if let Some(wait) = self.moved(&partition, here, lag, sent.sent_at.elapsed()) {
                            self.entries.schedule_pause(partition.number, wait);
                        }
                    }
                    are_appends &= data.error_code == 0
                        && data.diverging_epoch.end_offset < 0
                        && data.log_start_offset <= position.log_start_offset.0;
                    tasks.extend(self.task(&partition, id, position, data, is_full).map(|task| (partition, task)));
                }
            }
        }

        if has_moved {
            self.distance.observe(times.wait, self.is_leader_strained);
        }
        self.manager.metrics.replicated_bytes.inc_by(bytes as u64);
        self.manager.workers().apply_fetched(tasks, are_appends && !is_full);
        self.hold = (bytes > 0 && !is_full && !is_link_busy).then(|| Instant::now() + HOLD_MAX);
        Ok(())
    }

    /// The writer's task for one partition of a response.
    fn task(
        &mut self,
        partition: &Partition,
        id: FetchId,
        position: FetchPosition,
        data: PartitionData,
        is_full: bool,
    ) -> Option<Fetched> {
        let high_watermark = Offset(data.high_watermark);
        let log_start_offset = Offset(data.log_start_offset);
        let (late, records) = (data.late_ranges(), data.records.unwrap_or_default());
        let error = ErrorCode::from_code(data.error_code).unwrap_or(ErrorCode::UnknownServerError);
        let answer = if error.is_error() {
            FetchAnswer::Error { error, log_start_offset }
        } else if data.diverging_epoch.end_offset >= 0 {
            let epoch = LeaderEpoch(data.diverging_epoch.epoch);
            let end = EpochEnd { epoch, end_offset: Offset(data.diverging_epoch.end_offset) };
            FetchAnswer::Diverging { end, log_start_offset }
        } else if records.is_empty() {
            return Some(Fetched::Marks { id, high_watermark, log_start_offset });
        } else {
            FetchAnswer::Records { high_watermark, log_start_offset }
        };

        let mark = RemovalMark { removed_offset: Offset(data.snapshot_id.end_offset), version: data.snapshot_id.epoch };
        let may_have_gaps = mark.removed_offset >= Offset::ZERO || partition.config().cleanup_policy.compact;
        let records = match validation::checked(&records, &position, may_have_gaps) {
            Ok(len) if !is_full => records.slice(..len),
            // Copied, so that the next response reuses the buffer. Otherwise three replicas lose a tenth of their throughput.
            Ok(len) => Bytes::copy_from_slice(&records[..len]),
            Err(reason) => {
                if let Some(lasted_seconds) = self.refusals.entry(partition.number).or_default().failed() {
                    let (tp, leader) = (partition.tp(), self.leader);
                    warn!(%tp, %leader, reason, lasted_seconds, "the leader's records are not taken");
                }
                self.entries.done(partition.number, Next::Later, self.settings.backoff_max, self.settings.jitter);
                return None;
            }
        };

        if let Some(lasted_seconds) = self.refusals.remove(&partition.number).and_then(|refusals| refusals.ended()) {
            info!(tp = %partition.tp(), lasted_seconds, "the leader's records are taken again");
        }
        self.entries.begin_applying(partition.number);
        let duty = FetchCompletion { link: self.link.clone(), number: partition.number, id, is_done: false };
        Some(Fetched::Answer(Copied { answer, records, late, duty }, mark))
    }

    fn disconnect(&mut self) {
        self.peer = None;
        self.session_epoch = 0;
        self.in_flight.clear();
        self.hold = None;
        self.entries.start_over();
    }
}

fn fetch_partition(partition: PartitionIndex, position: &FetchPosition, bytes_max: i32) -> FetchPartition {
    let all_counted = position.counted == position.fetch_offset;
    FetchPartition {
        partition: partition.0,
        current_leader_epoch: position.leader_epoch.0,
        fetch_offset: position.fetch_offset.0,
        last_fetched_epoch: position.last_fetched_epoch.0,
        log_start_offset: position.log_start_offset.0,
        partition_max_bytes: bytes_max,
        high_watermark: position.high_watermark.0,
        counted_offset: if all_counted { -1 } else { position.counted.0 },
        ..Default::default()
    }
}

async fn next_frame(peer: &mut Option<Peer>) -> Result<(Bytes, Instant), PeerError> {
    match peer {
        Some(peer) => peer.next_timed().await,
        None => Err(PeerError::Ended),
    }
}

async fn sleep_until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

/// The newest version. It has topic ids, the follower's broker epoch (KIP-903) and its high watermark (KIP-1166).
pub(super) const FETCH_VERSION: i16 = 18;
pub(crate) const CLIENT_ID: &str = "thalweg-follower";
/// The longest that a request waits for a flush. A slower flush is reported by a later request.
const HOLD_MAX: Duration = Duration::from_millis(5);
