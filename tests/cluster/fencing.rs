//! What becomes of a client's connection and its requests when the broker is fenced or stops.

use std::time::Duration;
use std::{fs, thread};

use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, ApiVersionsRequest, DeleteRecordsRequest, DeleteTopicsRequest, EndTxnRequest, FetchRequest,
    InitProducerIdRequest, LeaveGroupRequest, MetadataRequest, OffsetCommitRequest, OffsetFetchRequest,
};
use thalweg_tests::calls::{
    Fetch, append, delete_topic, group_id, list_offset, metadata, produce_request, read_from, text, topic_name,
};
use thalweg_tests::group::{Join, Member, stable_group_on};
use thalweg_tests::transaction::{Producer, committed};
use thalweg_tests::{Batch, Cli, Cluster, Conn, ErrorCode, until, until_some, until_value};
use uuid::Uuid;

/// Goal: no kind of change outlives a fencing. Method: each waits in an accepted connection and in the listener's queue of a paused
/// broker, while the clients go on elsewhere and another coordinator takes over.
#[test]
fn requests_that_waited_through_a_fencing_change_nothing() {
    let mut cluster = Cluster::start_with(3, 2, &["'auto.create.topics.enable' = true"]);
    let mut conns = Vec::from_iter((0..6).map(|_| accepted(&cluster, 1)));
    cluster.pause(1);
    conns.extend((0..6).map(|_| Conn::open(&address(&cluster, 1))));
    until_fenced(&cluster, 1);

    let mut live = cluster.conn();
    Cli::at(&address(&cluster, 0)).ok("topic create t -p 1 -r 1");
    let mut producer = Producer::new(&mut live);
    let mut member = Member::join(cluster.conn(), Join { session_timeout: 300_000, ..Join::new("members") });
    assert_eq!(member.sync(&[]).0, 0);
    assert_eq!(producer.add(&mut live, 3, "t", &[0]), [0]);
    assert_eq!(producer.send(&mut live, 9, "t", 0, "aborted"), 0);

    let (name, id, epoch) = (&producer.name, producer.id, producer.epoch);
    let end = EndTxnRequest::default().with_transactional_id(name.clone()).with_committed(true);
    let init = InitProducerIdRequest::default().with_transactional_id(Some(name.clone()));
    let add = AddOffsetsToTxnRequest::default().with_transactional_id(name.clone()).with_group_id(group_id("g"));
    let leave = LeaveGroupRequest::default().with_group_id(group_id("members")).with_member_id(text(member.id()));
    let absent = MetadataRequestTopic::default().with_name(Some(topic_name("absent")));
    for conns in conns.chunks_mut(6) {
        conns[0].send(3, &end.clone().with_producer_id(id).with_producer_epoch(epoch));
        conns[1].send(4, &init.clone().with_transaction_timeout_ms(60_000));
        conns[2].send(3, &add.clone().with_producer_id(id).with_producer_epoch(epoch));
        conns[3].send(1, &leave);
        conns[4].send(4, &deletion("t"));
        conns[5].send(9, &MetadataRequest::default().with_topics(Some(vec![absent.clone()])));
    }
    cluster.kill_leading_coordinator();
    cluster.until_applied();
    cluster.resume(1);
    conns.iter_mut().for_each(|conn| drop(conn.receive_frame()));

    assert_eq!(topics(&cluster), ["t"]);
    (live, member.conn) = (cluster.conn(), cluster.conn());
    assert_eq!(member.heartbeat(), 0);
    assert_ne!(producer.stage_offset(&mut live, 3, "g", "t", 1), 0, "the group is not in the transaction");
    assert_eq!(producer.end(&mut live, 3, false), 0);
    assert!(committed(&mut live, "t", 0, 2).is_empty());
    conns.iter_mut().for_each(Conn::expect_closed);
}

/// Goal: a new lease does not revive old connections. Method: their requests arrive when the broker leads again.
#[test]
fn requests_that_arrive_after_the_next_lease_change_nothing() {
    let cluster = Cluster::start(2, &[]);
    cluster.cli().ok("topic create t -p 1 -r 1");
    let leader = cluster.until_led("t");
    let (mut writer, mut committer) = (accepted(&cluster, leader), accepted(&cluster, leader));
    cluster.pause(leader);
    until_fenced(&cluster, leader);
    cluster.resume(leader);
    until("a new connection commits", || {
        Conn::open(&address(&cluster, leader)).call(8, &commit(2)).topics[0].partitions[0].error_code == 0
    });
    cluster.until_applied();

    writer.send(9, &produce_request(-1, "t", &[(0, Some(Batch::values(&["late"]).encode()))]));
    committer.send(8, &commit(1));
    drop((writer.receive_frame(), committer.receive_frame()));

    let mut conn = accepted(&cluster, leader);
    let fetched = conn.call(7, &OffsetFetchRequest::default().with_group_id(group_id("g")).with_topics(None));
    assert_eq!((fetched.topics[0].partitions[0].committed_offset, read_from(&mut conn, "t", 0).len()), (2, 0));
}

/// Goal: a request that began before the broker knew of its fencing does not use the next lease. Method: a trim waits for metadata.
#[test]
fn a_trim_that_waited_through_a_fencing_deletes_nothing() {
    let cluster = Cluster::start(2, &[]);
    cluster.cli().ok("topic create t -p 1 -r 1");
    let leader = cluster.until_led("t");
    let mut conn = accepted(&cluster, leader);
    append(&mut conn, "t", Batch::values(&["kept"]).encode());
    cluster.pause(leader);
    let all = vec![DeleteRecordsPartition::default().with_offset(-1)];
    let topic = DeleteRecordsTopic::default().with_name(topic_name("t")).with_partitions(all);
    conn.send(2, &DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000));

    until_fenced(&cluster, leader);
    cluster.resume(leader);
    drop(conn.receive_frame());

    let start = until_value(
        "the broker leads again",
        || list_offset(&mut accepted(&cluster, leader), "t", 0, -2),
        |found| found.0 == 0,
    );
    assert_eq!(start.1, 0);
}

#[test]
fn a_change_that_waited_through_a_long_start_is_refused_and_a_greeting_is_not() {
    let mut cluster = Cluster::start(2, &[]);
    cluster.cli().ok("topic create t -p 1 -r 1");
    let (relay, address) = (cluster.relay_coordinator(1), address(&cluster, 1));
    cluster.stop(1);

    let (mut changer, mut greeter) = thread::scope(|scope| {
        let _held = relay.hold();
        scope.spawn(|| cluster.restart(1));
        let [mut changer, mut greeter] = [(); 2].map(|()| until_some("a listener", || Conn::try_open(&address).ok()));
        changer.send(4, &deletion("t"));
        greeter.send(0, &ApiVersionsRequest::default());
        thread::sleep(LONG_START);
        (changer, greeter)
    });
    drop((changer.receive_frame(), greeter.receive_frame()));

    assert_eq!(topics(&cluster), ["t"]);
    assert_eq!(delete_topic(&mut greeter, "t"), 0);
}

/// Goal: a refusal alone renews the stamp. Method: the broker sends no more heartbeats once it is ready.
#[test]
fn an_operator_administers_through_a_fenced_broker_on_a_new_connection() {
    let mut cluster = Cluster::start(2, &[]);
    cluster.cli().ok("topic create t -p 1 -r 1");
    cluster.stop(1);
    let config = cluster.log_dir(1).parent().unwrap().with_extension("toml");
    let silent = "[properties]\n'broker.heartbeat.interval.ms' = 600000\n'broker.session.timeout.ms' = 3000000";
    fs::write(&config, fs::read_to_string(&config).unwrap().replace("[properties]", silent)).unwrap();
    cluster.restart(1);
    let mut old = accepted(&cluster, 1);
    cluster.until_applied();
    until_fenced(&cluster, 1);

    assert_eq!(delete_topic(&mut old, "t"), ErrorCode::NotController.code());
    old.expect_closed();
    assert_eq!(delete_topic(&mut accepted(&cluster, 1), "t"), 0);
}

/// Goal: a stop sends no reset. Method: a response exceeds the client's window, and the broker has unread input behind a join.
#[test]
fn a_stopping_broker_delivers_the_responses_that_it_has_written() {
    let mut cluster = Cluster::start(1, &[]);
    cluster.cli().ok("topic create t -p 1 -r 1");
    let (mut conn, value) = (cluster.conn(), "v".repeat(200_000));
    append(&mut conn, "t", Batch::values(&[value.as_str()]).encode());
    let mut member = stable_group_on(cluster.conn(), "g");
    let join = Join::new("g").with_id(&mut conn);

    let fetch = Fetch { version: 12, ..Fetch::default() };
    let id = conn.send(fetch.version, &fetch.request("t", Uuid::nil(), &[(0, 0)]));
    join.send(&mut conn);
    conn.send(9, &produce_request(-1, "t", &[(0, Some(Batch::values(&[value.as_str()]).encode()))]));
    member.await_rebalance();
    assert_eq!(cluster.stop(0), Some(0));

    let response = conn.receive::<FetchRequest>(fetch.version, id);
    assert!(response.responses[0].partitions[0].records.as_ref().unwrap().len() > value.len());
}

fn address(cluster: &Cluster, broker: usize) -> String {
    cluster.addrs().split(',').nth(broker).unwrap().to_owned()
}

fn accepted(cluster: &Cluster, broker: usize) -> Conn {
    let mut conn = Conn::open(&address(cluster, broker));
    conn.call(0, &ApiVersionsRequest::default());
    conn
}

/// Asks the other of two brokers.
fn until_fenced(cluster: &Cluster, broker: usize) {
    until("the fencing", || metadata(&mut accepted(cluster, 1 - broker), 9, Some(&[]), false).brokers.len() == 1);
}

fn topics(cluster: &Cluster) -> Vec<String> {
    cluster.until_applied();
    let all = metadata(&mut cluster.conn(), 9, None, false).topics;
    all.into_iter().filter_map(|topic| Some(topic.name?.to_string())).collect()
}

fn deletion(topic: &str) -> DeleteTopicsRequest {
    DeleteTopicsRequest::default().with_topic_names(vec![topic_name(topic)]).with_timeout_ms(30_000)
}

fn commit(offset: i64) -> OffsetCommitRequest {
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default().with_name(topic_name("t")).with_partitions(vec![partition]);
    OffsetCommitRequest::default().with_group_id(group_id("g")).with_topics(vec![topic])
}

/// More than the start after which the listener distrusts its queue.
const LONG_START: Duration = Duration::from_secs(4);
