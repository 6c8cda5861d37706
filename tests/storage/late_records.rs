//! Records with old timestamps age from their arrival, also after they were copied.

use serde_json::json;
use thalweg_tests::batch::now_ms;
use thalweg_tests::calls::{append, list_offset};
use thalweg_tests::link::{Pair, Site};
use thalweg_tests::{Batch, Cli, Cluster, Node, Record, until};

pub(crate) const DAY_MS: i64 = 86_400_000;

/// Writes one record from last month, and returns a time before its arrival.
pub(crate) fn backfill(site: &dyn Site, topic: &str) -> i64 {
    let before_ms = now_ms() - 1_000;
    let record = Record::keyed("key", "old").at(before_ms - 30 * DAY_MS);
    append(&mut site.leader_conn(topic), topic, Batch::of(vec![record]).encode());
    before_ms
}

/// The time that the age of the leader's first segment counts from.
pub(crate) fn dated_ms(cli: &Cli, topic: &str) -> i64 {
    let segment = || cli.json_when_answered(&format!("topic why-kept {topic}"))[0]["segments"][0].take();
    thalweg_tests::until_some("the leader's report", || segment()["newest_ms"].as_i64())
}

#[test]
fn a_backfill_stays_unless_its_topic_goes_by_timestamps() {
    let node = Node::start(&["log.retention.check.interval.ms=50"]);
    let (cli, start) = (node.user(), |topic| list_offset(&mut node.conn(), topic, 0, -2).1);
    cli.ok("topic create t");
    cli.ok("topic create kafka -c retention.basis=timestamp");
    backfill(&node, "t");
    // A whole check lies between the first and the third expiry.
    for end in 1..=3 {
        backfill(&node, "kafka");
        until("the record expires", || start("kafka") == end);
    }
    assert_eq!(start("t"), 0);
    cli.ok("topic alter t --set retention.ms=1");
    until("the record expires", || start("t") == 1);
}

#[test]
fn previews_count_by_the_arrival_and_protection_refuses_timestamps() {
    let node = Node::start(&[]);
    let cli = node.user();
    cli.ok("topic create t");
    cli.ok("topic create kafka -c retention.basis=timestamp");
    cli.ok("topic create unlimited -c retention.ms=-1");
    for topic in ["t", "kafka"] {
        backfill(&node, topic);
    }
    for (line, count) in [
        ("topic alter t --set retention.ms=1d", json!(0)),
        ("topic alter kafka --set retention.ms=1d", json!(1)),
        ("cluster config set log.retention.ms=1d", json!(1)),
        ("topic alter t --set retention.basis=timestamp", json!(1)),
        ("topic alter kafka --unset retention.basis", json!(null)),
        ("topic alter unlimited --set retention.basis=timestamp", json!(null)),
    ] {
        assert_eq!(cli.json(&format!("{line} --dry-run"))[0]["record_count"], count, "{line}");
    }
    cli.ok("topic alter t --set deletion.protection=true");
    assert!(cli.run("topic alter t --set retention.basis=timestamp").err.contains("--unset deletion.protection"));
}

#[test]
fn a_restart_a_move_and_a_replaced_disk_keep_the_age() {
    let mut cluster = Cluster::start(2, &["broker.heartbeat.interval.ms = 200"]);
    let cli = cluster.cli();
    cli.ok("topic create t -p 1 -r 1");
    let (before_ms, first) = (backfill(&cluster, "t"), cluster.until_led("t"));
    let (arrival_ms, second) = (dated_ms(&cli, "t"), 1 - first);
    assert!(arrival_ms >= before_ms);
    let lead = |cluster: &Cluster, broker: usize| {
        cluster.until_in_sync("t", 2);
        if cluster.until_led("t") != broker {
            cli.ok(&format!("partition transfer-leader t --to {}", broker + 1));
        }
        until("the election", || cluster.until_led("t") == broker);
        dated_ms(&cli, "t")
    };

    cluster.stop(first);
    cluster.restart(first);
    cluster.until_in_sync("t", 1);
    cli.ok(&format!("partition move t:0 --to {},{}", first + 1, second + 1));
    assert_eq!(lead(&cluster, second), arrival_ms);
    cluster.stop(first);
    cluster.replace_disk(first);
    cluster.restart(first);
    assert_eq!(lead(&cluster, first), arrival_ms);
}

#[test]
fn a_link_keeps_the_age() {
    let pair = Pair::start();
    pair.old.ok("topic create t");
    let before_ms = backfill(&pair.source, "t");
    pair.link("--topics t");
    pair.until_copied("t");
    assert!(dated_ms(&pair.old, "t") >= before_ms);
    assert_eq!(dated_ms(&pair.new, "t"), dated_ms(&pair.old, "t"));
}
