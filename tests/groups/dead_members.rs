//! Members that close their connection without leaving. The coordinator's unit tests cover the timing.

use std::time::{Duration, Instant};

use thalweg_tests::calls::{self, name_library};
use thalweg_tests::group::{self, Join};
use thalweg_tests::{Cli, Node, unique, until};

use crate::consumer::member::{Member, describe, joining};
use crate::consumer::set_config;

fn start() -> Node {
    let node = Node::start(&[
        "group.consumer.disconnect.grace.ms=500",
        "group.consumer.heartbeat.interval.ms=100",
        "group.initial.rebalance.delay.ms=0",
    ]);
    calls::create_topic(&mut node.conn(), "t", 2, &[]);
    node
}

fn member_of_library(node: &Node, id: &str, software: &str) -> Member {
    let mut member = Member::join(node, joining(id));
    name_library(&mut member.conn, software);
    member.heartbeat();
    member
}

/// The lines of `group explain` about closed connections.
fn early_removals(node: &Node, group: &str) -> String {
    let explained = Cli::at(node.addr()).ok_when_answered(&format!("group explain {group}")).out;
    explained.lines().filter(|line| line.contains("after its connection closed")).collect()
}

/// On a busy machine, a slow answer can excuse a close. So each attempt is short, and the tests repeat it.
fn happens_soon(mut condition: impl FnMut() -> bool) -> bool {
    let began = Instant::now();
    until("the end of an attempt", || condition() || began.elapsed() > Duration::from_secs(10));
    condition()
}

/// Closes the connection of a new member, while `survivors` send heartbeats. Returns whether the member is removed soon.
fn is_removed_early(node: &Node, survivors: &mut [Member], id: &str) -> bool {
    drop(member_of_library(node, id, "librdkafka"));
    let mut conn = node.conn();
    happens_soon(|| {
        for survivor in survivors.iter_mut() {
            survivor.heartbeat();
        }
        describe(&mut conn).members.iter().all(|member| &*member.member_id != id)
    })
}

#[test]
fn only_a_known_librarys_close_without_an_error_removes_its_member() {
    let node = start();
    let mut survivors: Vec<_> = (0..6).map(|index| Member::join(&node, joining(&format!("living-{index}")))).collect();

    drop(member_of_library(&node, "unknown-library", "kafka-python"));
    let mut failed = member_of_library(&node, "after-error", "librdkafka");
    assert_eq!(failed.commit(failed.epoch + 9, 0).0, 113);
    drop(failed);
    let mut malformed = member_of_library(&node, "closed-by-broker", "librdkafka");
    malformed.conn.send_frame(b"x");
    malformed.conn.expect_closed();
    drop(malformed);

    until("an early removal", || is_removed_early(&node, &mut survivors, &unique("killed")));
    let removals = early_removals(&node, "g");
    assert!(removals.contains("killed"), "{removals}");
    for kept in ["unknown-library", "after-error", "closed-by-broker", "living"] {
        assert!(!removals.contains(kept), "{removals}");
    }
}

#[test]
fn a_group_key_turns_early_removal_off() {
    let node = start();
    let mut survivors: Vec<_> = (0..3).map(|index| Member::join(&node, joining(&format!("living-{index}")))).collect();
    assert_eq!(set_config(&mut node.conn(), "consumer.disconnect.grace.ms", "0"), 0);
    assert!(!is_removed_early(&node, &mut survivors, "kept"));

    assert_eq!(set_config(&mut node.conn(), "consumer.disconnect.grace.ms", "-1"), 0);
    until("an early removal", || is_removed_early(&node, &mut survivors, &unique("killed")));
    assert!(!early_removals(&node, "g").contains("kept"));
}

#[test]
fn a_classic_successor_ends_the_wait_for_a_killed_member_in_a_new_cluster() {
    let node = Node::start(&["group.initial.rebalance.delay.ms=0"]);
    until("an early removal", || {
        let id = unique("g");
        let join = Join { session_timeout: 45_000, rebalance_timeout: 300_000, ..Join::new(&id) };
        let mut killed = group::Member::join(node.conn(), join.clone());
        name_library(&mut killed.conn, "apache-kafka-java");
        assert_eq!((killed.sync(&[]).0, killed.heartbeat(), killed.heartbeat()), (0, 0, 0));
        drop(killed);

        assert_eq!(group::Member::join(node.conn(), join).members, 1);
        !early_removals(&node, &id).is_empty()
    });
}
