//! More records than a disk syncs.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use thalweg_broker::Broker;
use thalweg_inspect::Question;
use thalweg_inspect::obstacles::{Obstacles, Resource, Saturated};
use thalweg_model::{ErrorCode, NodeId};
use thalweg_wire::messages::ProduceRequest;
use thalweg_world::disk::{Disk, OpenMode, SimDisk, WatchedDisk};
use tokio::io::AsyncWriteExt;

use crate::hanging_disk::{Gate, Hanging};
use crate::replication::Three;
use crate::support::{Client, Cluster, batch, outcome, produce, until, within};

/// Method: five large batches fill the first budget while no sync ends.
#[tokio::test(flavor = "multi_thread")]
async fn a_full_budget_delays_only_heavy_clients_and_drops_what_they_abandon() {
    let (cluster, gate) = (Cluster::start().await, Arc::new(Gate::default()));
    let broker = cluster.broker(behind(&gate, SimDisk::new()), &[NEVER_STUCK]).await;
    let stored_count = || broker.metrics().produced_records.get();
    let mut observer = Client::connect(&broker).await;
    observer.topic("t").await;
    let _opener = gate.opener();
    gate.close(true);
    let mut patient = Vec::new();
    for _ in 0..8 {
        patient.push(sending(&broker, &large(-1, 600_000)).await);
    }
    until("a full budget", || stored_count() >= 5).await;

    drop(sending(&broker, &large(0, 1)).await);
    let mut hasty = sending(&broker, &large(-1, 50)).await;
    assert_eq!(outcome(&hasty.receive(9).await.1).0, ErrorCode::RequestTimedOut);
    assert_eq!(stored_count(), 5);
    assert_eq!(within("the end of the connection", hasty.frame()).await, None, "a later batch would overtake");

    patient.push(sending(&broker, &produce("t", -1, batch(&["light"]))).await);
    until("the light record", || stored_count() == 6).await;

    within("saturation", saturated(&mut observer)).await;
    let mut leaving = sending(&broker, &large(-1, 600_000)).await;
    leaving.stream.shutdown().await.unwrap();
    assert_eq!(within("the end of the connection", leaving.frame()).await, None);
    let disk = within("saturation", saturated(&mut observer)).await;
    assert_eq!((disk.subject.as_str(), disk.clients[0].client.as_str()), ("/data", "test at 127.0.0.1"));

    gate.close(false);
    for client in &mut patient {
        assert_eq!(outcome(&within("an answer", client.receive(9)).await.1).0, ErrorCode::None);
    }
    until("the record of acks=0", || stored_count() >= 10).await;
    assert_eq!(observer.produce(&large(-1, 600_000)).await, (ErrorCode::None, 10));
}

/// Method: the first request is stored and its sync hangs; the second, on the same connection, finds the budget full.
#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_request_does_not_fail_the_stored_one_before_it() {
    let (cluster, gate) = (Cluster::start().await, Arc::new(Gate::default()));
    let broker = cluster.broker(behind(&gate, SimDisk::new()), &[NEVER_STUCK]).await;
    Client::connect(&broker).await.topic("t").await;
    let _opener = gate.opener();
    gate.close(true);
    let first = ProduceRequest { timeout_ms: 600_000, ..produce("t", -1, batch(&["light"])) };
    let mut clients = vec![sending(&broker, &first).await];
    for _ in 0..5 {
        clients.push(sending(&broker, &large(-1, 600_000)).await);
    }
    until("a full budget", || broker.metrics().produced_records.get() == 6).await;

    clients[0].send(9, &large(-1, 1)).await;
    let mut later = sending(&broker, &large(-1, 500)).await;
    assert_eq!(outcome(&later.receive(9).await.1).0, ErrorCode::RequestTimedOut);
    gate.close(false);
    assert_eq!(outcome(&clients[0].receive(9).await.1).0, ErrorCode::None);
}

/// Method: a follower's syncs hang, so nothing commits. Each request has a connection of its own.
#[tokio::test(flavor = "multi_thread")]
async fn uncommitted_bytes_are_bounded_across_connections() {
    let (three, gates) = three_behind_gates().await;
    let leader = three.leader("t").unwrap();
    let (broker, gate) = (&three.brokers[&leader], gates.iter().find(|(id, _)| **id != leader).unwrap().1);
    let _opener = gate.opener();
    gate.close(true);
    for _ in 0..8 {
        assert_eq!(Client::connect(broker).await.produce(&large(-1, 100)).await.0, ErrorCode::RequestTimedOut);
    }
    let mut patient = sending(broker, &large(-1, 600_000)).await;
    assert!(broker.metrics().produced_records.get() <= 5);

    gate.close(false);
    assert_eq!(outcome(&within("an answer", patient.receive(9)).await.1).0, ErrorCode::None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_postpones_its_syncs_never_waits_for_one() {
    let cluster = Cluster::start().await;
    let properties = [("log.durability", "replicated"), ("log.flush.interval.ms", "3600000")];
    let broker = cluster.broker(Arc::new(SimDisk::new()), &properties).await;
    let mut client = Client::connect(&broker).await;
    client.topic("t").await;
    for offset in 0..8 {
        assert_eq!(client.produce(&large(-1, 30_000)).await, (ErrorCode::None, offset));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_with_a_full_budget_pauses_only_its_heavy_partitions() {
    let (three, gates) = three_behind_gates().await;
    let leaders = [three.leader("t"), three.leader("quiet")];
    let follower = *three.brokers.keys().find(|id| !leaders.contains(&Some(**id))).unwrap();
    let copied_count = |topic| three.replica(follower, topic).view().log_end_offset().0;
    let _opener = gates[&follower].opener();
    gates[&follower].close(true);

    let (mut heavy, mut light) = (three.client_of_leader("t").await, three.client_of_leader("quiet").await);
    for offset in 0..12 {
        assert_eq!(heavy.produce(&large(1, 60_000)).await, (ErrorCode::None, offset));
        light.produce(&produce("quiet", 1, batch(&["light"]))).await;
        until("the light record", || copied_count("quiet") > offset).await;
    }
    assert!(copied_count("t") <= 5, "{}", copied_count("t"));

    gates[&follower].close(false);
    until("the rest", || copied_count("t") == 12).await;
}

/// Goal: the time of one operation does not grow with the unsynced bytes.
#[test]
fn a_large_sync_is_a_series_of_short_operations() {
    let gate = Arc::new(Gate::default());
    let disk = WatchedDisk::new(behind(&gate, SimDisk::new()), &["/data".into()]);
    disk.create_dir_all(Path::new("/data")).unwrap();
    let file = disk.open(Path::new("/data/0.log"), OpenMode::CreateNew).unwrap();
    let pieces_of = |position_mib: u64, size_mib: usize| {
        file.write_at(&vec![0; size_mib << 20], position_mib << 20).unwrap();
        file.sync_data().unwrap();
        Vec::from_iter(gate.written_out.lock().unwrap().drain(..).map(|position| position >> 20))
    };
    assert!(pieces_of(0, 2).is_empty());
    assert_eq!(pieces_of(2, 5), [2, 3, 4]);
    assert_eq!(pieces_of(1, 3), [1], "as after a truncation");
}

async fn three_behind_gates() -> (Three, BTreeMap<NodeId, Arc<Gate>>) {
    let mut three = Three { cluster: Cluster::start().await, brokers: BTreeMap::new(), disks: BTreeMap::new() };
    let mut gates = BTreeMap::new();
    for _ in 0..3 {
        let (disk, gate) = (SimDisk::new(), Arc::new(Gate::default()));
        gates.insert(three.add_behind(behind(&gate, disk.clone()), disk, &[NEVER_STUCK]).await, gate);
    }
    for topic in ["t", "quiet"] {
        three.topic(topic, &[]).await;
        three.until_in_sync(topic, 3).await;
    }
    (three, gates)
}

fn behind(gate: &Arc<Gate>, disk: SimDisk) -> Arc<dyn Disk> {
    Arc::new(Hanging { disk, gate: Arc::clone(gate), folder_gate: Arc::default() })
}

fn large(acks: i16, timeout_ms: i32) -> ProduceRequest {
    ProduceRequest { timeout_ms, ..produce("t", acks, batch(&[&"v".repeat(900_000)])) }
}

async fn sending(broker: &Broker, request: &ProduceRequest) -> Client {
    let mut client = Client::connect(broker).await;
    client.send(9, request).await;
    client
}

async fn saturated(client: &mut Client) -> Saturated {
    loop {
        let response = client.call(0, &Question::Obstacles.about("")).await;
        let report: Obstacles = serde_json::from_str(&response.document).unwrap();
        if let Some(disk) = report.saturated.into_iter().find(|one| one.resource == Resource::Disk) {
            return disk;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

const NEVER_STUCK: (&str, &str) = ("replica.lag.time.max.ms", "600000");
