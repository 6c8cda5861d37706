//! Transactions while nodes die, partitions move and files are lost.

use std::fs;

use thalweg_tests::calls::{create_replicated_topic, create_topic};
use thalweg_tests::transaction::{Producer, committed, read_committed};
use thalweg_tests::{Batch, Cluster, Conn, Node, until_some, until_value};

use crate::transactions::NOTHING;

const QUICK_FAILOVER: [&str; 2] = ["broker.session.timeout.ms = 3000", "broker.heartbeat.interval.ms = 300"];

fn broker(cluster: &Cluster, position: usize) -> Conn {
    Conn::open(cluster.addrs().split(',').nth(position).unwrap())
}

#[test]
fn a_restart_keeps_open_and_aborted_transactions_without_their_index() {
    let Some(mut node) = Node::own(&["replica.high.watermark.checkpoint.interval.ms=10"]) else { return };
    let conn = &mut node.conn();
    create_topic(conn, "t", 1, &[]);
    let mut producer = Producer::new(conn);
    assert_eq!((producer.send(conn, 12, "t", 0, "aborted"), producer.end(conn, 5, false)), (0, 0));
    assert_eq!(producer.send(conn, 12, "t", 0, "open"), 0);
    // The high watermark then does not move after the restart.
    let logs = node.data_dir().join("logs");
    until_some("the checkpoint", || {
        fs::read_to_string(logs.join("replication-offset-checkpoint")).ok().filter(|text| text.contains("t 0 3"))
    });
    node.kill();
    node.restart();
    assert_eq!(committed(&mut node.conn(), "t", 0, 2), NOTHING);

    node.stop();
    fs::remove_file(logs.join("t-0/00000000000000000000.txnindex")).unwrap();
    node.restart();
    assert_eq!(producer.end(&mut node.conn(), 5, true), 0);
    assert_eq!(committed(&mut node.conn(), "t", 0, 4), ["open"]);
}

#[test]
fn only_a_transaction_that_the_coordinator_does_not_know_is_ended_by_the_leader() {
    let Some(mut node) = Node::own(&[]) else { return };
    create_topic(&mut node.conn(), "t", 1, &[]);
    create_topic(&mut node.conn(), "live", 1, &[]);
    let mut producer = Producer::new(&mut node.conn());
    assert_eq!(producer.send(&mut node.conn(), 12, "live", 0, "a"), 0);
    node.stop();
    let foreign = Batch { attributes: 0x10, leader_epoch: 0, ..Batch::values(&["hanging"]).producer(987_654, 3, 0) };
    fs::write(node.data_dir().join("logs/t-0/00000000000000000000.log"), foreign.encode()).unwrap();
    node.restart();
    let conn = &mut node.conn();
    assert_eq!(committed(conn, "t", 0, 2), NOTHING);
    let page = until_value(
        "the hanging transaction ends",
        || node.http_get("/metrics"),
        |page| page.contains("hanging_transactions_ended_total 1"),
    );
    assert!(!page.contains("thalweg_oldest_open_transaction_seconds 0"));
    assert_eq!(producer.end(conn, 5, true), 0);
    assert_eq!(committed(conn, "live", 0, 2), ["a"]);
}

#[test]
fn a_commit_survives_the_death_of_the_leader_and_the_coordinator() {
    let mut cluster = Cluster::start_with(3, 3, &QUICK_FAILOVER);
    create_replicated_topic(&mut cluster.conn(), "t", 1, 3, &[("min.insync.replicas", "2")]);
    cluster.until_in_sync("t", 3);
    let leader = cluster.until_led("t");
    let conn = &mut broker(&cluster, leader);
    let (mut decided, mut open) = (Producer::new(conn), Producer::new(conn));
    assert_eq!((decided.send(conn, 12, "t", 0, "aborted"), decided.end(conn, 5, false)), (0, 0));
    assert_eq!((decided.send(conn, 12, "t", 0, "a"), open.send(conn, 12, "t", 0, "b")), (0, 0));
    cluster.pause(leader);
    assert_eq!(decided.end(&mut broker(&cluster, (leader + 1) % 3), 5, true), 0);
    cluster.kill(leader);
    cluster.kill_leading_coordinator();

    let conn =
        &mut broker(&cluster, until_some("another leader", || cluster.leader("t").filter(|next| *next != leader)));
    assert_eq!(committed(conn, "t", 0, 3), ["a"]);
    assert_eq!((open.send(conn, 12, "t", 1, "c"), open.end(conn, 5, true)), (0, 0));
    assert_eq!(committed(conn, "t", 0, 7), ["a", "b", "c"]);
}

#[test]
fn markers_follow_a_move_and_an_unavailable_partition_delays_no_other() {
    let mut cluster = Cluster::start(2, &QUICK_FAILOVER);
    let cli = cluster.cli();
    create_replicated_topic(&mut cluster.conn(), "both", 1, 2, &[("min.insync.replicas", "2")]);
    create_topic(&mut cluster.conn(), "moved", 1, &[]);
    cluster.until_in_sync("both", 2);
    let from = cluster.until_led("moved");
    let conn = &mut broker(&cluster, 1 - from);
    let mut producer = Producer::new(conn);
    for topic in ["both", "moved"] {
        assert_eq!(producer.send(&mut broker(&cluster, cluster.until_led(topic)), 12, topic, 0, "a"), 0);
    }
    cli.ok(&format!("partition move moved:0 --to {}", 2 - from));
    cli.ok(&format!("partition transfer-leader both:0 --to {}", 2 - from));
    cluster.pause(from);
    assert_eq!(producer.end(conn, 5, true), 0);
    assert_eq!(committed(conn, "moved", 0, 2), ["a"]);
    assert!(read_committed().one(conn, "both", 0).last_stable_offset <= 0, "the marker is not replicated");
    cluster.kill(from);
    cluster.restart(from);
    assert_eq!(committed(conn, "both", 0, 2), ["a"]);
}
