//! Transactions, request by request. Produce 12 and EndTxn 5 are KIP-890's second version; lower versions are the older protocol.

mod faults;
mod origins;

use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{
    ApiVersionsRequest, BrokerId, DeleteRecordsRequest, DescribeTransactionsRequest, FetchRequest,
    FindCoordinatorRequest, ListOffsetsRequest, ListTransactionsRequest, OffsetFetchRequest, ProduceRequest,
};
use thalweg_tests::calls::{Fetch, append, create_topic, delete_topic, group_id, produce, text, topic_name};
use thalweg_tests::transaction::{Producer, committed, read_committed};
use thalweg_tests::{Batch, Conn, Node, target, unique, until_value};
use uuid::Uuid;

const NOTHING: [&str; 0] = [];

fn setup() -> (Conn, String, Producer) {
    let target = target();
    let mut conn = target.conn();
    for key_type in [0, 1] {
        let find = FindCoordinatorRequest::default().with_key(text("any")).with_key_type(key_type);
        assert_eq!(until_value("a coordinator", || conn.call(2, &find).error_code, |code| *code != 15), 0);
    }
    let (topic, producer) = (target.topic(&mut conn), Producer::new(&mut conn));
    (conn, topic, producer)
}

fn latest_committed(conn: &mut Conn, topic: &str) -> i64 {
    let partition = ListOffsetsPartition::default().with_timestamp(-1);
    let topic = ListOffsetsTopic::default().with_name(topic_name(topic)).with_partitions(vec![partition]);
    let request =
        ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_isolation_level(1).with_topics(vec![topic]);
    conn.call(7, &request).topics[0].partitions[0].offset
}

#[test]
fn the_older_protocol_commits_and_aborts() {
    let (conn, topic, producer) = &mut setup();
    for (sequence, (value, commit)) in (0..).zip([("a", true), ("b", false), ("c", true)]) {
        assert_eq!(producer.add(conn, 0, topic, &[0]), [0]);
        assert_eq!(producer.add(conn, 3, topic, &[0]), [0], "added twice");
        assert_eq!(producer.send(conn, 7, topic, sequence, value), 0);
        assert_eq!(producer.send(conn, 7, topic, sequence, value), 0, "a duplicate");
        assert_eq!(latest_committed(conn, topic), i64::from(sequence) * 2);
        assert_eq!([commit, commit, !commit].map(|commit| producer.end(conn, 1, commit)), [0, 0, 48]);
    }
    assert_eq!(committed(conn, topic, 0, 6), ["a", "c"]);
}

#[test]
fn the_second_version_adds_partitions_and_refuses_a_late_batch() {
    let (conn, topic, producer) = &mut setup();
    let request =
        ApiVersionsRequest::default().with_client_software_name(text("a")).with_client_software_version(text("1"));
    let features = conn.call(4, &request).finalized_features;
    assert!(features.iter().any(|feature| &*feature.name == "transaction.version" && feature.max_version_level == 2));
    let late = producer.clone();
    assert_eq!(producer.send(conn, 12, topic, 0, "aborted"), 0);
    assert_eq!((producer.end(conn, 5, false), producer.epoch), (0, late.epoch + 1));
    assert_eq!(producer.send(conn, 12, topic, 0, "committed"), 0);
    assert_eq!(late.send(conn, 12, topic, 1, "late"), 47);
    assert_eq!(producer.end(conn, 5, true), 0);
    assert_eq!(committed(conn, topic, 0, 4), ["committed"]);
}

#[test]
fn a_write_outside_a_transaction_is_refused() {
    let (conn, topic, producer) = &mut setup();
    assert_eq!([10, 11].map(|version| producer.send(conn, version, topic, 0, "early")), [48, 120]);
    assert_eq!(producer.add(conn, 3, topic, &[0, 7]), [55, 3]);
    assert_eq!(producer.send(conn, 10, topic, 0, "early"), 48);
    assert_eq!(producer.add(conn, 3, topic, &[0]), [0]);
    assert_eq!(producer.send(conn, 10, topic, 0, "a"), 0);
    let unnamed = producer.request(topic, 1, "unnamed").with_transactional_id(None);
    assert_eq!(conn.call(10, &unnamed).responses[0].partition_responses[0].error_code, 53);
    let plain = Batch::values(&["plain"]).producer(producer.id.0, producer.epoch, 1);
    assert_eq!(produce(conn, topic, plain.encode()).error_code, 48);
    assert_eq!(producer.end(conn, 3, true), 0);
    assert_eq!(committed(conn, topic, 0, 2), ["a"]);
    assert_eq!(producer.send(conn, 10, topic, 1, "late"), 48);
    let unknown = Producer { name: Producer::uninitialized().name, ..producer.clone() };
    assert_eq!(unknown.send(conn, 10, topic, 1, "unknown"), 49);
    assert_eq!(read_committed().one(conn, topic, 0).high_watermark, 2);
}

#[test]
fn a_fenced_producer_gets_the_code_of_its_version() {
    let (conn, topic, old) = &mut setup();
    let untouched = target().topic(conn);
    assert_eq!(old.send(conn, 12, topic, 0, "old"), 0);
    old.successor(conn);
    assert_eq!([&*topic, &untouched].map(|topic| old.send(conn, 12, topic, 1, "fenced")), [47, 47]);
    assert_eq!([1, 2].map(|version| old.add(conn, version, topic, &[0])[0]), [47, 90]);
    assert_eq!([1, 2].map(|version| old.add_group(conn, version, "g")), [47, 90]);
    assert_eq!([1, 2, 5].map(|version| old.end(conn, version, true)), [47, 90, 90]);
    assert_eq!([3, 4].map(|version| old.init(conn, version, 60_000)), [47, 90]);
    assert_eq!(old.stage_offset(conn, 5, &unique("g"), topic, 1), 47);
    assert_eq!(committed(conn, topic, 0, 2), NOTHING);
}

#[test]
fn init_checks_the_timeout_and_bumps_the_epoch() {
    let (conn, ..) = &mut setup();
    let mut producer = Producer::uninitialized();
    assert_eq!([-1, 0, 900_001, 900_000].map(|timeout_ms| producer.init(conn, 0, timeout_ms)), [50, 50, 50, 0]);
    let id = producer.id;
    assert_eq!((producer.init(conn, 3, 1000), producer.id, producer.epoch), (0, id, 1));
}

#[test]
fn a_transaction_that_times_out_is_aborted() {
    // The timeout runs while the partition is added, so a slow disk needs a longer one to write at all.
    let attempt = |timeout_ms| {
        let (mut conn, topic, mut producer) = setup();
        assert_eq!(producer.init(&mut conn, 4, timeout_ms), 0);
        let code = producer.send(&mut conn, 12, &topic, 0, "slow");
        (code == 0).then_some((conn, topic, producer))
    };
    let (conn, topic, producer) = &mut [2_000, 8_000, 32_000].into_iter().find_map(attempt).unwrap();
    assert_eq!(committed(conn, topic, 0, 2), NOTHING);
    assert_eq!(producer.send(conn, 12, topic, 1, "late"), 47);
    assert_ne!(producer.end(conn, 5, true), 0);
}

#[test]
fn pipelined_batches_keep_their_order_during_verification() {
    let (conn, topic, producer) = &mut setup();
    let values: Vec<String> = (0..20).map(|number| number.to_string()).collect();
    let ids: Vec<i32> =
        (0..).zip(&values).map(|(sequence, value)| conn.send(12, &producer.request(topic, sequence, value))).collect();
    for id in ids {
        assert_eq!(conn.receive::<ProduceRequest>(12, id).responses[0].partition_responses[0].error_code, 0);
    }
    assert_eq!(producer.end(conn, 5, true), 0);
    assert_eq!(committed(conn, topic, 0, 21), values);
}

#[test]
fn a_batch_does_not_overtake_one_whose_verification_failed() {
    let (conn, topic, producer) = &mut setup();
    assert_eq!(producer.send(conn, 9, topic, 0, "a"), 48);
    assert_eq!(producer.add(conn, 3, topic, &[0]), [0]);
    assert_eq!([1, 0, 1].map(|sequence| producer.send(conn, 9, topic, sequence, "a")), [45, 0, 0]);
    assert_eq!(Producer::new(conn).send(conn, 12, topic, 1, "b"), 45);
}

#[test]
fn a_batch_does_not_overtake_one_that_was_refused_before_verification() {
    let Some(node) = Node::own(&[]) else { return };
    let conn = &mut node.conn();
    let producer = Producer::new(conn);
    assert_eq!(producer.send(conn, 9, "t", 0, "a"), 3);
    assert_eq!(create_topic(conn, "t", 1, &[]).error_code, 0);
    assert_eq!(producer.add(conn, 3, "t", &[0]), [0]);

    assert_eq!(conn.call(9, &producer.request("t", 1, "b")).responses[0].partition_responses[0].error_code, 19);
    assert_eq!([0, 1].map(|sequence| producer.send(conn, 9, "t", sequence, "a")), [0, 0]);
}

#[test]
fn a_commit_wakes_a_waiting_fetch() {
    let (conn, topic, producer) = &mut setup();
    assert_eq!(producer.send(conn, 12, topic, 0, "a"), 0);
    append(conn, topic, Batch::values(&["plain"]).encode());
    let mut reader = target().conn();
    let id =
        reader.send(12, &Fetch { max_wait_ms: 600_000, ..read_committed() }.request(topic, Uuid::nil(), &[(0, 0)]));
    assert_eq!(committed(conn, topic, 0, 0), NOTHING);
    assert_eq!(producer.end(conn, 5, true), 0);
    assert_eq!(reader.receive::<FetchRequest>(12, id).responses[0].partitions[0].last_stable_offset, 3);
}

#[test]
fn a_batch_that_the_broker_rewrites_stays_transactional() {
    let (conn, _, producer) = &mut setup();
    let topic =
        target().topic_with(conn, 1, &[("compression.type", "zstd"), ("message.timestamp.type", "LogAppendTime")]);
    assert_eq!(producer.send(conn, 12, &topic, 0, "a"), 0);
    assert_eq!(producer.end(conn, 5, false), 0);
    assert_eq!(committed(conn, &topic, 0, 2), NOTHING);
}

#[test]
fn deleting_the_start_of_an_open_transaction_keeps_the_rest_hidden() {
    let (conn, topic, producer) = &mut setup();
    assert_eq!([0, 1].map(|sequence| producer.send(conn, 12, topic, sequence, "a")), [0, 0]);
    let partitions = vec![DeleteRecordsPartition::default().with_offset(1)];
    let topics = vec![DeleteRecordsTopic::default().with_name(topic_name(topic)).with_partitions(partitions)];
    conn.call(2, &DeleteRecordsRequest::default().with_topics(topics).with_timeout_ms(30_000));
    assert_eq!(latest_committed(conn, topic), 1, "not below the log start");
    assert_eq!(producer.end(conn, 5, false), 0);
    assert_eq!(committed(conn, topic, 1, 3), NOTHING);
}

#[test]
fn a_deleted_topic_does_not_block_the_transaction() {
    let (conn, topic, producer) = &mut setup();
    let deleted = target().topic(conn);
    assert_eq!([&*topic, &deleted].map(|topic| producer.send(conn, 12, topic, 0, "a")), [0, 0]);
    assert_eq!(delete_topic(conn, &deleted), 0);
    assert_eq!(producer.end(conn, 5, true), 0);
    assert_eq!(producer.send(conn, 12, topic, 0, "next"), 0);
    assert_eq!(committed(conn, topic, 0, 2), ["a"]);
}

#[test]
fn offsets_take_effect_with_the_commit() {
    let (conn, topic, producer) = &mut setup();
    let (group, topic) = (unique("g"), &*topic);
    let fetch = |conn: &mut Conn, is_stable| {
        let topics =
            vec![OffsetFetchRequestTopic::default().with_name(topic_name(topic)).with_partition_indexes(vec![0])];
        let request = OffsetFetchRequest::default().with_group_id(group_id(&group)).with_topics(Some(topics));
        let partition = conn.call(7, &request.with_require_stable(is_stable)).topics.remove(0).partitions.remove(0);
        (partition.error_code, partition.committed_offset)
    };
    let stable = |conn: &mut Conn| until_value("stable offsets", || fetch(conn, true), |(code, _)| *code != 88);
    assert_eq!([3, 4].map(|version| producer.stage_offset(conn, version, &group, topic, 4)), [48, 120]);
    assert_eq!(producer.add_group(conn, 0, &group), 0);
    assert_eq!([topic, "missing"].map(|topic| producer.stage_offset(conn, 0, &group, topic, 5)), [0, 3]);
    assert_eq!([fetch(conn, false), fetch(conn, true)], [(0, -1), (88, -1)]);
    assert_eq!((producer.end(conn, 3, true), stable(conn)), (0, (0, 5)));
    assert_eq!(producer.stage_offset(conn, 5, &group, topic, 9), 0);
    assert_eq!((producer.end(conn, 5, false), stable(conn)), (0, (0, 5)));
}

#[test]
fn transactions_are_listed_and_described() {
    let (conn, topic, producer) = &mut setup();
    assert_eq!(producer.send(conn, 12, topic, 0, "a"), 0);
    let ids = vec![producer.name.clone(), Producer::uninitialized().name];
    let states = conn.call(0, &DescribeTransactionsRequest::default().with_transactional_ids(ids)).transaction_states;
    assert_eq!((&*states[0].transaction_state, &states[0].topics[0].topic), ("Ongoing", &topic_name(topic)));
    assert_eq!(states[1].error_code, 105);
    let ours = ListTransactionsRequest::default().with_producer_id_filters(vec![producer.id]);
    let matching = |pattern| ours.clone().with_transactional_id_pattern(Some(text(pattern)));
    for (request, expected) in [
        (matching("txn-.*"), (0, 1)),
        (matching("txn"), (0, 0)),
        (matching("a)(b"), (128, 0)),
        (ours.clone().with_state_filters(vec![text("Empty")]), (0, 0)),
        (ours.clone().with_duration_filter(3_600_000), (0, 0)),
    ] {
        let response = conn.call(2, &request);
        assert_eq!((response.error_code, response.transaction_states.len()), expected, "{request:?}");
    }
}

#[test]
fn an_operators_abort_ends_the_whole_transaction() {
    let (conn, topic, producer) = &mut setup();
    if target().is_kafka() {
        return println!("not run: Kafka aborts only the named partition");
    }
    let other = target().topic(conn);
    assert_eq!([&*topic, &other].map(|topic| producer.send(conn, 12, topic, 0, "a")), [0, 0]);
    assert_eq!(producer.write_marker(conn, topic, true), 42);
    assert_eq!(Producer { epoch: 9, ..producer.clone() }.write_marker(conn, topic, false), 47);
    assert_eq!(latest_committed(conn, topic), 0);
    assert_eq!(producer.write_marker(conn, topic, false), 0);
    assert_ne!(producer.end(conn, 5, true), 0);
    assert_eq!([&*topic, &other].map(|topic| committed(conn, topic, 0, 2)), [NOTHING; 2]);
}
