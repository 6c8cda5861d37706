//! The records that a whole broker keeps across restarts, power cuts, a full disk and a failed disk.

use std::io::ErrorKind;
use std::sync::Arc;

use crate::support::{Client, Cluster, batch, fetch, produce, within};
use thalweg_model::{ErrorCode, Timestamp};
use thalweg_wire::messages::CreateTopicsRequest;
use thalweg_wire::messages::create_topics::{CreatableTopic, CreatableTopicConfig};
use thalweg_world::Clock;
use thalweg_world::disk::{Fault, Operation, SimDisk, Survival};

/// Goal: a clean stop loses nothing and the next run serves the same records. Method: one disk, two runs.
#[tokio::test(flavor = "multi_thread")]
async fn records_and_topics_are_there_after_a_clean_restart() {
    let cluster = Cluster::start().await;
    let disk = SimDisk::new();
    let broker = cluster.broker(Arc::new(disk.clone()), &[]).await;
    let mut client = Client::connect(&broker).await;
    client.topic("t").await;
    assert_eq!(client.produce(&produce("t", -1, batch(&["a", "b"]))).await, (ErrorCode::None, 0));
    let (_, _, before) = client.fetch(&fetch("t", 0, 0)).await;
    drop(client);
    broker.shutdown().await;

    let broker = cluster.broker(Arc::new(disk), &[]).await;
    let mut client = Client::connect(&broker).await;
    let (error, high_watermark, records) = client.fetch(&fetch("t", 0, 0)).await;
    assert_eq!((error, high_watermark), (ErrorCode::None, 2));
    assert_eq!(records, before);
    assert_eq!(client.produce(&produce("t", -1, batch(&["c"]))).await, (ErrorCode::None, 2));
}

/// Goal: an acknowledged record survives a power cut that takes everything unsynced (REPLICATION 3.8). Method: cut the
/// disk's power right after the answer, open what is left.
#[tokio::test(flavor = "multi_thread")]
async fn an_acknowledged_record_survives_a_power_cut() {
    for acks in [1, -1] {
        let cluster = Cluster::start().await;
        let disk = SimDisk::new();
        let broker = cluster.broker(Arc::new(disk.clone()), &[]).await;
        let mut client = Client::connect(&broker).await;
        client.topic("t").await;
        assert_eq!(client.produce(&produce("t", acks, batch(&["a", "b"]))).await, (ErrorCode::None, 0));
        let after = disk.crash(&mut |_| Survival::Lost);
        drop(client);
        broker.shutdown().await;

        let broker = cluster.broker(Arc::new(after), &[]).await;
        let mut client = Client::connect(&broker).await;
        assert_eq!(client.latest("t").await, 2, "acks={acks}");
    }
}

/// Goal: a full disk refuses produces with a retriable error, serves reads, and heals (REPLICATION G8).
#[tokio::test(flavor = "multi_thread")]
async fn below_the_reserve_produces_are_refused_and_reads_go_on_until_space_returns() {
    let cluster = Cluster::start().await;
    let disk = SimDisk::new();
    let broker = cluster.broker(Arc::new(disk.clone()), &[]).await;
    let mut client = Client::connect(&broker).await;
    client.topic("t").await;
    disk.set_free_bytes(1 << 20);
    // The first batches may still fit into the space that was granted before.
    let refused = within("a refusal", async {
        loop {
            match client.produce(&produce("t", -1, batch(&[&"x".repeat(1 << 19)]))).await {
                (ErrorCode::None, _) => {}
                refused => break refused,
            }
        }
    })
    .await;
    assert_eq!(refused, (ErrorCode::KafkaStorageError, -1));
    assert_eq!(client.fetch(&fetch("t", 0, 0)).await.0, ErrorCode::None);
    disk.set_free_bytes(1 << 40);
    assert_eq!(client.produce(&produce("t", -1, batch(&["y"]))).await.0, ErrorCode::None);
}

/// Goal: a flush that a failed disk prevents does not occupy its worker, which also serves other directories. Method:
/// records that may wait for their flush until a clock is moved by hand, and a write to the same directory that fails
/// before.
#[tokio::test(flavor = "multi_thread")]
async fn a_flush_that_falls_due_after_its_disk_failed_blocks_no_worker() {
    let cluster = Cluster::start().await;
    let disk = SimDisk::new();
    let (clock, hands) = Clock::manual(Timestamp(1_800_000_000_000));
    let broker = cluster.broker_by(clock, Arc::new(disk.clone()), &[]).await;
    let mut client = Client::connect(&broker).await;
    for name in ["waits", "fails"] {
        let config = CreatableTopicConfig { name: "durability".into(), value: Some("replicated".into()) };
        let topic =
            CreatableTopic { name: name.into(), num_partitions: 1, configs: vec![config], ..Default::default() };
        let topic = CreatableTopic { replication_factor: 1, ..topic };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 30_000, ..Default::default() };
        assert_eq!(client.call(7, &request).await.topics[0].error_code, 0);
    }
    assert_eq!(client.produce(&produce("waits", 1, batch(&["a"]))).await, (ErrorCode::None, 0));
    disk.inject(Fault { operation: Operation::Write, skip: 0, error: ErrorKind::Other, short: 0 });
    assert_eq!(client.produce(&produce("fails", 1, batch(&["b"]))).await, (ErrorCode::KafkaStorageError, -1));
    hands.advance_ms(1_000);
    let asked = async {
        for _ in 0..3 {
            assert_eq!(client.produce(&produce("waits", 1, batch(&["c"]))).await, (ErrorCode::KafkaStorageError, -1));
        }
        broker.shutdown().await;
    };
    within("the worker to answer", asked).await;
}

/// Goal: after a failed sync nothing is acknowledged from that directory, and the broker keeps running (REPLICATION
/// G2).
#[tokio::test(flavor = "multi_thread")]
async fn a_failed_sync_takes_the_directory_offline_and_answers_56() {
    let cluster = Cluster::start().await;
    let disk = SimDisk::new();
    // No other file is synced meanwhile.
    let quiet = [("replica.high.watermark.checkpoint.interval.ms", "3600000")];
    let broker = cluster.broker(Arc::new(disk.clone()), &quiet).await;
    let mut client = Client::connect(&broker).await;
    client.topic("t").await;
    disk.inject(Fault { operation: Operation::SyncData, skip: 0, error: ErrorKind::Other, short: 0 });
    assert_eq!(client.produce(&produce("t", -1, batch(&["a"]))).await, (ErrorCode::KafkaStorageError, -1));
    assert_eq!(client.produce(&produce("t", 1, batch(&["b"]))).await, (ErrorCode::KafkaStorageError, -1));
    assert_eq!(client.fetch(&fetch("t", 0, 0)).await.0, ErrorCode::KafkaStorageError);
}
