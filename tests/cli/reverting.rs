//! `group seek --undo`, and the commands that revert a change of configuration.

use std::process::Command;

use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::{OffsetCommitRequest, OffsetFetchRequest};
use serde_json::{Value, json};
use thalweg_tests::node::binary;
use thalweg_tests::{Cli, Node, calls};

/// Topic `t` has two partitions with 5 records each.
fn with_records(node: &Node) -> Cli {
    let cli = Cli::at(node.addr());
    cli.ok("topic create t -p 2");
    for partition in 0..2 {
        cli.ok_with(&format!("topic produce t -p {partition}"), b"a\nb\nc\nd\ne\n");
    }
    cli
}

/// The group's offsets, as a preview of a seek shows them.
fn offsets(cli: &Cli) -> Value {
    let moves = cli.json("group seek g -t t --to 0 --dry-run");
    moves.as_array().unwrap().iter().map(|one| one["from"].clone()).collect()
}

#[test]
fn a_reset_by_another_tool_is_undone_after_a_restart_as_far_as_the_records_exist() {
    let Some(mut node) = Node::own(&[]) else { return };
    let cli = with_records(&node);
    cli.ok("topic consume t -G g -e");
    assert!(cli.run("group seek g --undo").err.contains("no reset to undo"));
    cli.ok("group seek g --to 2");

    let partition =
        |index| OffsetCommitRequestPartition::default().with_partition_index(index).with_committed_offset(5);
    let topic = OffsetCommitRequestTopic::default().with_name(calls::topic_name("t"));
    let topics = vec![topic.with_partitions(vec![partition(0), partition(1)])];
    node.conn().call(8, &OffsetCommitRequest::default().with_group_id(calls::group_id("g")).with_topics(topics));
    cli.ok("topic trim t:1 --to 3");
    node.kill();
    node.restart();

    cli.ok_when_answered("group seek g --undo --dry-run");
    assert_eq!(offsets(&cli), json!([5, 5]));
    let said = cli.ok("group seek g --undo").err;
    assert!(said.contains("by User:ANONYMOUS") && said.contains("t-1 no longer has its former offset 2"), "{said}");
    assert_eq!(offsets(&cli), json!([2, 3]));
    cli.ok("group seek g --undo");
    assert_eq!(offsets(&cli), json!([5, 5]));

    cli.ok("topic delete t");
    cli.ok("topic create t -p 2");
    assert!(cli.run("group seek g --undo").err.contains("only topics that were deleted since"));
}

#[test]
fn an_undo_restores_the_metadata_beside_each_offset() {
    let Some(node) = Node::own(&[]) else { return };
    let cli = with_records(&node);
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(1);
    let partition = partition.with_committed_metadata(Some("state".into()));
    let topic = OffsetCommitRequestTopic::default().with_name(calls::topic_name("t")).with_partitions(vec![partition]);
    node.conn().call(8, &OffsetCommitRequest::default().with_group_id(calls::group_id("g")).with_topics(vec![topic]));
    let metadata = || {
        let fetch = OffsetFetchRequest::default().with_group_id(calls::group_id("g")).with_topics(None);
        node.conn().call(7, &fetch).topics[0].partitions[0].metadata.as_ref().unwrap().to_string()
    };

    cli.ok("group seek g --to latest");
    assert_ne!(metadata(), "state");
    cli.ok("group seek g --undo");
    assert_eq!((offsets(&cli), metadata()), (json!([1, null]), "state".to_owned()));
}

#[test]
fn an_undo_removes_the_offsets_that_the_reset_added() {
    let Some(node) = Node::own(&[]) else { return };
    let cli = with_records(&node);
    for kind in ["", " --share"] {
        cli.ok(&format!("group seek g -t t:0 --to 1{kind}"));
        let said = cli.ok("group seek g -t t --to 4").err;
        paste(&cli, &said);
        assert_eq!(offsets(&cli), json!([1, null]), "{kind}");
        cli.ok("group describe g");
        cli.ok("group delete g");
    }
}

#[test]
fn the_printed_commands_restore_the_former_configuration() {
    let node = Node::start_with_registry(&[]);
    let cli = Cli::at(node.addr());
    cli.ok("topic create t -c retention.ms=1d -c retention.groups=it's,$HOME,`id`");
    cli.ok("quota set --user=-a;b --produce 1KiB");
    let configs = format!("kafka-configs --bootstrap-server {} --alter --add-config", node.addr());
    for (change, view) in [
        ("topic alter t --set retention.ms=2d --unset retention.groups --set segment.ms=1h", "topic describe t"),
        ("topic alter t --append cleanup.policy=compact", "topic describe t"),
        ("topic alter t --set retention.ms=2d --set deletion.protection=true", "topic describe t"),
        ("group alter a'b --set share.auto.offset.reset=earliest", "group config a'b"),
        ("cluster config set log.retention.ms=9d", "cluster config list"),
        ("cluster config set log.retention.ms=9d --broker 1", "cluster config list"),
        ("quota set --user=-a;b --produce 2KiB --fetch 1KiB", "quota list"),
        ("quota delete --user=-a;b", "quota list"),
        (
            &*format!("{configs} log.retention.ms=9000000000 --entity-type brokers --entity-default"),
            "cluster config list",
        ),
        (&*format!("{configs} consumer_byte_rate=5000 --entity-type clients --entity-default"), "quota list"),
        (
            &*format!("schema config t-value --compatibility FULL --schema-registry {}", node.registry_url()),
            &*format!("schema config t-value --schema-registry {}", node.registry_url()),
        ),
    ] {
        assert_reverted(&cli, change, view);
    }
    for unchanged in ["topic alter t --set retention.ms=1d", "topic alter t --set retention.ms=2d --dry-run"] {
        assert!(!cli.ok(unchanged).err.contains("to revert"), "{unchanged}");
    }
}

#[test]
fn the_printed_commands_restore_exactly_the_former_acls() {
    let node = Node::start(&["authorizer.enable=true", "super.users=User:ANONYMOUS"]);
    let cli = Cli::at(node.addr());
    cli.ok("acl add --principal a --topic t --operation read");
    cli.ok("acl add --principal a --topic t --operation write --host 10.0.0.1");
    for change in [
        "acl add --principal a --producer --consumer --topic t --topic * --group=-g",
        "acl add --principal a --deny --prefixed --transactional-id it's --operation all",
        "acl add --principal a --cluster --operation describe-configs",
        "acl delete --principal a --yes",
    ] {
        assert_reverted(&cli, change, "acl list");
    }
}

/// `change` changes the output of `view`, and the commands that it prints restore it.
#[track_caller]
fn assert_reverted(cli: &Cli, change: &str, view: &str) {
    let before = cli.json(view);
    let said = if change.starts_with("kafka-") { Cli::nowhere().ok(change) } else { cli.ok(change) }.err;
    assert_ne!(cli.json(view), before, "{change}");
    paste(cli, &said);
    assert_eq!(cli.json(view), before, "{said}");
}

/// Runs the commands of the line "to revert" in a shell.
#[track_caller]
fn paste(cli: &Cli, said: &str) {
    let line = said.lines().find(|line| line.starts_with("to revert: ")).unwrap_or_else(|| panic!("{said}"));
    for command in line.split('`').skip(1).step_by(2) {
        let command = command.replacen("acl delete", "acl delete --yes", 1);
        let mut shell = Command::new("bash");
        shell.env("HOME", cli.home()).env("BINARY", binary());
        let ran = shell.args(["-c", &command.replacen("thalweg", r#""$BINARY""#, 1)]).output().unwrap();
        assert!(ran.status.success(), "{command}: {}", String::from_utf8_lossy(&ran.stderr));
    }
}
