//! A dry run says what the change would delete.

use serde_json::json;
use thalweg_tests::{Cli, Node};

#[test]
fn a_dry_run_names_each_loss_and_is_silent_without_one() {
    let Some(node) = Node::own(&["log.retention.ms=1"]) else { return };
    let cli = Cli::at(node.addr());
    cli.ok("cluster config set log.retention.ms=30d");
    cli.ok("topic create own -c retention.ms=60d");
    cli.ok("topic create table -c cleanup.policy=compact");
    cli.ok_with("topic produce own", b"a\nb\nc\n");
    cli.ok_with("topic produce heir", b"a\nb\n");
    let state = || ["topic describe own heir table", "cluster config list"].map(|line| cli.ok(line).out);
    let before = state();

    let loss = |line: &str| {
        let losses = cli.json(&format!("{line} --dry-run"));
        let said = cli.ok(&format!("{line} --dry-run")).err;
        let Some(loss) = losses.get(0) else { return said.contains("lose").then_some(json!(said)) };
        assert!(said.contains(loss["description"].as_str().unwrap()), "{line}: {said}");
        Some(json!([loss["topics"], loss["after"], loss["record_count"]]))
    };
    for (line, expected) in [
        ("topic alter own --set retention.ms=1", Some(json!([["own"], "1", 3]))),
        ("topic alter own --unset retention.ms", Some(json!([["own"], "2592000000", 0]))),
        ("topic alter own --set retention.ms=2000h", None),
        ("topic alter table --set retention.ms=1", None),
        ("topic alter table --unset cleanup.policy", Some(json!([["table"], "delete", 0]))),
        ("cluster config set log.retention.bytes=1GiB", Some(json!([["heir", "own"], "1073741824", 0]))),
        ("topic alter table --set delete.retention.ms=1", Some(json!([["table"], "1", null]))),
        ("cluster config set --unset log.retention.ms", Some(json!([["heir"], "1", 2]))),
        ("cluster config set log.retention.ms=40d", None),
        ("topic delete own", Some(json!([["own"], null, 3]))),
    ] {
        assert_eq!(loss(line), expected, "{line}");
    }
    let by_size = cli.ok("topic alter own --set retention.bytes=0 --dry-run").err;
    assert!(by_size.contains("up to 3 record(s) now, the newest of them"), "{by_size}");
    assert_eq!(state(), before);
}

#[test]
fn a_topic_that_exists_with_other_settings_is_named() {
    let Some(node) = Node::own(&[]) else { return };
    let cli = Cli::at(node.addr());
    cli.ok("topic create t -p 2 -c retention.ms=1s");
    assert!(!cli.ok("topic create t -p 2 -c retention.ms=1s --if-not-exists").err.contains("warning"));
    let said = cli.ok("topic create t -p 3 -c retention.ms=2s --if-not-exists").err;
    assert!(said.contains("partitions=2 instead of 3, retention.ms=1000 instead of 2000"), "{said}");
}
