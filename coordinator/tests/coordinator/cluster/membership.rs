//! Which nodes a cluster admits, and which it refuses.

use thalweg_proto::v1::admin_client::AdminClient;
use thalweg_proto::v1::*;

use super::nodes::Nodes;
use crate::support::within;

pub(super) async fn described(nodes: &Nodes) -> Vec<(u64, bool)> {
    let describe =
        |channel| async move { AdminClient::new(channel).describe_coordinators(DescribeCoordinatorsRequest {}).await };
    let leader = nodes.leader().await;
    let answer = describe(nodes.channel(leader)).await.unwrap().into_inner();
    answer.nodes.iter().filter(|node| !node.spare).map(|node| (node.id, node.voter)).collect()
}

async fn add(nodes: &Nodes, id: u64) -> KafkaError {
    let address = nodes.address(id);
    let add = |channel| {
        let request = AddCoordinatorRequest { id, address: address.clone() };
        async move { AdminClient::new(channel).add_coordinator(request).await }
    };
    nodes.call(add).await.error.unwrap()
}

pub(super) async fn remove(nodes: &Nodes, id: u64) -> KafkaError {
    let remove =
        |channel| async move { AdminClient::new(channel).remove_coordinator(RemoveCoordinatorRequest { id }).await };
    nodes.call(remove).await.error.unwrap()
}

pub(super) async fn wait_for_voters(nodes: &Nodes, voters: &[u64]) {
    within("the voters", async {
        let wanted: Vec<(u64, bool)> = voters.iter().map(|id| (*id, true)).collect();
        while described(nodes).await != wanted {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    })
    .await;
}

/// Goal: one cluster, whatever the order. Method: the founder comes last; before it, no node belongs to a cluster.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_started_in_any_order_found_one_cluster() {
    let mut nodes = Nodes::new(&[1, 2, 3]);
    nodes.start(3).await;
    nodes.start(2).await;
    for id in [2, 3] {
        assert!(nodes.identify(id).await.cluster_id.is_empty(), "coordinator {id} has not waited for 1");
    }
    nodes.start(1).await;
    wait_for_voters(&nodes, &[1, 2, 3]).await;
    let clusters = [nodes.identify(1).await, nodes.identify(2).await, nodes.identify(3).await];
    assert!(!clusters[0].cluster_id.is_empty());
    assert!(clusters.iter().all(|answer| answer.cluster_id == clusters[0].cluster_id));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_node_joins_by_itself_and_replaces_one_that_is_removed() {
    let mut nodes = Nodes::three().await;
    nodes.join_broker(1).await;
    nodes.create("before").await;
    nodes.start(4).await;
    wait_for_voters(&nodes, &[1, 2, 3, 4]).await;
    assert_eq!(add(&nodes, 4).await, KafkaError::default(), "again changes nothing");

    // The leader itself is removed: another one takes over.
    let gone = nodes.leader().await;
    assert_eq!(remove(&nodes, gone).await, KafkaError::default());
    let reason = nodes.failed(gone).await;
    assert!(reason.contains("removed") && reason.contains("never used again"), "{reason}");
    let rest: Vec<u64> = [1, 2, 3, 4].into_iter().filter(|id| *id != gone).collect();
    nodes.kill(gone);
    wait_for_voters(&nodes, &rest).await;
    nodes.create("after").await;
    let leader = nodes.leader().await;
    for id in rest {
        nodes.wait_until_equal(id, leader).await;
        assert_eq!(nodes.topics(id), ["after", "before"]);
    }

    // It does not come back, neither with its data nor without.
    nodes.start(gone).await;
    assert!(nodes.failed(gone).await.contains("never used again"));
    nodes.kill(gone);
    nodes.wipe(gone);
    nodes.start(gone).await;
    let reason = nodes.failed(gone).await;
    assert!(reason.contains("never used again"), "{reason}");
    assert_eq!(remove(&nodes, 9).await.code, 127);
}

/// Goal: a node that lost its disk comes back under its id (R5). Method: every node is wiped in turn, also below the level that
/// records the new identity, and is rebuilt from the log or from a snapshot.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_node_is_rebuilt_under_its_own_id() {
    for (max, snapshot_every_entries) in [(7, 20_000), (8, 5)] {
        let mut nodes = Nodes::new(&[1, 2, 3]);
        nodes.levels = (1..=3).map(|id| (id, Levels { min: 1, max })).collect();
        nodes.snapshot_every_entries = snapshot_every_entries;
        let mut nodes = nodes.started().await;
        nodes.join_broker(1).await;
        nodes.create("kept").await;
        for id in [1, 2, 3] {
            rebuild(&mut nodes, id).await;
            assert_eq!(nodes.topics(id), ["kept"]);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_missed_a_rebuild_follows_the_rebuilt_leader() {
    let mut nodes = Nodes::new(&[1, 2, 3, 4, 5]).started().await;
    nodes.wait_until_equal(5, nodes.leader().await).await;
    nodes.kill(5);
    rebuild(&mut nodes, 2).await;
    within("2 to lead", async {
        while nodes.leader().await != 2 {
            let request = TransferLeaderRequest { to: 2 };
            nodes.call(|channel| async move { AdminClient::new(channel).transfer_leader(request).await }).await;
        }
    })
    .await;
    nodes.start(5).await;
    nodes.wait_until_equal(5, 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_put_back_from_an_old_copy_catches_up_in_an_idle_cluster() {
    let mut nodes = Nodes::three().await;
    nodes.join_broker(1).await;
    let leader = nodes.leader().await;
    let follower = leader % 3 + 1;
    let old = nodes.copy_disk(follower);
    nodes.create("kept").await;
    nodes.wait_until_equal(follower, leader).await;
    nodes.kill(follower);
    nodes.put_back(follower, old);
    nodes.start(follower).await;
    nodes.wait_until_equal(follower, leader).await;
}

/// Goal: an old copy does not help a lagging node to win. Method: only 1 and 2 have a topic, 2 is put back, and 3 asks it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_copy_casts_no_vote_for_a_candidate_that_lacks_committed_entries() {
    let mut nodes = Nodes::three().await;
    nodes.join_broker(1).await;
    let leader = nodes.leader().await;
    for id in [2, 3] {
        nodes.wait_until_equal(id, leader).await;
    }
    let (old, voter, lagging) = (nodes.copy_disk(2), nodes.identify(2).await, nodes.identify(3).await);
    nodes.kill(3);
    nodes.create("kept").await;
    nodes.kill(1);
    nodes.kill(2);
    nodes.put_back(2, old);
    nodes.start(1).await;
    nodes.start(2).await;
    let parties = RaftParties {
        cluster_id: voter.cluster_id,
        from: 3,
        from_identity: lagging.identity,
        from_incarnation: 2,
        to: 2,
        to_identity: voter.identity,
    };
    let request = RaftVoteRequest {
        parties: Some(parties),
        vote: Some(Vote { term: 1_000, node_id: 3, committed: false }),
        last_log_id: lagging.last_log_id,
        ..RaftVoteRequest::default()
    };
    let response = raft_client::RaftClient::new(nodes.channel(2)).vote(request).await;
    assert!(!response.is_ok_and(|response| response.into_inner().granted));
    nodes.wait_until_equal(2, nodes.leader().await).await;
    assert_eq!(nodes.topics(2), ["kept"]);
}

async fn rebuild(nodes: &mut Nodes, id: u64) {
    nodes.kill(id);
    nodes.wipe(id);
    nodes.start(id).await;
    within("the rebuild", async {
        for round in 1.. {
            if round % 500 == 0 {
                nodes.print_states().await;
            }
            let own = nodes.identify(id).await;
            let members = own.membership.unwrap_or_default();
            let is_committed = own.last_applied.map(|id| id.index) >= own.membership_id.map(|id| id.index);
            let is_voter = matches!(&members.configs[..], [voters] if voters.ids.contains(&id));
            if is_committed && is_voter && members.nodes.iter().any(|node| node.identity == own.identity) {
                return;
            }
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    })
    .await;
}

/// Goal: a founder that lost its disk founds nothing while any other knows a cluster, and nothing alone.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_founder_founds_no_second_cluster() {
    let mut nodes = Nodes::three().await;
    let cluster = nodes.identify(1).await.cluster_id;
    nodes.wait_until_equal(3, nodes.leader().await).await;
    for id in [1, 2, 3] {
        nodes.kill(id);
    }
    nodes.wipe(1);
    nodes.wipe(2);
    nodes.start(1).await;
    nodes.start(2).await;
    assert!(nodes.identify(1).await.cluster_id.is_empty() && nodes.identify(2).await.cluster_id.is_empty());
    nodes.start(3).await;
    // Several rounds of formation and of elections. Neither may come to anything.
    tokio::time::sleep(std::time::Duration::from_secs(3)).await;
    for id in [1, 2] {
        let wiped = nodes.identify(id).await;
        assert!(wiped.cluster_id.is_empty() && wiped.last_log_id.is_none(), "{wiped:?}");
    }
    assert_eq!(nodes.identify(3).await.cluster_id, cluster);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_moves_to_the_node_that_an_operator_names() {
    let nodes = Nodes::three().await;
    for to in [2, 3, 1, 1] {
        let transfer =
            |channel| async move { AdminClient::new(channel).transfer_leader(TransferLeaderRequest { to }).await };
        let mut answer = nodes.call(transfer).await;
        // REQUEST_TIMED_OUT: a busy machine may miss the few election timeouts that one transfer waits.
        for _ in 0..100 {
            if answer.error.as_ref().is_some_and(|error| error.code == 7) {
                answer = nodes.call(transfer).await;
            }
        }
        assert_eq!((answer.error, answer.leader), (Some(KafkaError::default()), to));
        assert_eq!(nodes.leader().await, to);
    }
    let nobody =
        |channel| async move { AdminClient::new(channel).transfer_leader(TransferLeaderRequest { to: 9 }).await };
    assert_eq!(nodes.call(nobody).await.error.unwrap().code, 127);
}
