//! Consumers of records that are only in the bucket.

use std::fs;

use kafka_protocol::messages::DeleteRecordsRequest;
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use tempfile::TempDir;
use thalweg_tests::batch::{Batch, Record, now_ms, read_values};
use thalweg_tests::calls::{Fetch, append, create_topic, list_offset, list_offset_at, read_from, topic_name};
use thalweg_tests::{Conn, Node, until};

use super::fixture::objects_below;

/// Topics `tiered` and `twin` have the same records. The first 10 of `tiered` are no longer on the disk.
struct Twins {
    node: Node,
    bucket: TempDir,
    first_time: i64,
}

impl Twins {
    fn start() -> Twins {
        let bucket = tempfile::tempdir().unwrap();
        let url = format!("remote.storage.url=file://{}", bucket.path().display());
        let node = Node::start(&[&url, "log.retention.check.interval.ms=100"]);
        let (mut conn, first_time) = (node.conn(), now_ms() - 60_000);
        let tiered = [
            ("remote.storage.enable", "true"),
            ("remote.upload.interval.ms", "100"),
            ("local.retention.ms", "1"),
            ("segment.bytes", "1048576"),
        ];
        for (topic, configs) in [("tiered", &tiered[..]), ("twin", &[])] {
            assert_eq!(create_topic(&mut conn, topic, 1, configs).error_code, 0);
            for number in 0..COUNT {
                let record =
                    Record::of(&format!("{number}{}", "x".repeat(200_000))).at(first_time + number * 7 % COUNT);
                append(&mut conn, topic, Batch::of(vec![record]).encode());
            }
        }
        until("the records are evicted", || special(&mut conn, -4) >= 10 && special(&mut conn, -5) == COUNT - 1);
        Twins { node, bucket, first_time }
    }
}

fn special(conn: &mut Conn, timestamp: i64) -> i64 {
    let (error, offset, ..) = list_offset_at(conn, 9, "tiered", 0, timestamp);
    assert_eq!(error, 0);
    offset
}

fn delete_records(conn: &mut Conn, topic: &str, offset: i64) {
    let partitions = vec![DeleteRecordsPartition::default().with_offset(offset)];
    let topic = DeleteRecordsTopic::default().with_name(topic_name(topic)).with_partitions(partitions);
    let response = conn.call(1, &DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(60_000));
    assert_eq!(response.topics[0].partitions[0].error_code, 0);
}

#[test]
fn records_and_timestamps_match_an_untiered_twin_across_trims() {
    let twins = Twins::start();
    let mut conn = twins.node.conn();
    for log_start in [0, 3, 9] {
        for topic in ["tiered", "twin"] {
            delete_records(&mut conn, topic, log_start);
        }
        assert_eq!(special(&mut conn, -2), log_start);
        assert!(read_from(&mut conn, "tiered", log_start) == read_from(&mut conn, "twin", log_start));
        for time in (0..=COUNT).map(|delta| twins.first_time + delta).chain([-3]) {
            assert_eq!(list_offset(&mut conn, "tiered", 0, time), list_offset(&mut conn, "twin", 0, time));
        }
    }
    assert_eq!(Fetch::default().one(&mut conn, "tiered", 8).error_code, 1);
}

/// Each wait is longer than the connection's timeout, so only a wake-up ends it in time.
#[test]
fn a_download_wakes_the_waiting_fetch() {
    let mut twins = Twins::start();
    for (min_bytes, has_session) in [(1, false), (500_000, false), (1, true)] {
        twins.node.stop();
        twins.node.restart();
        let mut conn = twins.node.conn();
        until("the partition is led", || list_offset(&mut conn, "tiered", 0, -1).0 == 0);
        let mut fetch = Fetch { min_bytes, max_wait_ms: 600_000, ..Fetch::default() };
        if has_session {
            let opened = Fetch { session_epoch: 0, ..Fetch::default() }.call(&mut conn, "tiered", &[(0, COUNT)]);
            (fetch.session_id, fetch.session_epoch) = (opened.session_id, 1);
        }
        assert!(read_values(&fetch.one(&mut conn, "tiered", 0).records.unwrap())[0].starts_with("0x"));
    }
}

#[test]
fn missing_objects_are_error_56_and_leave_the_replica_in_service() {
    let twins = Twins::start();
    let (mut conn, objects) = (twins.node.conn(), objects_below(&twins.bucket.path().join("topics")));
    let contents = Vec::from_iter(objects.iter().map(|path| fs::read(path).unwrap()));
    objects.iter().for_each(|path| fs::remove_file(path).unwrap());
    let fetch = Fetch { max_wait_ms: 600_000, ..Fetch::default() };
    assert_eq!(fetch.one(&mut conn, "tiered", 0).error_code, 56);
    assert_eq!(
        [4, 5, 6].map(|version| Fetch { version, ..fetch.clone() }.one(&mut conn, "tiered", 0).error_code),
        [6, 6, 56]
    );
    assert_eq!(special(&mut conn, -2), 0);
    objects.iter().zip(contents).for_each(|(path, bytes)| fs::write(path, bytes).unwrap());
    until("the objects are read again", || fetch.one(&mut conn, "tiered", 0).error_code == 0);
    assert_eq!(append(&mut conn, "tiered", Batch::values(&["v"]).encode()), COUNT);
    assert!(!twins.node.log().contains("a log cannot be read"));
}

const COUNT: i64 = 16;
