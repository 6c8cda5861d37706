//! The journal on a real node.

use std::fs;
use std::time::Instant;

use thalweg_tests::calls::{append, create_topic, read_from};
use thalweg_tests::{Batch, DEADLINE, Node};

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
fn the_journal_can_be_turned_off() {
    let Some(node) = Node::own(&["log.journal.enable=false"]) else { return };
    let mut conn = node.conn();
    assert_eq!(create_topic(&mut conn, "t", 1, &[]).error_code, 0);
    for _ in 0..10 {
        append(&mut conn, "t", Batch::values(&["a"]).encode());
    }
    assert!(!has_journaled(&node) && !node.data_dir().join("logs/thalweg.journal.0").exists());
}
