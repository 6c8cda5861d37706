//! Replicas that leave a broker, and elections while logs are being deleted or created.

use std::path::Path;
use std::sync::Arc;

use thalweg_broker::Broker;
use thalweg_model::{ErrorCode, PartitionIndex, TopicId};
use thalweg_wire::messages::create_topics::{CreatableReplicaAssignment, CreatableTopic};
use thalweg_wire::messages::{CreateTopicsRequest, DeleteTopicsRequest};
use thalweg_world::disk::{Disk, OpenMode, SimDisk, Survival};

use crate::hanging_disk::{Gate, Hanging};
use crate::replication::Three;
use crate::support::{Client, Cluster, batch, produce, until};

async fn empty() -> Three {
    Three { cluster: Cluster::start().await, brokers: Default::default(), disks: Default::default() }
}

fn creation(name: &str, count: i32, broker_ids: &[i32]) -> CreateTopicsRequest {
    let assigned = |partition_index| CreatableReplicaAssignment { partition_index, broker_ids: broker_ids.to_vec() };
    let topic = CreatableTopic {
        name: name.to_owned(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: (0..count).map(assigned).collect(),
        ..Default::default()
    };
    CreateTopicsRequest { topics: vec![topic], timeout_ms: 30_000, ..Default::default() }
}

async fn create(through: &Broker, name: &str, count: i32, broker_ids: &[i32]) {
    let response = Client::connect(through).await.call(7, &creation(name, count, broker_ids)).await;
    assert_eq!(response.topics[0].error_code, 0, "{:?}", response.topics[0].error_message);
}

async fn delete(through: &Broker, names: &[&str]) {
    let topic_names = names.iter().map(|name| (*name).to_owned()).collect();
    let request = DeleteTopicsRequest { topic_names, timeout_ms: 30_000, ..Default::default() };
    assert!(Client::connect(through).await.call(5, &request).await.responses.iter().all(|one| one.error_code == 0));
}

/// The folders of a topic that wait neither for their removal nor for an undeletion: `live` or `stray`.
fn folders(disk: &SimDisk, topic: &str) -> Vec<&'static str> {
    let names = disk.list(Path::new("/data")).unwrap().into_iter().map(|entry| entry.name);
    let names = names.filter(|name| !name.ends_with("-delete") && !thalweg_storage::KeptLog::is_name(name));
    names
        .filter(|name| name.starts_with(&format!("{topic}-")))
        .map(|name| if name.ends_with("-stray") { "stray" } else { "live" })
        .collect()
}

fn stored_index(disk: &SimDisk) -> u64 {
    let text = String::from_utf8(disk.contents(Path::new("/data/thalweg.registration")).unwrap()).unwrap();
    text.split_once("metadata.index=").unwrap().1.trim().parse().unwrap()
}

fn local_id(broker: &Broker, topic: &str) -> Option<TopicId> {
    broker.services().partitions.partition(topic, PartitionIndex(0)).map(|partition| partition.topic_id)
}

/// Method: a broker's disk holds every creation and deletion of a folder while the leader of another topic stops. Meanwhile one of
/// the topics that wait is deleted and created again.
#[tokio::test(flavor = "multi_thread")]
async fn a_broker_leads_while_its_logs_wait_to_be_created_and_deleted() {
    let mut three = empty().await;
    let (disk, folder_gate) = (SimDisk::new(), Arc::new(Gate::default()));
    let front = Hanging { disk: disk.clone(), gate: Arc::default(), folder_gate: Arc::clone(&folder_gate) };
    let slow = three.add_behind(Arc::new(front), disk.clone(), &[("replica.lag.time.max.ms", "600000")]).await;
    let first = three.add(SimDisk::new()).await;
    create(&three.brokers[&slow], "t", 1, &[first.0, slow.0]).await;
    create(&three.brokers[&slow], "old", 3, &[slow.0]).await;
    three.until_in_sync("t", 2).await;

    folder_gate.close(true);
    let _opener = folder_gate.opener();
    delete(&three.brokers[&first], &["old"]).await;
    for name in ["old", "new", "brief"] {
        create(&three.brokers[&first], name, 1, &[slow.0]).await;
    }
    let services = Arc::clone(three.brokers[&slow].services());
    until("the new topics", || services.next_image().topic("brief").is_some()).await;
    delete(&three.brokers[&first], &["brief"]).await;
    create(&three.brokers[&first], "brief", 1, &[slow.0]).await;
    three.brokers.remove(&first).unwrap().shutdown().await;
    until("the failover", || three.leader("t") == Some(slow)).await;
    let leader = || services.image().partition("t", PartitionIndex(0)).unwrap().leader;
    until("the leader in the metadata", || leader() == Some(slow)).await;
    let mut client = Client::connect(&three.brokers[&slow]).await;
    assert_eq!(client.produce(&produce("t", 1, batch(&["a"]))).await, (ErrorCode::None, 0));
    assert!(services.image().topic("new").is_none() && folders(&disk, "old").len() == 3);

    folder_gate.close(false);
    for name in ["old", "new", "brief"] {
        until(name, || services.image().topic(name).is_some()).await;
        assert_eq!(local_id(&three.brokers[&slow], name), Some(services.image().topic(name).unwrap().id));
        assert_eq!((three.produce(name, "a").await, folders(&disk, name)), (0, vec!["live"]));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_a_wide_topic_writes_the_checkpoints_once() {
    const COUNT: i32 = 200;
    let mut three = empty().await;
    let disk = SimDisk::new();
    // Periodic checkpoints would count, too.
    let rarely = [("replica.high.watermark.checkpoint.interval.ms", "600000")];
    let id = three.add_behind(Arc::new(disk.clone()), disk.clone(), &rarely).await;
    create(&three.brokers[&id], "wide", COUNT, &[id.0]).await;
    until("the logs", || three.brokers[&id].services().image().topic("wide").is_some()).await;
    three.brokers[&id].services().dirs().unwrap().write_checkpoints();
    let before = disk.operation_count();
    delete(&three.brokers[&id], &["wide"]).await;
    until("the deletion", || folders(&disk, "wide").is_empty()).await;
    // A rename for each partition. Rewriting the checkpoints for each takes ten more operations.
    let count = disk.operation_count() - before;
    assert!(count < 6 * COUNT as u64, "{count} disk operations");
}

/// Goal: only positive evidence frees a log. Method: a stopped broker misses the deletion of four topics. One is recreated, one has
/// a damaged log, and one has a folder with an unknown topic id. Then an operator puts a deleted topic's folder back.
#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_was_away_frees_the_logs_of_deleted_topics_and_keeps_the_others() {
    let mut three = empty().await;
    let disk = SimDisk::new();
    let (away, other) = (three.add(disk.clone()).await, three.add(SimDisk::new()).await);
    let names = ["gone", "again", "damaged", "foreign"];
    for name in names {
        create(&three.brokers[&away], name, 1, &[away.0]).await;
        three.produce(name, "a").await;
    }
    three.brokers.remove(&away).unwrap().shutdown().await;
    delete(&three.brokers[&other], &names).await;
    create(&three.brokers[&other], "again", 1, &[away.0, other.0]).await;
    let disk = disk.crash(&mut |_| Survival::Kept);
    let write = |disk: &SimDisk, path: &str, bytes: &[u8]| {
        disk.create_dir_all(Path::new(path).parent().unwrap()).unwrap();
        disk.open(Path::new(path), OpenMode::CreateOrWrite).unwrap().write_at(bytes, 0).unwrap();
    };
    let saved = disk.contents(Path::new("/data/gone-0/partition.metadata")).unwrap();
    let foreign = format!("version: 0\ntopic_id: {}\n", TopicId([7; 16]));
    write(&disk, "/data/foreign-0/partition.metadata", foreign.as_bytes());
    write(&disk, "/data/damaged-0/thalweg.damaged", b"");

    let broker = three.cluster.broker(Arc::new(disk.clone()), &[]).await;
    assert_eq!(local_id(&broker, "again"), Some(broker.services().image().topic("again").unwrap().id));
    let applied = broker.services().applied_index();
    until("the deletions", || stored_index(&disk) >= applied).await;
    broker.shutdown().await;
    assert_eq!(names.map(|name| folders(&disk, name)), [vec![], vec!["live"], vec![], vec!["stray"]]);

    let disk = disk.crash(&mut |_| Survival::Kept);
    write(&disk, "/data/gone-0/partition.metadata", &saved);
    three.cluster.broker(Arc::new(disk.clone()), &[]).await.shutdown().await;
    assert_eq!(folders(&disk, "gone"), ["stray"]);
}

/// Method: the disk holds the deletion of folders. The broker starts all the same, and is then killed.
#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_is_killed_as_it_returns_frees_deleted_topics_at_its_next_start() {
    let mut three = empty().await;
    let disk = SimDisk::new();
    let (away, other) = (three.add(disk.clone()).await, three.add(SimDisk::new()).await);
    create(&three.brokers[&away], "gone", 1, &[away.0]).await;
    three.brokers.remove(&away).unwrap().shutdown().await;
    delete(&three.brokers[&other], &["gone"]).await;

    let (disk, folder_gate) = (disk.crash(&mut |_| Survival::Kept), Arc::new(Gate::default()));
    folder_gate.close(true);
    let opener = folder_gate.opener();
    let front = Hanging { disk: disk.clone(), gate: Arc::default(), folder_gate: Arc::clone(&folder_gate) };
    let killed = three.cluster.broker(Arc::new(front), &[]).await;
    let disk = disk.crash(&mut |_| Survival::Kept);
    drop(opener);
    killed.shutdown().await;
    assert_eq!(folders(&disk, "gone"), ["live"]);

    three.cluster.broker(Arc::new(disk.clone()), &[]).await.shutdown().await;
    assert_eq!(folders(&disk, "gone"), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deletion_that_a_full_disk_refuses_is_finished_at_the_next_start() {
    let mut three = empty().await;
    let (disk, folder_gate) = (SimDisk::new(), Arc::new(Gate::default()));
    let front = Hanging { disk: disk.clone(), gate: Arc::default(), folder_gate: Arc::clone(&folder_gate) };
    let often = [("replica.high.watermark.checkpoint.interval.ms", "10")];
    let full = three.add_behind(Arc::new(front), disk.clone(), &often).await;
    create(&three.brokers[&full], "gone", 1, &[full.0]).await;
    three.produce("gone", "a").await;
    *folder_gate.refusals.lock().unwrap() = Some(0);
    delete(&three.brokers[&full], &["gone"]).await;
    until("two retries", || *folder_gate.refusals.lock().unwrap() >= Some(3)).await;
    three.brokers.remove(&full).unwrap().shutdown().await;
    assert_eq!(folders(&disk, "gone"), ["live"]);

    let disk = disk.crash(&mut |_| Survival::Kept);
    three.cluster.broker(Arc::new(disk.clone()), &[]).await.shutdown().await;
    assert_eq!(folders(&disk, "gone"), [""; 0]);
}
