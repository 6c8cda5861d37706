//! Brokers and coordinators that do not belong together: each broker stops with the reason and the remedy, and damages
//! nothing.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use thalweg_broker::{Broker, Readiness};
use thalweg_coordinator::{Coordinator, CoordinatorConfig, MemStore};
use thalweg_model::ErrorCode;
use thalweg_world::Clock;
use thalweg_world::disk::{Disk, OpenMode, SimDisk};

use crate::support::{Client, Cluster, batch, fetch, produce};

fn start(cluster: &Cluster, disk: &SimDisk) -> Broker {
    let properties = [("broker.session.timeout.ms", "1000"), ("broker.heartbeat.interval.ms", "50")];
    cluster.broker_of(None, vec![PathBuf::from("/data")], Clock::real(), Arc::new(disk.clone()), &properties)
}

/// The reason with which the broker fails.
async fn reason(broker: &Broker) -> String {
    match broker.ready().wait_for(|now| matches!(now, Readiness::Failed(_))).await.as_deref() {
        Ok(Readiness::Failed(reason)) => reason.clone(),
        other => panic!("{other:?}"),
    }
}

async fn is_ready(broker: &Broker) {
    let mut ready = broker.ready();
    let end = ready.wait_for(|now| matches!(now, Readiness::Ready | Readiness::Failed(_))).await.unwrap().clone();
    assert_eq!(end, Readiness::Ready);
}

/// A broker with one record on its disk.
async fn with_a_record(cluster: &Cluster) -> (Broker, SimDisk) {
    let disk = SimDisk::new();
    let broker = start(cluster, &disk);
    is_ready(&broker).await;
    let mut client = Client::connect(&broker).await;
    client.topic("t").await;
    assert_eq!(client.produce(&produce("t", -1, batch(&["a"]))).await, (ErrorCode::None, 0));
    (broker, disk)
}

/// Goal: a copy of a broker's directories is not accepted as its next incarnation, either beside it or after it.
/// Method: the copy starts while the original runs. Then the original stops, and the copy, which has the same
/// incarnation number, starts before it.
#[tokio::test(flavor = "multi_thread")]
async fn a_cloned_data_directory_is_refused() {
    let cluster = Cluster::start().await;
    let (first, disk) = with_a_record(&cluster).await;
    let copy = disk.fork();
    let clone = start(&cluster, &copy);
    let said = reason(&clone).await;
    assert!(said.contains("alive in another process") && said.contains("of its own"), "{said}");
    clone.abandon().await;
    let mut client = Client::connect(&first).await;
    assert_eq!(client.produce(&produce("t", -1, batch(&["b"]))).await, (ErrorCode::None, 1));
    first.shutdown().await;

    let second = start(&cluster, &disk);
    is_ready(&second).await;
    // The copy now has the same incarnation number as the original.
    let clone = start(&cluster, &copy);
    let said = reason(&clone).await;
    assert!(said.contains("alive in another process"), "{said}");
    clone.abandon().await;
    second.abandon().await;
    let later = start(&cluster, &copy.fork());
    is_ready(&later).await;
    let registered = later.services().image().partition("t", thalweg_model::PartitionIndex(0)).unwrap().clone();
    assert_eq!((registered.leader, registered.lost.len()), (None, 1), "it lacks what was written since it was copied");
}

/// Goal: coordinators that have lost their data do not make brokers delete theirs. Method: a coordinator without data takes the
/// place of the first while a broker runs; then the broker is started again.
#[tokio::test(flavor = "multi_thread")]
async fn coordinators_that_come_back_empty_are_refused_and_nothing_is_deleted() {
    let mut cluster = Cluster::start().await;
    let (broker, disk) = with_a_record(&cluster).await;
    let config = CoordinatorConfig { listen: cluster.coordinator.local_addr(), ..CoordinatorConfig::default() };
    cluster.coordinator.shutdown().await;
    cluster.coordinator = Coordinator::start(config, Arc::new(MemStore::new()), Clock::real()).await.unwrap();
    let said = reason(&broker).await;
    assert!(said.contains("the coordinators are those of cluster") && said.contains("bring"), "{said}");
    broker.abandon().await;
    let again = start(&cluster, &disk);
    let said = reason(&again).await;
    assert!(said.contains("the coordinators are those of cluster") && said.contains("bring"), "{said}");
    again.abandon().await;
    assert!(disk.open(Path::new("/data/t-0/00000000000000000000.log"), OpenMode::Read).unwrap().len().unwrap() > 0);
}

/// Goal: another cluster at one of the coordinators' addresses neither stops a broker nor gets its requests. Method: the
/// stranger is the first address, at a start with data and at a start with a new directory.
#[tokio::test(flavor = "multi_thread")]
async fn a_coordinator_of_another_cluster_is_passed_over() {
    let (cluster, stranger) = (Cluster::start().await, Cluster::start().await);
    let (broker, disk) = with_a_record(&cluster).await;
    let mut config = broker.services().config.clone();
    broker.shutdown().await;
    config.coordinators.insert(0, stranger.coordinator.local_addr().to_string());
    for (disk, topic) in [(disk, "first"), (SimDisk::new(), "second")] {
        let cluster_id = cluster.coordinator.cluster_id();
        let broker = Broker::start(config.clone(), Arc::new(disk), Clock::real(), None, cluster_id).unwrap();
        is_ready(&broker).await;
        Client::connect(&broker).await.topic(topic).await;
        assert!(cluster.coordinator.shared().machine().state().topic(topic).is_some());
        broker.shutdown().await;
    }
    assert_eq!(stranger.coordinator.shared().machine().state().brokers().count(), 0);
}

/// Goal: coordinators that were restored from an older copy are refused by brokers with newer metadata. Method: the
/// broker's directory stores an index that the coordinators have not reached.
#[tokio::test(flavor = "multi_thread")]
async fn coordinators_older_than_a_brokers_directories_are_refused() {
    let cluster = Cluster::start().await;
    let (broker, disk) = with_a_record(&cluster).await;
    broker.shutdown().await;
    let path = Path::new("/data/thalweg.registration");
    let known = String::from_utf8(disk.contents(path).unwrap()).unwrap();
    let newer: String = known
        .lines()
        .map(|line| match line.split_once('=') {
            Some(("metadata.index", _)) => "metadata.index=1000000\n".to_owned(),
            _ => format!("{line}\n"),
        })
        .collect();
    let copy = disk.fork();
    copy.corrupt(path, |bytes| *bytes = newer.into_bytes()).unwrap();
    let refused = start(&cluster, &copy);
    let said = reason(&refused).await;
    assert!(said.contains("entry 1000000") && said.contains("restored from an older copy"), "{said}");
    refused.abandon().await;
    let broker = start(&cluster, &disk);
    is_ready(&broker).await;
    let mut client = Client::connect(&broker).await;
    assert_eq!(client.fetch(&fetch("t", 0, 0)).await.0, ErrorCode::None);
}
