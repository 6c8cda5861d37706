//! The task against a bucket in a directory, a manual clock and a stand-in for the coordinators.

use std::sync::{Arc, Mutex};

use futures_util::stream::{self, BoxStream, StreamExt};
use prost::Message;
use thalweg_bucket::Bucket;
use thalweg_bucket::backups::list;
use thalweg_bucket::layout::topic_folder;
use thalweg_coordinator::shell::backup::Registries;
use thalweg_model::{NodeId, Timestamp, TopicId};
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::tiering_server::{Tiering, TieringServer};
use thalweg_world::clock::{Clock, ManualClock};
use tokio_stream::wrappers::TcpListenerStream;
use tonic::Request;

use super::*;
use crate::config::{BrokerConfig, Properties};
use crate::machine::image::{ImageBuilder, VERSION_FEATURE};
use crate::metrics::Metrics;

const DELAY_MS: u32 = 60_000;
const INTERVAL_MS: u32 = 300_000;
const DELETED: TopicId = TopicId([1; 16]);
const OTHER: TopicId = TopicId([2; 16]);

#[derive(Default)]
struct Coordinator {
    backup: Mutex<Vec<u8>>,
    claims: Mutex<Vec<v1::BucketClaim>>,
    forgotten: Mutex<Vec<bytes::Bytes>>,
}

type Reply<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl Tiering for Coordinator {
    type BackupForBucketStream = BoxStream<'static, Result<v1::BackupPart, Status>>;

    async fn commit_heads(&self, _: Request<v1::HeadChanges>) -> Reply<v1::HeadResults> {
        Err(Status::unimplemented("the task commits no heads"))
    }

    async fn claim_bucket(&self, request: Request<v1::BucketClaim>) -> Reply<v1::TieringResponse> {
        self.claims.lock().unwrap().push(request.into_inner());
        Ok(Response::new(v1::TieringResponse::default()))
    }

    async fn forget_topics(&self, request: Request<v1::EmptiedTopics>) -> Reply<v1::TieringResponse> {
        self.forgotten.lock().unwrap().extend(request.into_inner().topic_ids);
        Ok(Response::new(v1::TieringResponse::default()))
    }

    async fn backup_for_bucket(&self, _: Request<v1::BackupRequest>) -> Reply<Self::BackupForBucketStream> {
        let part = |bytes: &[u8]| v1::BackupPart { bytes: bytes.to_vec().into() };
        let parts: Vec<_> = self.backup.lock().unwrap().chunks(10).map(part).collect();
        Ok(Response::new(stream::iter(parts).map(Ok).boxed()))
    }
}

fn backup(index: u64) -> Vec<u8> {
    let header = v1::BackupHeader { index, record_count: 1, ..Default::default() };
    let record = v1::Record { kind: Some(Kind::Cluster(v1::ClusterRecord { cluster_id: "c".into() })) };
    let mut file = backup_file::MAGIC.to_vec();
    for frame in [header.encode_to_vec(), record.encode_to_vec()] {
        file.extend(u32::try_from(frame.len()).unwrap().to_be_bytes());
        file.extend(crc32c::crc32c(&frame).to_be_bytes());
        file.extend(frame);
    }
    file
}

struct World {
    cluster: ClusterContext,
    clock: ManualClock,
    builder: Mutex<ImageBuilder>,
    coordinator: Arc<Coordinator>,
    bucket: Bucket,
    _dir: tempfile::TempDir,
}

impl World {
    async fn unclaimed() -> World {
        let (dir, coordinator) = (tempfile::tempdir().unwrap(), Arc::<Coordinator>::default());
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let config = BrokerConfig {
            broker_id: None,
            rack: None,
            coordinators: vec![listener.local_addr().unwrap().to_string()],
            log_dirs: Vec::new(),
            listeners: Vec::new(),
            properties: Properties::default(),
        };
        let server = tonic::transport::Server::builder().add_service(TieringServer::from_arc(Arc::clone(&coordinator)));
        tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
        let (clock, manual) = Clock::manual(Timestamp(0));
        let cluster = ClusterContext::new(config, clock, Metrics::new());
        cluster.set_node_id(NodeId(1));
        let url = format!("file://{}", dir.path().display());
        let bucket = Bucket::open(&url).unwrap();
        let world = World { cluster, clock: manual, builder: Mutex::default(), coordinator, bucket, _dir: dir };
        world.apply(Kind::Cluster(v1::ClusterRecord { cluster_id: "c".into() }));
        world.apply(Kind::Feature(v1::FeatureRecord { name: VERSION_FEATURE.into(), level: 16 }));
        world.apply(Kind::Broker(v1::BrokerRecord { id: 1, ..Default::default() }));
        for (key, value) in [("remote.delete.delay.ms", DELAY_MS.to_string()), ("remote.storage.url", url)] {
            let resource = v1::config_record::Resource::Broker.into();
            let config = v1::ConfigRecord { resource, name: String::new(), key: key.into(), value: Some(value) };
            world.apply(Kind::Config(config));
        }
        *world.coordinator.backup.lock().unwrap() = backup(100);
        world
    }

    async fn claimed() -> (World, Ownership) {
        let world = World::unclaimed().await;
        world.claim(0).await;
        world.set_record(1, false);
        let own = Ownership::of(&world.cluster.next_image()).unwrap();
        (world, own)
    }

    fn apply(&self, kind: Kind) {
        let mut builder = self.builder.lock().unwrap();
        let index = builder.image().index + 1;
        builder.apply(v1::FeedItem { index, records: vec![v1::Record { kind: Some(kind) }], ..Default::default() });
        self.cluster.set_next_image(Arc::new(builder.image()));
        self.cluster.set_image(builder.image(), index);
    }

    fn set_record(&self, owner: u64, is_read_only: bool) {
        self.apply(Kind::Bucket(v1::BucketRecord { owner, recovery_index: 0, is_read_only }));
    }

    fn delete_topic(&self, index: u64) {
        let record = v1::BucketTopicRecord { topic_id: DELETED.0.to_vec().into(), index, ..Default::default() };
        self.apply(Kind::BucketTopic(record));
    }

    async fn claim(&self, recovery_index: u64) {
        owner::claim(&self.bucket, &v1::BucketOwner { cluster_id: "c".into(), recovery_index }).await.unwrap();
    }

    async fn put(&self, topic: TopicId, name: &str) {
        self.bucket.put(&format!("{}/{name}", topic_folder(topic)), vec!["x".into()]).await.unwrap();
    }

    async fn object_count(&self, topic: TopicId) -> usize {
        self.bucket.list(&topic_folder(topic), None).await.unwrap().len()
    }

    async fn backups(&self) -> Vec<u64> {
        list(&self.bucket).await.unwrap().iter().map(|id| id.index).collect()
    }

    fn problem(&self, duty: Duty) -> Option<BucketError> {
        self.cluster.bucket_status().problems.get(&duty).cloned()
    }
}

#[test]
fn a_backup_is_verified_as_the_coordinators_read_it() {
    let whole = backup(7);
    assert_eq!(Registries::from_backup(&whole[..]).unwrap().index(), 7);
    assert_eq!(backup_file::verified_index(&whole), Some(7));
    for position in 0..whole.len() {
        let mut damaged = whole.clone();
        damaged[position] ^= 1;
        assert_eq!([&damaged, &whole[..position]].map(backup_file::verified_index), [None, None], "{position}");
    }
}

#[tokio::test]
async fn the_task_claims_the_bucket_and_then_backs_up() {
    let world = World::unclaimed().await;
    assert!(matches!(world.cluster.confirm_owner().await, Err(BucketError::Unavailable(_))));
    let steps = async {
        while world.coordinator.claims.lock().unwrap().is_empty() {
            sleep(Duration::from_millis(5)).await;
        }
        assert_eq!(world.coordinator.claims.lock().unwrap()[0].owner, 1);
        assert!(world.backups().await.is_empty());
        world.set_record(1, false);
        while world.cluster.bucket_status().backed_up_at.is_none() {
            sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::select! {
        () = run(&world.cluster) => panic!("the task has ended"),
        done = tokio::time::timeout(Duration::from_secs(120), steps) => done.unwrap(),
    }
    assert_eq!((world.backups().await, world.cluster.confirm_owner().await), (vec![100], Ok(1)));
    world.set_record(1, true);
    assert!(matches!(world.cluster.confirm_owner().await, Err(BucketError::NotOwner(_))));
}

#[tokio::test]
async fn only_changed_and_complete_metadata_is_stored_and_old_backups_go() {
    let (world, own) = World::claimed().await;
    let mut backups = Backups::new(Maintenance { cluster: &world.cluster, own: &own });
    let mut step = async |file| {
        *world.coordinator.backup.lock().unwrap() = file;
        world.clock.advance_ms(INTERVAL_MS);
        backups.step().await
    };
    for index in 100..107 {
        assert_eq!(step(backup(index)).await, index);
    }
    let cut = |index| backup(index).split_last().unwrap().1.to_vec();
    // The header shows that nothing has changed, so the missing end is never read.
    assert_eq!((step(cut(106)).await, world.problem(Duty::Backup)), (106, None));
    assert_eq!(world.cluster.bucket_status().backed_up_at, Some(world.cluster.clock.wall()));
    assert_eq!(step(cut(107)).await, 106);
    assert!(world.problem(Duty::Backup).unwrap().to_string().contains("incomplete"));
    assert_eq!(world.backups().await, [102, 103, 104, 105, 106]);
    assert_eq!((step(backup(107)).await, world.problem(Duty::Backup)), (107, None));
}

#[tokio::test]
async fn a_deleted_topic_is_forgotten_only_after_a_late_upload_is_gone_too() {
    let (world, own) = World::claimed().await;
    let task = Maintenance { cluster: &world.cluster, own: &own };
    for (topic, name) in [(DELETED, "0/a"), (DELETED, "1/a"), (DELETED, "stray"), (OTHER, "0/a")] {
        world.put(topic, name).await;
    }
    world.delete_topic(50);
    assert_eq!(Vec::from_iter(deleted_topics::unknown_topics(task).await.unwrap()), [topic_folder(OTHER)]);
    let mut deletions = Deletions::new(task);
    let mut step = async |backed_up| {
        world.clock.advance_ms(DELAY_MS);
        deletions.step(backed_up).await;
        let count = world.object_count(DELETED).await;
        (count, world.coordinator.forgotten.lock().unwrap().len())
    };
    assert_eq!([step(49).await, step(49).await, step(50).await, step(50).await], [(3, 0), (3, 0), (3, 0), (0, 0)]);
    world.put(DELETED, "0/late").await;
    assert_eq!([step(50).await, step(50).await], [(0, 0), (0, 1)]);
    assert_eq!(world.object_count(OTHER).await, 1);
}

#[tokio::test]
async fn a_fenced_cluster_stores_and_deletes_nothing() {
    let (world, own) = World::claimed().await;
    let task = Maintenance { cluster: &world.cluster, own: &own };
    world.put(DELETED, "0/a").await;
    world.delete_topic(50);
    let (mut backups, mut deletions) = (Backups::new(task), Deletions::new(task));
    deletions.step(backups.step().await).await;
    world.claim(9).await;
    *world.coordinator.backup.lock().unwrap() = backup(101);
    world.clock.advance_ms(INTERVAL_MS);
    deletions.step(backups.step().await).await;
    assert_eq!((world.backups().await, world.object_count(DELETED).await), (vec![100], 1));
    for duty in [Duty::Ownership, Duty::Deletion] {
        assert!(matches!(world.problem(duty), Some(BucketError::NotOwner(_))), "{duty:?}");
    }
}

#[tokio::test]
async fn a_cluster_that_was_behind_the_buckets_backups_stores_and_deletes_nothing() {
    let (world, own) = World::claimed().await;
    let task = Maintenance { cluster: &world.cluster, own: &own };
    world.put(DELETED, "0/a").await;
    world.delete_topic(50);
    let original = thalweg_bucket::backups::BackupId { owner: 1, index: 101 };
    world.bucket.put(&original.key(), vec![backup(101).into()]).await.unwrap();
    let (mut backups, mut deletions) = (Backups::new(task), Deletions::new(task));
    for index in 100..103 {
        *world.coordinator.backup.lock().unwrap() = backup(index);
        world.clock.advance_ms(INTERVAL_MS);
        deletions.step(backups.step().await).await;
    }
    assert_eq!((world.backups().await, world.object_count(DELETED).await), (vec![101], 1));
    assert!(matches!(world.problem(Duty::Ownership), Some(BucketError::NotOwner(_))));
}
