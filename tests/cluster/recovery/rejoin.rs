//! `start --instance`: a removed node whose data directory is used again, as a pod's volume is.

use std::fs;

use crate::recovery::nodes::{Nodes, Shape};

#[test]
fn a_removed_instance_stays_out_and_the_next_one_joins_empty() {
    let mut nodes = Nodes::with_data();
    let cli = nodes.cli();
    nodes.stop(3);
    nodes.instance = Some("first");
    [3, 4].into_iter().for_each(|id| nodes.start(id));
    let record = nodes.data(3).join("instance.toml");
    nodes.until("a member", |_| fs::read_to_string(&record).is_ok_and(|text| text.contains("first")));
    nodes.until("the removal", |_| cli.run("node remove 3 coordinator/3 --yes").code == 0);
    let waits = |nodes: &Nodes| nodes.log(3).matches("waits to be stopped").count();
    nodes.until("the wait", |nodes| waits(nodes) == 1);
    nodes.kill(3);
    nodes.start(3);
    nodes.until("the wait after a restart", |nodes| waits(nodes) == 2);
    nodes.stop(3);

    nodes.instance = Some("second");
    nodes.start(3);
    nodes.until("a new member", |_| fs::read_to_string(&record).is_ok_and(|text| text.contains("second")));
    let mut names = fs::read_dir(nodes.data(3)).unwrap().map(|entry| entry.unwrap().file_name());
    assert!(names.any(|name| name.to_string_lossy().starts_with("logs.removed-")), "the old logs are kept");

    // The new id outlasts a restart.
    nodes.stop(3);
    nodes.start(3);
    nodes.until("the lead", |_| cli.run("coordinator transfer 1003").code == 0);
    nodes.until("a replica", |_| cli.run("partition move t:0 --to 3").code == 0);
    assert_eq!(nodes.read("t"), "a\nb\n");
}

/// Goal: a revocation is not taken for a removal, because the broker still holds replicas.
#[test]
fn the_next_instance_of_a_revoked_broker_keeps_its_logs() {
    let mut nodes = Nodes::with_topic(Shape::Secured, "t");
    let cli = nodes.cli();
    nodes.stop(1);
    nodes.instance = Some("first");
    nodes.start(1);
    let record = nodes.data(1).join("instance.toml");
    nodes.until("a member", |_| fs::read_to_string(&record).is_ok_and(|text| text.contains("first")));
    let waits = |nodes: &Nodes| nodes.log(1).contains("waits to be stopped");
    nodes.until("the revocation", |nodes| waits(nodes) || cli.run("security revoke --broker-id 1 --yes").code == 0);
    nodes.until("the wait", waits);
    nodes.stop(1);

    nodes.instance = Some("second");
    nodes.start(1);
    nodes.until("a new member", |_| fs::read_to_string(&record).is_ok_and(|text| text.contains("second")));
    let mut names = fs::read_dir(nodes.data(1)).unwrap().map(|entry| entry.unwrap().file_name());
    assert!(!names.any(|name| name.to_string_lossy().starts_with("logs.removed-")), "the logs stay in place");
}

/// Goal: a lost disk is replaced although all other peers have other ids than the configured ones.
#[test]
fn an_empty_node_finds_peers_that_have_joined_again() {
    let mut nodes = Nodes::with_data();
    let cli = nodes.cli();
    cli.ok("topic delete t");
    cli.ok("node remove 2 3 --yes");
    for id in [2, 3] {
        nodes.await_exit(id);
    }
    nodes.instance = Some("next");
    let is_member = |nodes: &Nodes, id| {
        fs::read_to_string(nodes.data(id).join("instance.toml")).is_ok_and(|text| text.contains("next"))
    };
    [2, 3].into_iter().for_each(|id| nodes.start(id));
    nodes.until("two new members", |nodes| is_member(nodes, 2) && is_member(nodes, 3));
    nodes.await_voters();

    nodes.stop(1);
    fs::remove_dir_all(nodes.data(1)).unwrap();
    nodes.start(1);
    nodes.until("the rebuilt member", |nodes| is_member(nodes, 1));
}
