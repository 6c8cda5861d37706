//! Lag, and offsets by topic id.

use thalweg_client::{ErrorCode, ProducerConfig, ProducerRecord, TransactionConfig, TransactionalProducer};
use thalweg_model::TopicId;
use thalweg_tests::until_async;
use thalweg_wire::messages::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use thalweg_wire::messages::offset_fetch::OffsetFetchRequestGroup;
use thalweg_wire::messages::{ApiVersionsRequest, OffsetCommitRequest, OffsetFetchRequest};
use thalweg_wire::{Message, Request};

use crate::clients::Fixture;

#[tokio::test(flavor = "multi_thread")]
async fn lag_leaves_out_deleted_records_and_a_final_marker() {
    let fixture = Fixture::start(1);
    fixture.produce("a\nb\nc\nd\n");
    fixture.cli.ok("group seek g -t t --to 1");
    fixture.assert_lag(3);
    fixture.cli.ok("topic trim t --to 3");
    fixture.assert_lag(1);

    let (client, config) = (fixture.client().await, TransactionConfig::new("id"));
    let mut producer = TransactionalProducer::init(&client, config, ProducerConfig::default()).await.unwrap();
    producer.begin().unwrap();
    producer.send(ProducerRecord::new("t").value("e")).await.unwrap().wait().await.unwrap();
    producer.commit().await.unwrap();
    until_async("the marker", async || fixture.describe()["partitions"][0]["log_end_offset"] == 6).await;
    fixture.cli.ok("group seek g --to 5");
    fixture.assert_lag(0);
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_are_committed_and_fetched_by_topic_id() {
    let fixture = Fixture::start(1);
    let (known, unknown) = (fixture.client().await.topic("t", false).await.unwrap().id, TopicId([7; 16]));
    let partitions = vec![OffsetCommitRequestPartition { committed_offset: 5, ..Default::default() }];
    let topic = |topic_id| OffsetCommitRequestTopic { topic_id, partitions: partitions.clone(), ..Default::default() };
    let commit =
        OffsetCommitRequest { group_id: "g".into(), topics: vec![topic(unknown), topic(known)], ..Default::default() };
    let results =
        call(&fixture, 10, &commit).topics.into_iter().map(|topic| (topic.topic_id, topic.partitions[0].error_code));
    assert_eq!(results.collect::<Vec<_>>(), [(unknown, ErrorCode::UnknownTopicId.code()), (known, 0)]);

    let groups = vec![OffsetFetchRequestGroup { group_id: "g".into(), topics: None, ..Default::default() }];
    let fetched = call(&fixture, 10, &OffsetFetchRequest { groups, ..Default::default() }).groups.remove(0).topics;
    assert_eq!((fetched.len(), fetched[0].topic_id, fetched[0].partitions[0].committed_offset), (1, known, 5));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_expects_another_node_must_bootstrap_again() {
    let fixture = Fixture::start(1);
    let own = fixture.client().await.metadata().cluster_id.clone();
    for (cluster_id, node_id, code) in
        [(own.clone(), 1, 0), (own, 2, 129), (Some("other".into()), 1, 129), (None, 1, 42)]
    {
        let request = ApiVersionsRequest {
            client_software_name: "a".into(),
            client_software_version: "1".into(),
            cluster_id,
            node_id,
        };
        assert_eq!(call(&fixture, 5, &request).error_code, code);
    }
}

fn call<R: Request>(fixture: &Fixture, version: i16, request: &R) -> R::Response {
    let (mut conn, mut body) = (fixture.node.conn(), bytes::BytesMut::new());
    request.encode(&mut body, version).unwrap();
    let id = conn.send_parts(R::API.code(), version, R::API.request_header_version(version), &body);
    R::Response::decode_body(&conn.receive_body(R::API.response_header_version(version), id), version).unwrap()
}
