//! One machine or one partition is gone, and the others answer.

use std::sync::Arc;
use std::time::Duration;

use thalweg_client::consumer::topic_partition;
use thalweg_client::{Client, ClientError, Isolation, OffsetSpec};
use thalweg_model::{ErrorCode, NodeId, Offset};
use thalweg_wire::api::Api;
use thalweg_wire::codec::Message;
use thalweg_wire::messages::delete_groups::DeletableGroupResult;
use thalweg_wire::messages::find_coordinator::Coordinator;
use thalweg_wire::messages::list_groups::ListedGroup;
use thalweg_wire::messages::list_offsets::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use thalweg_wire::messages::metadata::{MetadataResponseBroker, MetadataResponsePartition};
use thalweg_wire::messages::{
    DeleteGroupsRequest, DeleteGroupsResponse, FindCoordinatorRequest, FindCoordinatorResponse, ListGroupsResponse,
    ListOffsetsResponse,
};

use super::{Fake, Reply, reply};

/// Broker 1, with one group. It leads partition 0, and the others have no leader. It lists `other` as broker 2 while
/// `is_listed`.
async fn survivor(other: &Fake, is_listed: fn(&Fake) -> bool) -> Arc<Fake> {
    let port = other.port;
    Fake::start(move |fake, header, body| match header.api {
        Api::Metadata => {
            let mut metadata = fake.metadata(header, body);
            let second = MetadataResponseBroker { node_id: 2, port, ..metadata.brokers[0].clone() };
            metadata.brokers.extend(is_listed(fake).then_some(second));
            let leaderless =
                |partition_index| MetadataResponsePartition { partition_index, leader_id: -1, ..Default::default() };
            metadata.topics.iter_mut().for_each(|topic| topic.partitions.extend((1..100).map(leaderless)));
            reply(header, &metadata)
        }
        Api::ListGroups => {
            reply(header, &ListGroupsResponse { groups: vec![ListedGroup::default()], ..Default::default() })
        }
        Api::ListOffsets => {
            let partitions = vec![ListOffsetsPartitionResponse { offset: 7, ..Default::default() }];
            let topics = vec![ListOffsetsTopicResponse { name: "t".into(), partitions }];
            reply(header, &ListOffsetsResponse { topics, ..Default::default() })
        }
        _ => fake.default_reply(header, body),
    })
    .await
}

/// A client whose timeouts never end a wait.
async fn connect(bootstrap: &[&Fake]) -> Client {
    let mut config = bootstrap[0].config().request_timeout(Duration::from_secs(3_600));
    config.connect_timeout = config.request_timeout;
    config.bootstrap = bootstrap.iter().map(|fake| fake.address.clone()).collect();
    in_time(Client::connect(config)).await.unwrap()
}

async fn in_time<T>(call: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(60), call).await.expect("it waits for what is gone")
}

#[tokio::test]
async fn a_silent_bootstrap_address_is_overtaken() {
    let silent = Fake::start(|_, _, _| Reply::Nothing).await;
    let living = survivor(&silent, |_| false).await;
    assert_eq!(connect(&[&silent, &living]).await.metadata().brokers.len(), 1);
}

/// Method: broker 2 falls silent before or after the handshake, and is fenced once the listing has begun.
#[tokio::test]
async fn groups_are_listed_as_soon_as_a_silent_broker_is_fenced() {
    for shakes_hands in [false, true] {
        let silent = Fake::start(move |fake, header, body| match header.api {
            Api::ApiVersions if shakes_hands => fake.default_reply(header, body),
            _ => Reply::Nothing,
        })
        .await;
        let living = survivor(&silent, |fake| fake.count(Api::ListGroups) == 0).await;
        let admin = connect(&[&living]).await.admin();
        assert_eq!(in_time(admin.groups()).await.unwrap().len(), 1);
        assert_eq!(living.count(Api::ListGroups), 2, "the survivor may have taken over groups");
    }
}

#[tokio::test]
async fn a_broker_that_fails_is_named_beside_the_groups_of_the_others() {
    let failing = Fake::start(|_, _, _| Reply::Close).await;
    let living = survivor(&failing, |_| true).await;
    let listed = connect(&[&living]).await.admin().available_groups(Duration::ZERO).await.unwrap();
    assert_eq!((listed.found.len(), Vec::from_iter(listed.missing.into_keys())), (1, vec![NodeId(2)]));
}

#[tokio::test]
async fn partitions_without_a_leader_hide_no_other_and_share_a_request_for_metadata() {
    let gone = Fake::start(|_, _, _| Reply::Close).await;
    let living = survivor(&gone, |_| false).await;
    let client = connect(&[&living]).await;
    let tp = |index| topic_partition("t", index).unwrap();
    let specs = (0..100).map(|index| (tp(index), OffsetSpec::Latest)).collect();

    let listed = in_time(client.list_available_offsets(&specs, Isolation::default(), Duration::ZERO)).await.unwrap();
    assert_eq!((listed.found[&tp(0)].offset, listed.missing.len()), (Offset(7), 99));
    assert_eq!(listed.missing[&tp(1)], ClientError::NoLeader { topic: "t".into(), partition: 1 });
    assert!(living.count(Api::Metadata) < 50);
}

#[tokio::test]
async fn only_the_group_whose_coordinator_is_not_ready_is_asked_for_again() {
    let fake = Fake::start(|fake, header, body| match header.api {
        Api::FindCoordinator => {
            let keys = FindCoordinatorRequest::decode_body(body, header.api_version).unwrap().coordinator_keys;
            let found =
                |key| Coordinator { key, node_id: 1, host: "127.0.0.1".into(), port: fake.port, ..Default::default() };
            reply(
                header,
                &FindCoordinatorResponse { coordinators: keys.into_iter().map(found).collect(), ..Default::default() },
            )
        }
        Api::DeleteGroups => {
            let result = |group_id: String| {
                let code = match (group_id.as_str(), fake.count(Api::DeleteGroups)) {
                    ("late", 1) => ErrorCode::CoordinatorNotAvailable,
                    ("late", _) | (_, 1) => ErrorCode::None,
                    _ => ErrorCode::GroupIdNotFound,
                };
                DeletableGroupResult { group_id, error_code: code.code(), ..Default::default() }
            };
            let ids = DeleteGroupsRequest::decode_body(body, header.api_version).unwrap().groups_names;
            reply(
                header,
                &DeleteGroupsResponse { results: ids.into_iter().map(result).collect(), ..Default::default() },
            )
        }
        _ => fake.default_reply(header, body),
    })
    .await;
    let deleted = in_time(connect(&[&fake]).await.admin().delete_groups(&["late".into(), "ready".into()])).await;
    assert!(deleted["late"].is_ok() && deleted["ready"].is_ok(), "{deleted:?}");
}
