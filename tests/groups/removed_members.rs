//! `thalweg group remove-member`. The test for streams groups is with theirs.

use kafka_protocol::messages::LeaveGroupRequest;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use serde_json::{Value, json};
use thalweg_tests::calls::{self, group_id, text};
use thalweg_tests::group::{Join, Member as ClassicMember};
use thalweg_tests::{Cli, Node, until_value};

use crate::consumer::member::{Member, joining};

/// With topic `t` of two partitions.
fn start() -> (Node, Cli) {
    let node = Node::start(&["group.consumer.assignment.interval.ms=0", "group.initial.rebalance.delay.ms=0"]);
    calls::create_topic(&mut node.conn(), "t", 2, &[]);
    let cli = Cli::at(node.addr());
    (node, cli)
}

fn member_ids(cli: &Cli, group: &str) -> Vec<String> {
    let described = cli.json(&format!("group describe {group}"));
    described[0]["members"].as_array().unwrap().iter().map(|one| one["member"].as_str().unwrap().to_owned()).collect()
}

fn removals(cli: &Cli, group: &str) -> Vec<Value> {
    let timeline = cli.json(&format!("group explain {group}"))["timeline"].as_array().unwrap().clone();
    timeline.into_iter().filter(|event| event["kind"] == "removed by an operator").collect()
}

#[test]
fn the_other_member_gets_the_partitions_of_a_static_member_that_is_removed() {
    let (node, cli) = start();
    let mut dead = Member::join(&node, joining("a").with_instance_id(Some(text("worker-1"))));
    let mut other = Member::join(&node, joining("b"));
    assert_eq!(other.heartbeat(), [0; 0], "the first member does not give up a partition");

    let refused = cli.run("group remove-member g b worker-9");
    assert!(refused.code == 3 && refused.err.contains("no member or instance worker-9"), "{}", refused.err);
    assert_eq!(cli.run("group remove-member none b").code, 3);
    assert_eq!(cli.json("group remove-member g b --dry-run")[0]["member"], "b");
    assert_eq!(member_ids(&cli, "g"), ["a", "b"]);

    let removed = cli.json("group remove-member g worker-1 a");
    assert_eq!(removed.as_array().unwrap().len(), 1, "both names mean one member: {removed}");
    assert_eq!((&removed[0]["member"], &removed[0]["assignment"]), (&json!("a"), &json!({"t": [0, 1]})));
    assert_eq!(other.heartbeat(), [0, 1]);
    assert_eq!(dead.commit(dead.epoch, 0).0, 25);
    assert_eq!(removals(&cli, "g")[0]["member"]["instance_id"], "worker-1");
}

#[test]
fn a_classic_member_is_removed_by_its_instance_id_and_by_the_request_of_kafkas_admin_client() {
    let (node, cli) = start();
    let join = || ClassicMember::join(node.conn(), Join { instance_id: Some("worker-1".into()), ..Join::new("g") });
    let mut first = join();
    let ran = cli.ok("group remove-member g worker-1");
    assert!(ran.out.contains(first.id()) && ran.err.contains("still running joins again"), "{}{}", ran.out, ran.err);
    assert_eq!(first.heartbeat(), 25);

    let mut second = join();
    let named = MemberIdentity::default().with_group_instance_id(Some(text("worker-1")));
    let named = named.with_reason(Some(text("member was removed by an admin")));
    node.conn().call(5, &LeaveGroupRequest::default().with_group_id(group_id("g")).with_members(vec![named]));
    assert_eq!((second.heartbeat(), removals(&cli, "g").len()), (25, 2));
}

/// Goal: the command's note about a running member is true. Method: it reads a record that is written after its removal.
#[test]
fn a_running_member_joins_again() {
    let (_node, cli) = start();
    for (group, flag) in [("classic", "--protocol classic"), ("consumer", "--protocol consumer"), ("queue", "--share")]
    {
        cli.ok(&format!("topic create {group}"));
        if group == "queue" {
            cli.ok("group alter queue --set share.auto.offset.reset=earliest");
        }
        cli.ok_with(&format!("topic produce {group}"), b"before\n");
        let mut member = cli.start(&format!("topic consume {group} -G {group} {flag}"));
        assert_eq!(member.line(), "before");
        member.pause();
        let id = member_ids(&cli, group).remove(0);
        assert_eq!(cli.json(&format!("group remove-member {group} {id}"))[0]["member"], id.as_str());
        assert_eq!(member_ids(&cli, group), [""; 0]);

        member.signal(rustix::process::Signal::CONT);
        until_value("the member joins again", || member_ids(&cli, group).len(), |count| *count == 1);
        cli.ok_with(&format!("topic produce {group}"), b"after\n");
        assert!((0..3).any(|_| member.line() == "after"), "{group}");
    }
}
