//! The journal on a real node.

use std::fs;
use std::time::Instant;

use thalweg_tests::calls::{append, create_topic, read_from};
use thalweg_tests::{Batch, Cli, DEADLINE, Node};

fn has_journaled(node: &Node) -> bool {
    !node.http_get("/metrics").contains("thalweg_journal_bytes_total 0\n")
}

#[test]
fn a_restart_restores_records_that_only_the_journal_had() {
    let Some(mut node) = Node::own(&[]) else { return };
    let mut conn = node.conn();
    assert_eq!(create_topic(&mut conn, "t", 1, &[]).error_code, 0);
    let logs = node.data_dir().join("logs");
    let segment = fs::File::options().write(true).open(logs.join("t-0/00000000000000000000.log")).unwrap();
    let (mut sent, mut synced_len) = (Vec::new(), 0);
    let deadline = Instant::now() + DEADLINE;
    while !has_journaled(&node) {
        assert!(Instant::now() < deadline, "the journal is not used");
        synced_len = segment.metadata().unwrap().len();
        sent.push(sent.len().to_string());
        append(&mut conn, "t", Batch::values(&[sent.last().unwrap()]).encode());
    }
    node.kill();
    // As a power cut leaves it.
    segment.set_len(synced_len).unwrap();
    node.restart();
    assert_eq!(read_from(&mut node.conn(), "t", 0), sent);
    assert_eq!(node.stop(), Some(0));
    assert!(!logs.join("thalweg.journal.0").exists());
    assert!(fs::read_to_string(logs.join("meta.properties")).unwrap().starts_with("version=1\n"));
}

#[test]
fn a_killed_node_of_this_level_leaves_the_version_of_compressed_frames() {
    let Some(mut node) = Node::own(&[]) else { return };
    let meta = node.data_dir().join("logs/meta.properties");
    let deadline = Instant::now() + DEADLINE;
    while !fs::read_to_string(&meta).unwrap().starts_with("version=1002\n") {
        assert!(Instant::now() < deadline, "the journal never may compress");
        std::thread::yield_now();
    }
    node.kill();
    assert!(fs::read_to_string(&meta).unwrap().starts_with("version=1002\n"));
    node.restart();
    assert_eq!(create_topic(&mut node.conn(), "t", 1, &[]).error_code, 0);
}

#[test]
fn the_journal_can_be_turned_off() {
    let Some(node) = Node::own(&["log.journal.enable=false"]) else { return };
    let mut conn = node.conn();
    assert_eq!(create_topic(&mut conn, "t", 1, &[]).error_code, 0);
    for _ in 0..10 {
        append(&mut conn, "t", Batch::values(&["a"]).encode());
    }
    assert!(!has_journaled(&node) && !node.data_dir().join("logs/thalweg.journal.0").exists());
}

#[test]
fn metrics_and_doctor_show_the_written_bytes_over_the_stored_ones() {
    let Some(node) = Node::own(&[]) else { return };
    let mut conn = node.conn();
    assert_eq!(create_topic(&mut conn, "t", 1, &[]).error_code, 0);
    let batch = Batch::values(&["a"]).encode();
    for _ in 0..10 {
        append(&mut conn, "t", batch.clone());
    }
    let total = |name: &str| -> usize {
        let (metrics, prefix) = (node.http_get("/metrics"), format!("thalweg_log_dir_{name}_total{{"));
        metrics
            .lines()
            .filter(|line| line.starts_with(&prefix))
            .map(|line| line.rsplit(' ').next().unwrap().parse::<usize>().unwrap())
            .sum()
    };
    // Each of these flushes writes a page.
    let deadline = Instant::now() + DEADLINE;
    while total("stored_bytes") != 10 * batch.len() || total("written_bytes") < 10 * 4096 || total("syncs") < 10 {
        assert!(Instant::now() < deadline, "{}", node.http_get("/metrics"));
    }
    Cli::at(node.addr()).run_until("doctor", |ran| ran.out.contains("bytes for each stored"));
}

#[test]
fn a_new_cluster_syncs_replicated_topics_late_unless_the_nodes_file_says_otherwise() {
    let is_set = |cli: &Cli, value: &str| {
        let has_value = |line: &str| line.split_whitespace().take(2).eq(["flush.ms", value]);
        cli.run_until("topic describe t --all-configs", |ran| ran.out.lines().any(has_value));
    };
    for (properties, expected) in [(&[][..], "250"), (&["log.flush.interval.ms=7"], "7")] {
        let Some(node) = Node::own(properties) else { return };
        let cli = Cli::at(node.addr());
        cli.ok("topic create t");
        is_set(&cli, expected);
        cli.ok("cluster config set log.flush.interval.ms 20");
        is_set(&cli, "20");
    }
}
