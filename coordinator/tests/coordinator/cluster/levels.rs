//! Nodes of two versions in one cluster, and raising its level (REPLICATION R4).

use thalweg_proto::v1::admin_client::AdminClient;
use thalweg_proto::v1::*;

use super::nodes::{Nodes, broker_beat, register};
use crate::support::within;

/// What the previous release says of itself.
const EARLIER: Levels = Levels { min: 1, max: 16 };
const OLDER: Levels = Levels { min: 1, max: 15 };

const LEVEL: u32 = *thalweg_proto::LEVELS.end();

async fn raise(nodes: &Nodes, level: u32) -> (i32, String, u32) {
    let raise = |channel| async move {
        AdminClient::new(channel).raise_level(RaiseLevelRequest { level, ..Default::default() }).await
    };
    let answer = nodes.call(raise).await;
    let error = answer.error.unwrap();
    (error.code, error.message, answer.level)
}

async fn described(nodes: &Nodes) -> DescribeLevelsResponse {
    nodes.call(|channel| async move { AdminClient::new(channel).describe_levels(DescribeLevelsRequest {}).await }).await
}

/// Goal: the whole of an upgrade: the new version is founded low beside an old one, node by node becomes new, an old one comes
/// back meanwhile, and only the raise ends that. Method: three coordinators, one of which says that it is old until its last
/// restart; at each step a refusal names the node that prevents it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_node_comes_back_until_the_level_is_raised_and_never_after() {
    let mut nodes = Nodes::new(&[1, 2, 3]);
    nodes.levels.insert(2, EARLIER);
    let mut nodes = nodes.started().await;
    assert_eq!(described(&nodes).await.level, 16, "as high as every founder can do");
    let registered = nodes.join_broker(1).await;

    let (code, message, level) = raise(&nodes, LEVEL).await;
    assert_eq!((code, level), (95, 16), "{message}");
    assert!(message.contains("coordinator 2") && message.contains("newer version"), "{message}");
    let (code, message, _) = raise(&nodes, LEVEL + 1).await;
    assert!(code == 95 && message.contains(&format!("1 to {LEVEL}")), "{message}");
    let (code, message, _) = raise(&nodes, 2).await;
    assert!(code == 95 && message.contains("never lowered"), "{message}");
    assert_eq!(raise(&nodes, 0).await.2, 16, "whatever all can do is done already");

    // New, old again, new.
    for levels in [Levels::ours(), EARLIER, Levels::ours()] {
        nodes.kill(2);
        nodes.levels.insert(2, levels);
        nodes.start(2).await;
        nodes.create(&format!("with-{}", levels.max)).await;
        nodes.wait_until_equal(2, nodes.leader().await).await;
    }
    nodes.kill(2);
    let (code, message, _) = raise(&nodes, LEVEL).await;
    assert!(code == 95 && message.contains("coordinator 2") && message.contains("does not answer"), "{message}");
    nodes.start(2).await;
    within("coordinator 2", async {
        while raise(&nodes, LEVEL).await.0 != 0 {
            // A new leader learns the defaults in the broker's file from a heartbeat.
            nodes.beat(1, &registered).await;
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    })
    .await;
    assert_eq!(described(&nodes).await.level, LEVEL);
    nodes.wait_until_equal(2, nodes.leader().await).await;

    nodes.kill(2);
    nodes.levels.insert(2, EARLIER);
    let refused = nodes.try_start(2).await.unwrap_err();
    assert!(refused.contains(&format!("level {LEVEL}")) && refused.contains("newer version"), "{refused}");
    nodes.levels.insert(4, EARLIER);
    nodes.start(4).await;
    let reason = nodes.failed(4).await;
    assert!(reason.contains("cannot work at it"), "{reason}");
}

/// Three coordinators at level 15 with a broker that may lead. The `upgraded` ones are then restarted as this version.
async fn with_older_data(upgraded: &[u64]) -> (Nodes, RegisterBrokerResponse) {
    let mut nodes = Nodes::new(&[1, 2, 3]);
    nodes.levels = (1..=3).map(|id| (id, OLDER)).collect();
    let mut nodes = nodes.started().await;
    let registered = nodes.join_broker(1).await;
    (1..=3).for_each(|id| nodes.kill(id));
    for id in upgraded {
        nodes.levels.remove(id);
        nodes.start(*id).await;
    }
    (nodes, registered)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_broker_is_admitted_on_older_data_while_an_older_coordinator_runs() {
    let (mut nodes, _) = with_older_data(&[1, 2]).await;
    nodes.leader().await;
    nodes.start(3).await;
    within("a refusal", async {
        loop {
            let answer = nodes.try_call(|channel| register(channel, 1)).await.and_then(|answer| answer.error);
            if answer.is_some_and(|refused| refused.code == 14 && refused.message.contains("coordinator 3")) {
                return;
            }
            // The older node has won an election.
            let request = TransferLeaderRequest { to: 1 };
            nodes.try_call(|channel| async move { AdminClient::new(channel).transfer_leader(request).await }).await;
        }
    })
    .await;
    assert_eq!(described(&nodes).await.level, 15);

    nodes.kill(3);
    assert_eq!(nodes.call(|channel| register(channel, 1)).await.error.unwrap().code, 0);
    assert_eq!(described(&nodes).await.level, 16);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_on_older_data_gives_way_to_a_broker_that_was_never_stopped() {
    let (nodes, registered) = with_older_data(&[1, 2, 3]).await;
    let beat = BrokerHeartbeatRequest { broker_id: 1, broker_epoch: registered.broker_epoch, ..Default::default() };
    let leader = within("the leader to refuse", async {
        loop {
            let leader = nodes.leader().await;
            let refused = broker_beat(nodes.channel(leader), beat.clone()).await.unwrap_err();
            if refused.message().contains("newer version") {
                return leader;
            }
        }
    })
    .await;
    let reason = nodes.failed(leader).await;
    assert!(reason.contains("stop all nodes") && reason.contains("release 0.7.0"), "{reason}");
}
