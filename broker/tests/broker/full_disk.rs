//! A full disk under one of three brokers.

use thalweg_model::ErrorCode;
use thalweg_wire::messages::ElectLeadersRequest;

use crate::replication::Three;
use crate::support::until;

/// Goal: producers continue on the brokers that have room, without waiting for the lag limit, and the full one returns by itself.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_a_full_disk_hands_over_and_rejoins_once_there_is_room() {
    let three = Three::start_with(&[("replica.lag.time.max.ms", "3600000")]).await;
    three.topic("t", &[("min.insync.replicas", "2")]).await;
    assert_eq!(three.produce("t", "a").await, 0);
    let full = three.leader("t").unwrap();

    three.disks[&full].set_free_bytes(0);
    until("another leader", || three.leader("t").is_some_and(|leader| leader != full)).await;
    let prefer = ElectLeadersRequest { topic_partitions: None, ..Default::default() };
    let elected = three.client_of_leader("t").await.call(2, &prefer).await;
    let code = elected.replica_election_results[0].partition_result[0].error_code;
    assert_eq!(code, ErrorCode::PreferredLeaderNotAvailable.code());
    assert_eq!(three.produce("t", "b").await, 1);
    three.until_in_sync("t", 2).await;

    three.disks[&full].set_free_bytes(1 << 40);
    three.until_in_sync("t", 3).await;
    assert_eq!(three.produce("t", "c").await, 2);
}
