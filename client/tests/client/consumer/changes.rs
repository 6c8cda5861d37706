//! A consumer while its topic and its group change. The broker has one partition and a group of one member.

use futures_util::{FutureExt, StreamExt};
use thalweg_client::{ConsumerEvent, Rebalance, TopicPartition};
use thalweg_wire::messages::join_group::JoinGroupResponseMember;
use thalweg_wire::messages::list_offsets::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use thalweg_wire::messages::offset_commit::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use thalweg_wire::messages::offset_for_leader_epoch::{EpochEndOffset, OffsetForLeaderTopicResult};
use thalweg_wire::messages::*;

use super::*;

#[derive(Default)]
struct State {
    /// Distinguishes topics of the same name.
    topic_number: u8,
    leader_epoch: i32,
    /// The epoch of each record.
    log: Vec<i32>,
    is_rebalancing: bool,
    /// Partition 1 has the same offsets as partition 0, and cannot be fetched or committed.
    has_second_partition: bool,
    /// Offsets and their epochs.
    commits: Vec<(i64, i32)>,
    /// The partition of the fetch session.
    session: Option<fetch::FetchTopic>,
    /// Fetches that named no partition.
    unchanged_count: usize,
}

struct Broker {
    fake: Arc<Fake>,
    state: Arc<Mutex<State>>,
}

impl Broker {
    /// With ten records. It takes commits only by topic name.
    async fn start() -> Broker {
        let state =
            Arc::new(Mutex::new(State { topic_number: 1, leader_epoch: 3, log: vec![3; 10], ..State::default() }));
        let shared = Arc::clone(&state);
        Broker {
            fake: Fake::start(move |fake, header, body| shared.lock().unwrap().serve(fake, header, body)).await,
            state,
        }
    }

    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    async fn member(&self, options: ConsumerOptions) -> Consumer {
        let config = ConsumerConfig {
            auto_commit: Some(Duration::MAX),
            heartbeat_interval: Duration::from_millis(5),
            ..ConsumerConfig::group("g").offset_reset(OffsetReset::Earliest)
        };
        let client = Client::connect(self.fake.config()).await.unwrap();
        let mut consumer = Consumer::with_options(&client, config, options).unwrap();
        consumer.subscribe(["t"]).unwrap();
        consumer
    }

    /// Has read the ten records, without a group.
    async fn reader(&self, policy: OffsetReset) -> Consumer {
        let client = Client::connect(self.fake.config()).await.unwrap();
        let mut consumer = Consumer::new(&client, ConsumerConfig::default().offset_reset(policy)).unwrap();
        consumer.assign([(tp(), StartAt::Offset(Offset(0)))]).unwrap();
        assert_eq!(consumer.poll(PATIENCE).await.unwrap().unwrap().count(), 10);
        consumer
    }
}

impl State {
    fn serve(&mut self, fake: &Fake, header: &Header, body: &Bytes) -> Reply {
        let version = header.api_version;
        match header.api {
            Api::ApiVersions => {
                let mut versions = versions();
                versions.api_keys.iter_mut().find(|api| api.api_key == Api::OffsetCommit.code()).unwrap().max_version =
                    9;
                versions
                    .api_keys
                    .iter_mut()
                    .find(|api| api.api_key == Api::FindCoordinator.code())
                    .unwrap()
                    .max_version = 3;
                reply(header, &versions)
            }
            Api::Metadata => {
                let mut metadata = fake.metadata(header, body);
                for topic in &mut metadata.topics {
                    topic.topic_id = TopicId([self.topic_number; 16]);
                    topic.partitions[0].leader_epoch = self.leader_epoch;
                    let second = MetadataResponsePartition { partition_index: 1, ..topic.partitions[0].clone() };
                    topic.partitions.extend(self.has_second_partition.then_some(second));
                }
                reply(header, &metadata)
            }
            Api::Fetch => reply(header, &self.fetch(FetchRequest::decode_body(body, version).unwrap())),
            Api::ListOffsets => {
                let request = ListOffsetsRequest::decode_body(body, version).unwrap();
                let listed = |asked: &list_offsets::ListOffsetsPartition| ListOffsetsPartitionResponse {
                    partition_index: asked.partition_index,
                    offset: if asked.timestamp == -1 { self.log.len() as i64 } else { 0 },
                    ..Default::default()
                };
                let partitions = request.topics[0].partitions.iter().map(listed).collect();
                let topics = vec![ListOffsetsTopicResponse { name: "t".into(), partitions }];
                reply(header, &ListOffsetsResponse { topics, ..Default::default() })
            }
            Api::OffsetForLeaderEpoch => {
                let request = OffsetForLeaderEpochRequest::decode_body(body, version).unwrap();
                let leader_epoch = request.topics[0].partitions[0].leader_epoch;
                let end_offset = self.log.partition_point(|epoch| *epoch <= leader_epoch) as i64;
                let partitions = vec![EpochEndOffset { leader_epoch, end_offset, ..Default::default() }];
                let topics = vec![OffsetForLeaderTopicResult { topic: "t".into(), partitions }];
                reply(header, &OffsetForLeaderEpochResponse { topics, ..Default::default() })
            }
            _ => self.coordinate(header, body),
        }
    }

    fn coordinate(&mut self, header: &Header, body: &Bytes) -> Reply {
        let version = header.api_version;
        match header.api {
            Api::FindCoordinator => reply(header, &FindCoordinatorResponse { node_id: 1, ..Default::default() }),
            Api::JoinGroup => {
                self.is_rebalancing = false;
                let protocol = JoinGroupRequest::decode_body(body, version).unwrap().protocols.remove(0);
                let member = JoinGroupResponseMember {
                    member_id: "m".into(),
                    metadata: protocol.metadata,
                    ..Default::default()
                };
                let response = JoinGroupResponse {
                    generation_id: 1,
                    protocol_name: Some(protocol.name),
                    leader: "m".into(),
                    member_id: "m".into(),
                    members: vec![member],
                    ..Default::default()
                };
                reply(header, &response)
            }
            Api::SyncGroup => {
                let assignment = SyncGroupRequest::decode_body(body, version).unwrap().assignments.remove(0).assignment;
                reply(header, &SyncGroupResponse { assignment, ..Default::default() })
            }
            Api::Heartbeat => {
                let code = if self.is_rebalancing { ErrorCode::RebalanceInProgress } else { ErrorCode::None };
                reply(header, &HeartbeatResponse { error_code: code.code(), ..Default::default() })
            }
            Api::OffsetCommit => {
                let sent = &OffsetCommitRequest::decode_body(body, version).unwrap().topics[0].partitions[0];
                self.commits.push((sent.committed_offset, sent.committed_leader_epoch));
                let partitions = vec![OffsetCommitResponsePartition::default()];
                let topics = vec![OffsetCommitResponseTopic { name: "t".into(), partitions, ..Default::default() }];
                reply(header, &OffsetCommitResponse { topics, ..Default::default() })
            }
            Api::OffsetFetch => reply(header, &OffsetFetchResponse::default()),
            Api::LeaveGroup => reply(header, &LeaveGroupResponse::default()),
            _ => Reply::Close,
        }
    }

    fn fetch(&mut self, mut request: FetchRequest) -> FetchResponse {
        if request.session_epoch != 0 && self.session.is_none() {
            return FetchResponse { error_code: ErrorCode::FetchSessionIdNotFound.code(), ..Default::default() };
        }
        self.unchanged_count += usize::from(request.topics.is_empty());
        self.session = request.topics.pop().or(self.session.take());
        let topic = self.session.as_ref().unwrap();

        let mut data = PartitionData { high_watermark: self.log.len() as i64, ..Default::default() };
        if topic.topic_id != TopicId([self.topic_number; 16]) {
            data.error_code = ErrorCode::UnknownTopicId.code();
        } else if topic.partitions[0].current_leader_epoch != self.leader_epoch {
            data.error_code = ErrorCode::FencedLeaderEpoch.code();
        } else {
            let records = (0..).zip(&self.log).skip(topic.partitions[0].fetch_offset as usize);
            data.records = Some(records.flat_map(|(offset, epoch)| batch_in(offset, LeaderEpoch(*epoch))).collect());
        }
        let has_news = request.session_epoch == 0 || data.records.as_ref().is_none_or(|records| !records.is_empty());
        let response =
            FetchableTopicResponse { topic_id: topic.topic_id, partitions: vec![data], ..Default::default() };
        FetchResponse { session_id: 1, responses: Vec::from_iter(has_news.then_some(response)), ..Default::default() }
    }
}

fn tp() -> TopicPartition {
    topic_partition("t", 0).unwrap()
}

async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, future).await.unwrap()
}

async fn until(mut condition: impl FnMut() -> bool) {
    soon(async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    })
    .await;
}

/// Drops the future wherever it waits.
async fn next_event(consumer: &mut Consumer) -> ConsumerEvent {
    let mut event = None;
    until(|| {
        event = consumer.next_event().now_or_never();
        event.is_some()
    })
    .await;
    event.unwrap().unwrap()
}

#[tokio::test]
async fn close_stops_at_the_last_record_taken_unless_the_set_was_counted() {
    for (then, expected) in [("nothing", 3), ("poll", 10), ("commit", 10), ("commit 7", 7), ("seek 5", 5)] {
        let broker = Broker::start().await;
        let mut consumer = broker.member(ConsumerOptions::default()).await;
        consumer.poll(PATIENCE).await.unwrap().unwrap().take(3).for_each(drop);
        assert_eq!(consumer.position(&tp()), Some(Offset(10)));
        match then {
            "poll" => assert!(consumer.poll(Duration::ZERO).await.unwrap().is_none()),
            "commit" => consumer.commit().await.unwrap(),
            "commit 7" => consumer.commit_offsets(&[(tp(), Offset(7))].into()).await.unwrap(),
            "seek 5" => consumer.seek(&tp(), StartAt::Offset(Offset(5))).unwrap(),
            _ => {}
        }
        consumer.close().await.unwrap();
        assert_eq!(broker.state().commits.last(), Some(&(expected, 3)), "{then}");
    }
}

#[tokio::test]
async fn the_position_moves_by_record_and_a_dropped_close_finishes() {
    let broker = Broker::start().await;
    let mut consumer = broker.member(ConsumerOptions::default()).await;
    assert_eq!(soon(consumer.stream().take(2).count()).await, 2);
    assert_eq!(soon(consumer.recv_many(&mut Vec::new(), 3)).await, Ok(3));
    assert_eq!((consumer.position(&tp()), consumer.stats().lag), (Some(Offset(5)), 5));
    let mut rest = consumer.poll(PATIENCE).await.unwrap().unwrap();
    assert_eq!((rest.first_offset(), rest.next().unwrap().unwrap().offset), (Offset(5), Offset(5)));

    assert!(consumer.close().now_or_never().is_none());
    until(|| broker.fake.count(Api::LeaveGroup) == 1).await;
    assert_eq!(broker.state().commits, [(6, 3)]);
}

#[tokio::test]
async fn a_rebalance_waits_for_marks_and_later_marks_are_void() {
    let broker = Broker::start().await;
    let mut consumer = broker.member(ConsumerOptions::default().commit_marked_only()).await;
    let mut records = Vec::new();
    assert_eq!(soon(consumer.recv_many(&mut records, 20)).await, Ok(10));

    broker.state().is_rebalancing = true;
    assert!(matches!(next_event(&mut consumer).await, ConsumerEvent::Revoking(_)));
    let heartbeat_count = broker.fake.count(Api::Heartbeat);
    until(|| broker.fake.count(Api::Heartbeat) > heartbeat_count + 2).await;
    records[3].mark_done();
    records[1].mark_done();
    assert!(matches!(next_event(&mut consumer).await, ConsumerEvent::Rebalanced(Rebalance::Revoked(_))));
    assert_eq!(broker.state().commits, [(4, 3)]);

    // This broker returns no committed offset, so the partition starts over.
    while !matches!(next_event(&mut consumer).await, ConsumerEvent::Record(_)) {}
    records[9].mark_done();
    consumer.close().await.unwrap();
    assert_eq!(broker.state().commits[1].0, 0);
}

#[tokio::test]
async fn a_new_topic_or_a_truncated_log_moves_the_position_or_is_an_error() {
    for (topic_number, kept_count, expected) in [(2, 0, 0), (1, 4, 4), (1, 10, 10)] {
        for policy in [OffsetReset::Earliest, OffsetReset::None] {
            let broker = Broker::start().await;
            let mut consumer = broker.reader(policy).await;
            let log = [vec![3; kept_count], vec![4; 20]].concat();
            *broker.state() = State { topic_number, leader_epoch: 4, log, ..State::default() };

            if policy == OffsetReset::None && expected < 10 {
                let error = consumer.poll(PATIENCE).await.unwrap_err();
                assert!(matches!(
                    error,
                    ClientError::NoOffset { .. } | ClientError::OffsetOutOfRange { end: Offset(4), .. }
                ));
                consumer.seek(&tp(), StartAt::Offset(Offset(expected))).unwrap();
            }
            assert_eq!(consumer.poll(PATIENCE).await.unwrap().unwrap().first_offset(), Offset(expected));
        }
    }
}

#[tokio::test]
async fn an_offset_is_not_committed_for_a_new_topic_of_the_same_name() {
    let broker = Broker::start().await;
    let mut consumer = broker.member(ConsumerOptions::default().commit_marked_only()).await;
    soon(consumer.recv()).await.unwrap().mark_done();
    broker.state().topic_number = 2;
    consumer.commit().await.unwrap();
    broker.state().is_rebalancing = true;
    // Before the rebalance the consumer may read the new topic, but it marks nothing of it.
    while !matches!(next_event(&mut consumer).await, ConsumerEvent::Rebalanced(Rebalance::Revoked(_))) {}
    for _ in 0..2 {
        let refused = consumer.commit_offsets(&[(tp(), Offset(10))].into()).await.unwrap_err();
        assert_eq!(refused.code(), Some(ErrorCode::UnknownTopicId));
        soon(consumer.recv()).await.unwrap();
    }
    assert!(broker.state().commits.iter().all(|(offset, _)| *offset == 0));
}

#[tokio::test]
async fn an_idle_session_names_no_partition_and_a_pause_fetches_nothing_twice() {
    let broker = Broker::start().await;
    let mut consumer = broker.reader(OffsetReset::None).await;
    until(|| consumer.recv().now_or_never().is_none() && broker.state().unchanged_count > 1).await;
    broker.state().log.extend([3; 5]);
    assert_eq!(soon(consumer.recv()).await.unwrap().record.offset, Offset(10));

    consumer.pause(&tp()).unwrap();
    assert!(consumer.poll(Duration::ZERO).await.unwrap().is_none());
    consumer.resume(&tp()).unwrap();
    assert_eq!(soon(consumer.recv()).await.unwrap().record.offset, Offset(11));
    assert_eq!(consumer.stats().fetched_record_count, 15);
}

#[tokio::test]
async fn a_seek_keeps_the_marks_below_it_and_passes_no_unfinished_record() {
    for (target, expected) in [(2, 2), (7, 4)] {
        let broker = Broker::start().await;
        let mut consumer = broker.member(ConsumerOptions::default().commit_marked_only()).await;
        let mut records = Vec::new();
        soon(consumer.recv_many(&mut records, 10)).await.unwrap();
        records[3].mark_done();
        consumer.seek(&tp(), StartAt::Offset(Offset(target))).unwrap();
        consumer.close().await.unwrap();
        assert_eq!(broker.state().commits, [(expected, 3)]);
    }
}

#[tokio::test]
async fn a_backlog_lets_other_tasks_run() {
    let broker = Broker::start().await;
    broker.state().log = vec![3; 500];
    let mut consumer = broker.member(ConsumerOptions::default()).await;
    soon(consumer.recv()).await.unwrap();
    let other = tokio::spawn(async {});
    soon(consumer.stream().take(400).count()).await;
    assert!(other.is_finished());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_members_task_runs_while_the_application_blocks_its_worker() {
    let broker = Broker::start().await;
    let mut consumer = broker.member(ConsumerOptions::default()).await;
    let application = tokio::spawn(async move {
        soon(consumer.recv()).await.unwrap();
        let _ = consumer.commit().now_or_never();
        let started = std::time::Instant::now();
        while broker.state().commits.is_empty() {
            assert!(started.elapsed() < PATIENCE);
            std::thread::sleep(Duration::from_millis(1));
        }
    });
    application.await.unwrap();
}

#[tokio::test]
async fn an_added_partition_is_read_from_its_start_once_although_the_policy_is_latest() {
    let broker = Broker::start().await;
    let config = ConsumerConfig {
        auto_commit: None,
        heartbeat_interval: Duration::from_millis(5),
        ..ConsumerConfig::group("g")
    };
    let mut consumer = Consumer::new(&Client::connect(broker.fake.config()).await.unwrap(), config).unwrap();
    consumer.subscribe(["t"]).unwrap();

    for expected in [&[10][..], &[10, 0], &[10, 10]] {
        while !matches!(next_event(&mut consumer).await, ConsumerEvent::Rebalanced(Rebalance::Assigned(_))) {}
        consumer.assignment().iter().for_each(|tp| consumer.pause(tp).unwrap());
        until(|| consumer.recv().now_or_never().is_none() && consumer.positions().len() == expected.len()).await;
        assert_eq!(Vec::from_iter(consumer.positions().values().map(|offset| offset.0)), expected);

        consumer.assignment().iter().for_each(|tp| consumer.seek(tp, StartAt::Offset(Offset(5))).unwrap());
        broker.state().has_second_partition = true;
        broker.state().is_rebalancing = true;
    }
}

#[tokio::test]
async fn a_fenced_member_repeats_its_error_after_a_pause() {
    let fake = Fake::start(|fake, header, body| match header.api {
        Api::JoinGroup => {
            let error_code = ErrorCode::FencedInstanceId.code();
            reply(header, &JoinGroupResponse { error_code, ..Default::default() })
        }
        _ => State::default().serve(fake, header, body),
    });
    let config = ConsumerConfig { group_instance_id: Some("i".into()), ..ConsumerConfig::group("g") };
    let mut consumer = Consumer::new(&Client::connect(fake.await.config()).await.unwrap(), config).unwrap();
    consumer.subscribe(["t"]).unwrap();
    let error = soon(consumer.recv()).await.unwrap_err();
    assert!(matches!(error, ClientError::FencedInstance { .. }));

    let started = std::time::Instant::now();
    assert_eq!(consumer.poll(Duration::ZERO).await.unwrap_err(), error);
    assert_eq!(consumer.poll(PATIENCE).await.unwrap_err(), error);
    assert_eq!(soon(consumer.recv()).await.unwrap_err(), error);
    assert!(started.elapsed() > Duration::from_millis(150));
}

/// The first broker freezes at its first fetch, and the second names itself as the leader.
#[tokio::test]
async fn a_frozen_leader_is_replaced_before_its_fetch_times_out() {
    let successor = Fake::start(|fake, header, body| {
        if header.api != Api::Metadata {
            return State { topic_number: 7, leader_epoch: 4, log: vec![3], ..State::default() }
                .serve(fake, header, body);
        }
        let mut metadata = fake.metadata(header, body);
        metadata.brokers[0].node_id = 2;
        for partition in metadata.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
            (partition.leader_id, partition.leader_epoch) = (2, 4);
        }
        reply(header, &metadata)
    });
    let port = successor.await.port;
    let frozen = Fake::start(move |fake, header, body| match header.api {
        _ if fake.count(Api::Fetch) > 0 => Reply::Nothing,
        Api::Metadata => {
            let mut metadata = fake.metadata(header, body);
            metadata.brokers.push(MetadataResponseBroker { node_id: 2, port, ..metadata.brokers[0].clone() });
            reply(header, &metadata)
        }
        _ => fake.default_reply(header, body),
    });

    let client = Client::connect(frozen.await.config().request_timeout(PATIENCE * 2)).await.unwrap();
    let mut consumer = Consumer::new(&client, ConsumerConfig::default()).unwrap();
    consumer.assign([(tp(), StartAt::Offset(Offset(0)))]).unwrap();
    assert_eq!(soon(consumer.recv()).await.unwrap().record.offset, Offset(0));
}

const PATIENCE: Duration = Duration::from_secs(30);
