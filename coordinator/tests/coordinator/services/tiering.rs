//! The Tiering service, and its records in the feed, the store and backups.

use thalweg_coordinator::shell::backup::Registries;
use thalweg_proto::BUCKET_URL_KEY;
use thalweg_proto::v1::Record;
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::tiering_client::TieringClient;

use super::*;

const URL: &str = "file:///bucket";

async fn set_bucket(channel: &Channel) -> KafkaError {
    let set = |(key, value): (&str, &str)| ConfigChange { key: key.into(), op: 0, value: Some(value.into()) };
    let changes = [(BUCKET_URL_KEY, URL), ("log.remote.storage.enable", "true")].map(set).into();
    let resources = vec![ConfigResource { kind: 4, changes, ..Default::default() }];
    let request = AlterConfigsRequest { resources, validate_only: false, ..Default::default() };
    let response = AdminClient::new(channel.clone()).alter_configs(request).await.unwrap();
    response.into_inner().resources.remove(0).error.unwrap()
}

/// The log start of each head. Fails if a head precedes its topic.
fn log_starts(records: impl IntoIterator<Item = Record>) -> Vec<i64> {
    let (mut topic_ids, mut starts) = (Vec::new(), Vec::new());
    for kind in records.into_iter().filter_map(|record| record.kind).map(Kind::unwrapped) {
        if let Kind::BucketHead(head) = &kind {
            assert!(topic_ids.contains(&head.topic_id));
            starts.push(head.log_start_offset);
        } else if let Kind::Topic(topic) = kind {
            topic_ids.push(topic.topic_id);
        }
    }
    starts
}

#[tokio::test]
async fn a_head_reaches_the_feed_a_backup_and_the_next_start() {
    commit_a_head_at(Levels::ours().max).await;
}

#[tokio::test]
async fn a_head_is_stored_for_the_earlier_release_at_level_12() {
    commit_a_head_at(12).await;
}

async fn commit_a_head_at(level: u32) {
    let store = Arc::<MemStore>::default();
    let levels = Levels { max: level, ..Levels::ours() };
    let (coordinator, channel) = start_with(&store, CoordinatorConfig { levels, ..config() }).await;
    let broker = join_broker(&channel, 1).await;
    assert_eq!(set_bucket(&channel).await, KafkaError::default());
    let topic_id = create(&channel, &["t"]).await.topics.remove(0).topic_id;
    let mut tiering = TieringClient::new(channel.clone());
    for (owner, code) in [(0, 95), (1, 0)] {
        let response = tiering.claim_bucket(BucketClaim { owner, recovery_index: 0, url: URL.into() }).await.unwrap();
        assert_eq!(response.into_inner().error.unwrap().code, code);
    }
    let kind = Some(head_change::Kind::Trim(HeadTrim { log_start_offset: 7, trimmed_bytes: 0 }));
    let trim = |partition| HeadChange { topic_id: topic_id.clone(), partition, leader_epoch: 0, kind: kind.clone() };
    let request = HeadChanges { broker_id: 1, broker_epoch: broker.broker_epoch, changes: vec![trim(9), trim(1)] };
    let stale = tiering.commit_heads(HeadChanges { broker_epoch: 0, ..request.clone() }).await.unwrap().into_inner();
    assert_eq!((stale.error.unwrap().code, stale.results.len()), (77, 0));
    let HeadResults { error, index, results } = tiering.commit_heads(request).await.unwrap().into_inner();
    assert_eq!((error.unwrap().code, results.iter().map(|result| result.code).collect()), (0, vec![3, 0]));
    let fed = read_feed(&channel, broker.index, index).await;
    assert_eq!(log_starts(fed.into_iter().flat_map(|item| item.records)), [7]);

    let mut parts = tiering.backup_for_bucket(BackupRequest::default()).await.unwrap().into_inner();
    let mut file = Vec::new();
    within("the whole backup", async {
        while let Some(part) = parts.message().await.unwrap() {
            file.extend(part.bytes);
        }
    })
    .await;
    assert_eq!(log_starts(Registries::from_backup(&file[..]).unwrap().state().all_records()), [7]);
    drop((parts, tiering, channel));
    coordinator.shutdown().await;
    let stored = [values(&store, Space::Log), values(&store, Space::StateA), file];
    let has_carrier = stored.map(|bytes| String::from_utf8_lossy(&bytes).contains("thalweg.extension"));
    assert_eq!(has_carrier, [level == 12; 3]);

    let (coordinator, channel) = start(&store).await;
    let image = read_feed(&channel, 0, index).await;
    assert_eq!(log_starts(image.into_iter().flat_map(|item| item.records)), [7]);
    coordinator.shutdown().await;
}

fn values(store: &MemStore, space: Space) -> Vec<u8> {
    let mut all = Vec::new();
    let mut append = |_: &[u8], value: &[u8]| {
        all.extend_from_slice(value);
        Ok(true)
    };
    store.scan(space, &[], &mut append).unwrap();
    all
}
