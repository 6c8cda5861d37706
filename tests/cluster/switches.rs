//! Kafka's settings that turn something off.

use std::thread::sleep;
use std::time::Duration;

use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ShareFetchRequest, ShareGroupHeartbeatRequest};
use thalweg_tests::calls::delete_topic;
use thalweg_tests::node::free_addr;
use thalweg_tests::{Cli, Cluster, Conn, ErrorCode, Node, until};

/// Method: a move that only reorders the replicas changes the preferred leader and holds no election.
#[test]
fn the_preferred_leader_takes_over_unless_that_is_turned_off() {
    for is_on in [true, false] {
        let switch = format!("auto.leader.rebalance.enable = {is_on}");
        let properties =
            [switch.as_str(), "leader.imbalance.check.interval.seconds = 1", "broker.session.timeout.ms = 60000"];
        let cluster = Cluster::start(2, &properties);
        let cli = cluster.cli();
        cli.ok("topic create t -r 2");
        cluster.until_in_sync("t", 2);
        let first = cluster.until_led("t");
        cli.ok(&format!("partition move t --to {},{} --no-wait", 2 - first, first + 1));
        if is_on {
            until("the election", || cluster.leader("t") == Some(1 - first));
        } else {
            sleep(Duration::from_secs(3));
            assert_eq!(cluster.until_led("t"), first);
        }
    }
}

#[test]
fn members_are_refused_if_their_protocol_is_turned_off() {
    let node = Node::start(&["group.coordinator.rebalance.protocols=classic", "group.share.enable=false"]);
    let mut conn = node.conn();
    assert_eq!(conn.call(0, &ConsumerGroupHeartbeatRequest::default()).error_code, 35);
    assert_eq!(conn.call(1, &ShareGroupHeartbeatRequest::default()).error_code, 35);
    assert_eq!(conn.call(1, &ShareFetchRequest::default()).error_code, 35);
}

/// Kafka reads the key on its controller, so a broker's file may lack it.
#[test]
fn a_coordinator_alone_turns_the_deletion_of_topics_off() {
    let (folder, rpc, kafka) = (tempfile::tempdir().unwrap(), free_addr(), free_addr());
    let start = |role: &str, flags: String| {
        let place = format!("--data-dir {} --http {}", folder.path().join(role).display(), free_addr());
        let mut running = Cli::nowhere().start(&format!("start --roles {role} {place} --log-level warn {flags}"));
        assert!(running.line().contains("ready"), "{role}");
        running
    };
    let _coordinator = start("coordinator", format!("--coordinator-listen {rpc} --set delete.topic.enable=false"));
    let _broker = start("broker", format!("--listen {kafka} --coordinators {rpc}"));
    let cli = Cli::at(&kafka);
    cli.ok("topic create t");
    assert_eq!(delete_topic(&mut Conn::open(&kafka), "t"), ErrorCode::TopicDeletionDisabled.code());
    cli.ok("topic describe t");
}
