//! A node that may open no more files goes on with what it has.

use std::fs;

use rustix::process::{Pid, Resource, Rlimit, prlimit};
use thalweg_tests::batch::Batch;
use thalweg_tests::calls::{Fetch, append, create_topic, produce_request};
use thalweg_tests::conn::Conn;
use thalweg_tests::{Cli, Node, until_some, until_value};

use crate::connections::served;

/// Writes to each of a topic's partitions until it has an entry in its indexes; to how many that went.
fn fill(conn: &mut Conn, topic: &str) -> usize {
    let batch = Batch::values(&[&"x".repeat(5_000)]).encode();
    let mut written = 0;
    for first in (0..FILES as i32).step_by(100) {
        let partitions: Vec<_> = (first..first + 100).map(|index| (index, Some(batch.clone()))).collect();
        let request = produce_request(1, topic, &partitions);
        conn.call(9, &request);
        let answered = &conn.call(9, &request).responses[0].partition_responses;
        written += answered.iter().filter(|partition| partition.error_code == 0).count();
    }
    written
}

fn set_limit(node: &Node, files: u64) {
    let limit = Rlimit { current: Some(files), maximum: Some(files) };
    prlimit(Pid::from_raw(node.pid().cast_signed()), Resource::Nofile, limit).expect("a process of ours takes limits");
}

fn open_count(node: &Node) -> u64 {
    fs::read_dir(format!("/proc/{}/fd", node.pid())).expect("the node runs").count() as u64
}

/// Goal: neither partitions nor connections take the files that logs need, whose disk would pass for broken. Method: lower the limit of
/// a running node, ask for as many partitions as it can have, fill each until it has its indexes, and open connections until one is
/// refused.
#[test]
fn too_many_partitions_and_connections_leave_the_others_working() {
    let Some(mut node) = Node::own(&[]) else { return };
    let cli = Cli::at(node.addr());
    cli.ok("topic create before");
    set_limit(&node, FILES);

    cli.ok(&format!("topic create many --partitions {}", FILES * 7 / 8 / 3 - 1));
    let written = fill(&mut node.conn(), "many");
    assert!(written > FILES as usize / 4, "{written} partitions took records");
    cli.ok_with("topic produce before", b"a\nb\n");

    let mut open = Vec::new();
    while let Some(conn) = served(node.addr()) {
        open.push(conn);
        assert!(open.len() < FILES as usize, "all connections were accepted");
    }
    drop(open);
    until_some("the files of closed connections are free", || served(node.addr()));
    assert!(node.is_alive());
    assert_eq!(cli.ok("topic consume before -e").out, "a\nb\n");
}

/// Goal: a log may have more segments than files may be open. Method: lower the limit of a running node, write segments of the least size
/// until they have twice as many files, then read them all; whenever many are open, wait until the node has closed some.
#[test]
fn segments_that_nobody_uses_give_their_files_back() {
    let Some(mut node) = Node::own(&[]) else { return };
    let mut conn = node.conn();
    let created = create_topic(&mut conn, "long", 1, &[("segment.bytes", "1048576")]);
    assert_eq!(created.error_code, 0, "{:?}", created.error_message);
    let limit = 2 * open_count(&node) + 60;
    set_limit(&node, limit);
    let await_room = || {
        until_value(
            &format!("a quarter of {limit} files is free"),
            || open_count(&node),
            |count| *count <= limit * 3 / 4,
        );
    };
    let batch = Batch::values(&[&"x".repeat(900_000)]).encode();
    // A log and two indexes each.
    let count = i64::try_from(limit).unwrap() * 2 / 3;
    for offset in 0..count {
        assert_eq!(append(&mut conn, "long", batch.clone()), offset);
        await_room();
    }
    for offset in 0..count {
        let read = Fetch::default().one(&mut conn, "long", offset);
        let records = read.records.map_or(0, |records| records.len());
        assert!(
            read.error_code == 0 && records > 900_000,
            "offset {offset}: error {}, {records} bytes",
            read.error_code
        );
        await_room();
    }
    assert!(node.is_alive());
}

const FILES: u64 = 2_000;
