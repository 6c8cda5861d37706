//! Coordinators whose syncs are slow or hang, and the limit on the size of an entry.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use thalweg_coordinator::store::{Batch, Snapshots, Space, View, Visit};
use thalweg_coordinator::{KvStore, MemStore};
use thalweg_proto::v1::admin_client::AdminClient;
use thalweg_proto::v1::group_client::GroupClient;
use thalweg_proto::v1::registry_client::RegistryClient;
use thalweg_proto::v1::{CommitOffset, CommitRequest, FeedRequest, GroupCommit, TransferLeaderRequest};

use super::nodes::{Nodes, create_topic};
use crate::support::within;

/// A store whose syncs take `sync_ms`. Lowering the value also ends a sync in progress.
pub(super) struct SlowStore {
    pub store: Arc<MemStore>,
    pub sync_ms: Arc<AtomicU64>,
}

impl View for SlowStore {
    fn value(&self, space: Space, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.store.value(space, key)
    }

    fn scan(&self, space: Space, from: &[u8], visit: Visit<'_>) -> io::Result<()> {
        self.store.scan(space, from, visit)
    }

    fn last(&self, space: Space) -> io::Result<Option<(Vec<u8>, Vec<u8>)>> {
        self.store.last(space)
    }
}

impl KvStore for SlowStore {
    fn write(&self, batch: Batch) -> io::Result<()> {
        self.store.write(batch)
    }

    fn sync(&self) -> io::Result<()> {
        let started = Instant::now();
        while started.elapsed() < Duration::from_millis(self.sync_ms.load(Ordering::Relaxed)) {
            std::thread::sleep(Duration::from_millis(10));
        }
        self.store.sync()
    }

    fn view(&self) -> io::Result<Box<dyn View + '_>> {
        self.store.view()
    }

    fn snapshots(&self) -> &Snapshots {
        self.store.snapshots()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn coordinators_commit_and_fail_over_with_syncs_longer_than_the_election_timeout() {
    let mut nodes = Nodes::three().await;
    nodes.join_broker(1).await;
    nodes.sync_ms.values().for_each(|sync_ms| sync_ms.store(1_200, Ordering::Relaxed));
    nodes.create("before").await;
    nodes.kill(nodes.leader().await);
    nodes.create("after").await;
    assert_eq!(nodes.topics(nodes.leader().await), ["after", "before"]);
}

/// Goal: the response to a heartbeat, which does not wait for the disk, commits nothing (REPLICATION R1).
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_commits_before_a_follower_has_synced() {
    let nodes = Nodes::three().await;
    nodes.join_broker(1).await;
    let leader = nodes.leader().await;
    let followers = || nodes.sync_ms.iter().filter(|(id, _)| **id != leader);
    followers().for_each(|(_, sync_ms)| sync_ms.store(u64::MAX, Ordering::Relaxed));
    drop(tokio::time::timeout(Duration::from_secs(2), create_topic(nodes.channel(leader), "t".into())).await);
    assert!(nodes.topics(leader).is_empty());
    followers().for_each(|(_, sync_ms)| sync_ms.store(0, Ordering::Relaxed));
    nodes.create("t").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_disk_hangs_transfers_leadership() {
    let nodes = Nodes::three().await;
    let leader = nodes.leader().await;
    let mut registry = RegistryClient::new(nodes.channel(leader));
    let mut feed = registry.feed(FeedRequest::default()).await.unwrap().into_inner();
    nodes.sync_ms[&leader].store(u64::MAX, Ordering::Relaxed);
    tokio::spawn(create_topic(nodes.channel(leader), "t".into()));
    within("another leader", async {
        while [0, leader].contains(&nodes.identify(leader % 3 + 1).await.leader) {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    })
    .await;
    // The former leader cannot store the new vote. Brokers must not stay on its feed.
    within("the feed to end", async { while let Ok(Some(_)) = feed.message().await {} }).await;
    assert!(within("a refusal", registry.feed(FeedRequest::default())).await.is_err());
    nodes.sync_ms[&leader].store(0, Ordering::Relaxed);
}

/// Method: no follower can store a vote, so none ends the transfer by an election.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_transfer_fails_stands_for_election_again() {
    let nodes = Nodes::three().await;
    let leader = nodes.leader().await;
    let followers = || nodes.sync_ms.iter().filter(|(id, _)| **id != leader);
    followers().for_each(|(_, sync_ms)| sync_ms.store(u64::MAX, Ordering::Relaxed));

    let transfer = TransferLeaderRequest { to: leader % 3 + 1 };
    drop(AdminClient::new(nodes.channel(leader)).transfer_leader(transfer).await);

    within("the end of the transfer", async {
        while nodes.identify(leader).await.leader == leader {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    })
    .await;
    followers().for_each(|(_, sync_ms)| sync_ms.store(0, Ordering::Relaxed));
    nodes.leader().await;
}

/// Method: a leader that gives up does so in every attempt. A stall of the machine, which also causes an election, does not.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_stays_while_a_majority_cannot_sync() {
    for _ in 0..3 {
        if keeps_its_leader_without_syncs().await {
            return;
        }
    }
    panic!("the leader served no feed in any attempt");
}

async fn keeps_its_leader_without_syncs() -> bool {
    let nodes = Nodes::three().await;
    let leader = nodes.leader().await;
    let blocked = [leader, leader % 3 + 1];
    blocked.iter().for_each(|id| nodes.sync_ms[id].store(u64::MAX, Ordering::Relaxed));
    tokio::spawn(create_topic(nodes.channel(leader), "t".into()));
    // More than ten election timeouts.
    tokio::time::sleep(Duration::from_secs(15)).await;
    let mut registry = RegistryClient::new(nodes.channel(leader));
    let served = tokio::time::timeout(Duration::from_secs(30), async {
        while registry.feed(FeedRequest::default()).await.is_err() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    })
    .await;
    blocked.iter().for_each(|id| nodes.sync_ms[id].store(0, Ordering::Relaxed));
    served.is_ok()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_above_the_limit_is_refused_with_the_limit() {
    let nodes = Nodes::new(&[1]).started().await;
    let offset = CommitOffset { topic: "t".into(), metadata: "m".repeat(4_096), ..CommitOffset::default() };
    let commit = GroupCommit {
        group_id: "g".into(),
        generation_id: -1,
        offsets: vec![offset; 17_000],
        ..GroupCommit::default()
    };
    let response = GroupClient::new(nodes.channel(1)).commit(CommitRequest { groups: vec![commit] }).await.unwrap();
    let error = &response.get_ref().groups[0].errors[0];
    assert!(error.message.contains("the limit is 68157440"), "{error:?}");
}
