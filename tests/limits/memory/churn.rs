//! Short lifecycles of groups, topics, producers, connections and brokers. Each has names of its own, and leaves
//! nothing that must be stored.

use bytes::BytesMut;
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::*;
use thalweg_tests::calls::{
    Fetch, create_replicated_topic, delete_topic, group_id, init_producer_id, list_offset, metadata, name_library,
    produce, text, topic_id, topic_name,
};
use thalweg_tests::group::stable_group_on;
use thalweg_tests::transaction::Producer;
use thalweg_tests::{Batch, Cli, Cluster, Conn, ErrorCode, unique, until, until_value};
use thalweg_wire::Message;
use thalweg_wire::messages::streams_group_heartbeat::{Subtopology, Topology};
use thalweg_wire::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};

/// Takes a new connection to the leader of [`TOPIC`], and a name that nothing else has.
pub(super) type Lifecycle = fn(Conn, &str);

pub(super) fn classic_group(conn: Conn, name: &str) {
    let mut member = stable_group_on(conn, name);
    let id = member.id().to_owned();
    commit(&mut member.conn, name, &id, member.generation, TOPIC);
    let leaving = vec![MemberIdentity::default().with_member_id(text(&id))];
    let leave = LeaveGroupRequest::default().with_group_id(group_id(name)).with_members(leaving);
    assert_eq!(member.conn.call(4, &leave).error_code, 0);
    delete_group(&mut member.conn, name);
}

pub(super) fn consumer_group(mut conn: Conn, name: &str) {
    let member = ConsumerGroupHeartbeatRequest::default().with_group_id(group_id(name)).with_member_id(text(name));
    let join = member.clone().with_rebalance_timeout_ms(300_000).with_topic_partitions(Some(Vec::new()));
    let join = join.with_subscribed_topic_names(Some(Vec::new()));
    let joined = conn.call(1, &join.with_subscribed_topic_regex(Some(text(&format!("{TOPIC}|{name}")))));
    assert_eq!(joined.error_code, 0, "{joined:?}");
    commit(&mut conn, name, name, joined.member_epoch, TOPIC);
    assert_eq!(conn.call(1, &member.with_member_epoch(-1)).error_code, 0);
    delete_group(&mut conn, name);
}

pub(super) fn streams_group(mut conn: Conn, name: &str) {
    let part = Subtopology { subtopology_id: "0".into(), source_topics: vec![TOPIC.into()], ..Default::default() };
    let member = StreamsGroupHeartbeatRequest { group_id: name.into(), member_id: name.into(), ..Default::default() };
    let join = StreamsGroupHeartbeatRequest {
        rebalance_timeout_ms: 300_000,
        process_id: Some(name.into()),
        topology: Some(Topology { epoch: 0, subtopologies: vec![part] }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..member.clone()
    };
    let epoch = streams_heartbeat(&mut conn, &join).member_epoch;
    commit(&mut conn, name, name, epoch, TOPIC);
    streams_heartbeat(&mut conn, &StreamsGroupHeartbeatRequest { member_epoch: -1, ..member });
    delete_group(&mut conn, name);
}

/// Its session ends with the connection.
pub(super) fn share_group(mut conn: Conn, name: &str) {
    let member = ShareGroupHeartbeatRequest::default().with_group_id(group_id(name)).with_member_id(text(name));
    let joined = conn.call(1, &member.clone().with_subscribed_topic_names(Some(vec![topic_name(TOPIC)])));
    assert_eq!(joined.error_code, 0, "{joined:?}");
    let topic = FetchTopic::default().with_topic_id(topic_id(&mut conn, TOPIC));
    let fetch = ShareFetchRequest::default().with_group_id(Some(group_id(name))).with_member_id(Some(text(name)));
    let fetch = fetch.with_topics(vec![topic.with_partitions(vec![FetchPartition::default()])]).with_max_records(1);
    assert_eq!(conn.call(1, &fetch).error_code, 0);
    assert_eq!(conn.call(1, &member.with_member_epoch(-1)).error_code, 0);
    delete_group(&mut conn, name);
}

/// It has two replicas and a setting. It gets a record, a fetch session, and a commit of a group that stays.
pub(super) fn topic(mut conn: Conn, name: &str) {
    assert_eq!(create_replicated_topic(&mut conn, name, 1, 2, &[("retention.ms", "3600000")]).error_code, 0);
    let answer = metadata(&mut conn, 12, Some(&[name]), false);
    let leader = answer.brokers.iter().find(|broker| broker.node_id == answer.topics[0].partitions[0].leader_id);
    let mut leader = leader.map_or(conn, |broker| Conn::open(&format!("{}:{}", broker.host, broker.port)));
    until("the leader takes a record", || produce(&mut leader, name, Batch::values(&[name]).encode()).error_code == 0);
    Fetch { session_epoch: 0, ..Fetch::default() }.one(&mut leader, name, 0);
    commit(&mut leader, "lasting", "", -1, name);
    assert_eq!(delete_topic(&mut leader, name), 0);
}

/// An idempotent and a transactional one.
pub(super) fn producers(mut conn: Conn, name: &str) {
    let (id, epoch) = init_producer_id(&mut conn);
    assert_eq!(produce(&mut conn, TOPIC, Batch::values(&[name]).producer(id, epoch, 0).encode()).error_code, 0);
    // On a slow machine, the id may expire before its first use.
    until("a committed transaction", || {
        let mut producer = Producer::new(&mut conn);
        producer.send(&mut conn, 12, TOPIC, 0, name) == 0 && producer.end(&mut conn, 5, true) == 0
    });
}

/// It names a library, opens a fetch session, is refused a write, and closes in the middle of a request.
pub(super) fn connection(mut conn: Conn, name: &str) {
    name_library(&mut conn, name);
    let end = list_offset(&mut conn, TOPIC, 0, -1).1;
    Fetch { session_epoch: 0, ..Fetch::default() }.one(&mut conn, TOPIC, end);
    assert_ne!(produce(&mut conn, name, Batch::values(&[name]).encode()).error_code, 0);
    conn.send_bytes(&[0, 0, 1, 0, 0]);
}

/// It has a new id, leads a partition that broker 1 copies, and is removed. Returns its address.
pub(super) fn broker(cluster: &mut Cluster) -> String {
    let (position, name) = (cluster.add_broker(), unique("t"));
    let addr = cluster.addr(position).to_owned();
    let mut conn = Conn::open(&addr);
    create_topics(&mut conn, std::slice::from_ref(&name), &[position, 0]);
    until("broker 1 copies a record", || produce(&mut conn, &name, Batch::values(&["v"]).encode()).error_code == 0);
    assert_eq!(delete_topic(&mut conn, &name), 0);
    assert_eq!(cluster.stop(position), Some(0));
    remove_broker(cluster, position);
    addr
}

/// Creates and deletes `count` topics. Their only replica is on a paused broker, so they cost no files.
pub(super) fn topics_without_logs(cluster: &mut Cluster, count: usize) {
    let position = cluster.add_broker();
    cluster.pause(position);
    let mut conn = cluster.conn();
    for names in Vec::from_iter((0..count).map(|_| unique("t"))).chunks(200) {
        create_topics(&mut conn, names, &[position]);
        let names = names.iter().map(|name| topic_name(name)).collect();
        let deleted = conn.call(5, &DeleteTopicsRequest::default().with_topic_names(names).with_timeout_ms(300_000));
        assert_eq!(deleted.responses.iter().find(|topic| topic.error_code != 0), None);
    }
    cluster.kill(position);
    // After a long pause its connection has closed already, so the coordinator would not notice the kill.
    cluster.restart(position);
    assert_eq!(cluster.stop(position), Some(0));
    remove_broker(cluster, position);
}

/// Each has one partition, on the brokers at these positions.
fn create_topics(conn: &mut Conn, names: &[String], replicas: &[usize]) {
    let ids = replicas.iter().map(|position| BrokerId(*position as i32 + 1)).collect();
    let blank = CreatableTopic::default().with_num_partitions(-1).with_replication_factor(-1);
    let blank = blank.with_assignments(vec![CreatableReplicaAssignment::default().with_broker_ids(ids)]);
    let topics = names.iter().map(|name| blank.clone().with_name(topic_name(name))).collect();
    let created = conn.call(7, &CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(0));
    assert_eq!(created.topics.iter().find(|topic| topic.error_code != 0), None);
}

fn remove_broker(cluster: &Cluster, position: usize) {
    Cli::at(cluster.addr(0)).run_until(&format!("broker remove {}", position + 1), |ran| ran.code == 0);
}

fn commit(conn: &mut Conn, group: &str, member_id: &str, epoch: i32, topic: &str) {
    let partitions = vec![OffsetCommitRequestPartition::default().with_committed_offset(1)];
    let topics = vec![OffsetCommitRequestTopic::default().with_name(topic_name(topic)).with_partitions(partitions)];
    let request = OffsetCommitRequest::default().with_group_id(group_id(group)).with_member_id(text(member_id));
    let request = request.with_generation_id_or_member_epoch(epoch).with_topics(topics);
    assert_eq!(conn.call(9, &request).topics[0].partitions[0].error_code, 0);
}

fn delete_group(conn: &mut Conn, name: &str) {
    let request = DeleteGroupsRequest::default().with_groups_names(vec![group_id(name)]);
    let is_empty = |code: &i16| *code != ErrorCode::NonEmptyGroup.code();
    assert_eq!(until_value("an empty group", || conn.call(2, &request).results[0].error_code, is_empty), 0);
}

/// The harness's codec lacks this API.
fn streams_heartbeat(conn: &mut Conn, request: &StreamsGroupHeartbeatRequest) -> StreamsGroupHeartbeatResponse {
    let mut body = BytesMut::new();
    request.encode(&mut body, 1).unwrap();
    let id = conn.send_parts(StreamsGroupHeartbeatRequest::api_code(), 1, 2, &body);
    let response = StreamsGroupHeartbeatResponse::decode_body(&conn.receive_body(1, id), 1).unwrap();
    assert_eq!(response.error_code, 0, "{response:?}");
    response
}

/// It lasts, and has one partition.
pub(super) const TOPIC: &str = "lasting";
