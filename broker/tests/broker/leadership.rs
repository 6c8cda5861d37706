//! Which broker serves a partition: the lease, and topics that are deleted and created again.

use std::sync::Arc;

use thalweg_model::{ErrorCode, Timestamp, TopicId};
use thalweg_wire::messages::delete_topics::DeleteTopicState;
use thalweg_wire::messages::fetch::{FetchPartition, FetchTopic};
use thalweg_wire::messages::metadata::MetadataRequestTopic;
use thalweg_wire::messages::{
    DeleteTopicsRequest, FetchRequest, FetchResponse, FindCoordinatorRequest, MetadataRequest,
};
use thalweg_world::Clock;
use thalweg_world::disk::SimDisk;

use crate::support::{Client, Cluster, batch, fetch, produce};

/// Goal: a broker whose heartbeats no longer reach the coordinator stops leading by itself (REPLICATION B4). Method: no
/// heartbeat for the length of the lease, by a clock that is moved by hand.
#[tokio::test(flavor = "multi_thread")]
async fn without_a_lease_neither_produce_nor_fetch_is_served() {
    let cluster = Cluster::start().await;
    let (clock, hands) = Clock::manual(Timestamp(1_800_000_000_000));
    let silent = [("broker.heartbeat.interval.ms", "3600000")];
    let broker = cluster.broker_by(clock, Arc::new(SimDisk::new()), &silent).await;
    let mut client = Client::connect(&broker).await;
    client.topic("t").await;
    assert_eq!(client.produce(&produce("t", -1, batch(&["a"]))).await, (ErrorCode::None, 0));
    hands.advance_ms(8_000);
    assert_eq!(client.produce(&produce("t", -1, batch(&["b"]))).await, (ErrorCode::None, 1));
    hands.advance_ms(200);
    assert_eq!(client.produce(&produce("t", -1, batch(&["c"]))).await, (ErrorCode::NotLeaderOrFollower, -1));
    assert_eq!(client.fetch(&fetch("t", 0, 0)).await.0, ErrorCode::NotLeaderOrFollower);
    // It does not name itself as the leader either.
    let topics = vec![MetadataRequestTopic { name: Some("t".to_owned()), ..Default::default() }];
    let metadata = client.call(9, &MetadataRequest { topics: Some(topics), ..Default::default() }).await;
    let partition = &metadata.topics[0].partitions[0];
    assert_eq!((partition.leader_id, partition.error_code), (-1, ErrorCode::LeaderNotAvailable.code()));
    let found = client.call(3, &FindCoordinatorRequest { key: "g".to_owned(), ..Default::default() }).await;
    assert_eq!(found.error_code, ErrorCode::CoordinatorNotAvailable.code());
}

/// Goal: no client keeps asking a broker that cannot learn the new leaders. Method: as above, beside a second broker.
#[tokio::test(flavor = "multi_thread")]
async fn without_a_lease_only_new_connections_get_metadata() {
    let cluster = Cluster::start().await;
    let _other = cluster.broker(Arc::new(SimDisk::new()), &[]).await;
    let (clock, hands) = Clock::manual(Timestamp(1_800_000_000_000));
    let silent = [("broker.heartbeat.interval.ms", "3600000")];
    let broker = cluster.broker_by(clock, Arc::new(SimDisk::new()), &silent).await;
    let mut client = Client::connect(&broker).await;
    hands.advance_ms(9_000);
    client.call(9, &MetadataRequest::default()).await;
    hands.advance_ms(2_000);
    client.send(9, &MetadataRequest::default()).await;
    assert_eq!(client.frame().await, None);
    Client::connect(&broker).await.call(9, &MetadataRequest::default()).await;
}

async fn fetch_by_id(client: &mut Client, topic_id: TopicId) -> (ErrorCode, usize) {
    let partition = FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() };
    let topics = vec![FetchTopic { topic_id, partitions: vec![partition], ..Default::default() }];
    let response: FetchResponse = client.call(13, &FetchRequest { topics, ..Default::default() }).await;
    let partition = &response.responses[0].partitions[0];
    let bytes = partition.records.as_ref().map_or(0, |records| records.len());
    (ErrorCode::from_code(partition.error_code).unwrap(), bytes)
}

/// Goal: a topic that is deleted and created again is another topic. Method: ask for the old id.
#[tokio::test(flavor = "multi_thread")]
async fn a_recreated_topic_starts_empty_and_the_old_id_is_unknown() {
    let cluster = Cluster::start().await;
    let broker = cluster.broker(Arc::new(SimDisk::new()), &[]).await;
    let mut client = Client::connect(&broker).await;
    let old = client.topic("t").await;
    client.produce(&produce("t", -1, batch(&["a"]))).await;
    assert!(fetch_by_id(&mut client, old).await.1 > 0);
    let topics = vec![DeleteTopicState { topic_id: old, ..Default::default() }];
    let deleted = client.call(6, &DeleteTopicsRequest { topics, timeout_ms: 10_000, ..Default::default() }).await;
    assert_eq!(deleted.responses[0].error_code, 0);
    let new = client.topic("t").await;
    assert_ne!(old, new);
    assert_eq!(fetch_by_id(&mut client, new).await, (ErrorCode::None, 0));
    assert_eq!(fetch_by_id(&mut client, old).await.0, ErrorCode::UnknownTopicId);
    assert_eq!(client.produce(&produce("t", -1, batch(&["b"]))).await, (ErrorCode::None, 0));
}
