//! `retention.groups` on disk: what it keeps, what deletes in spite of it, and what operators see.

use std::fs;
use std::os::unix::fs::symlink;

use serde_json::Value;
use thalweg_tests::calls::append;
use thalweg_tests::link::Site;
use thalweg_tests::{Batch, Cli, Cluster, Conn, Node, until};

use crate::full_disk::{fill, small_disk};

/// Each record fills a segment.
fn write(conn: &mut Conn, count: usize) {
    for _ in 0..count {
        append(conn, "t", Batch::values(&[&"x".repeat(600_000)]).encode());
    }
}

fn kept(cli: &Cli, topic: &str) -> Value {
    cli.json(&format!("topic why-kept {topic}"))[0].take()
}

/// A whole check of retention lies between the first and the third expiry in a topic without groups.
fn pass_a_check(cli: &Cli) {
    cli.ok("topic create witness --if-not-exists -p 1 -r 1 -c retention.ms=1");
    for _ in 0..3 {
        cli.ok_with("topic produce witness", b"x\n");
        until("the witness expires", || kept(cli, "witness")["segments"][0]["size_bytes"] == 0);
    }
}

fn start(groups: &str) -> (Node, Cli) {
    let node = Node::start(&["log.retention.check.interval.ms=50"]);
    let cli = Cli::at(node.addr());
    cli.ok(&format!("{CREATE} -c retention.groups={groups}"));
    write(&mut node.conn(), 4);
    (node, cli)
}

#[test]
fn records_expire_once_the_slowest_group_of_any_kind_has_read_them() {
    let (mut node, cli) = start("billing,workers");
    cli.ok("topic consume t -G billing -c 3");
    node.kill();
    node.restart();
    pass_a_check(&cli);
    let shown = kept(&cli, "t");
    assert_eq!(shown["log_start_offset"], 0);
    assert_eq!(shown["segments"][0]["why"], "it is older than retention.ms, but group workers has not read it");
    assert_eq!([0, 1].map(|at| shown["groups"][at]["unread_bytes"].as_u64().unwrap() / 600_000), [1, 4]);
    assert!(cli.run("doctor").out.contains("--subtract retention.groups=workers"));
    let page = node.http_get("/metrics?tier=topic");
    assert!(page.contains("thalweg_group_held_bytes{group=\"workers\",topic=\"t\"} 2400"), "{page}");

    cli.ok("topic consume t -G workers --share -c 2");
    pass_a_check(&cli);
    assert_eq!(kept(&cli, "t")["log_start_offset"], 2);
    cli.ok("topic alter t --subtract retention.groups=workers");
    pass_a_check(&cli);
    assert_eq!(kept(&cli, "t")["log_start_offset"], 3);
    assert!(node.http_get("/metrics").contains("thalweg_retention_lost_records_total 0"));
}

#[test]
fn a_trim_and_the_size_limit_delete_unread_records_and_say_so() {
    let (node, cli) = start("billing");
    cli.ok("topic consume t -G billing -c 1");
    cli.ok("topic trim t --to 2");
    let said = cli.run("doctor").out;
    assert!(said.contains("1 offset(s) of topic t were deleted by a trim before group billing"), "{said}");
    cli.ok("topic alter t --set retention.bytes=1000");
    pass_a_check(&cli);
    assert_eq!(kept(&cli, "t")["groups"][0]["lost_to"], "retention.bytes");
    assert!(node.http_get("/metrics").contains("thalweg_retention_lost_records_total 2"));
}

/// Method: another file fills the disk, and every write needs that follower. No regular check of retention comes in time.
#[test]
fn a_followers_full_disk_takes_only_the_oldest_records() {
    let Some(small) = small_disk(24) else { return };
    let mut cluster = Cluster::start(2, &["'log.dir.reserve.bytes' = 65536", "'broker.heartbeat.interval.ms' = 200"]);
    cluster.stop(1);
    cluster.replace_disk(1);
    symlink(&small, cluster.log_dir(1).parent().unwrap()).unwrap();
    cluster.restart(1);
    let cli = cluster.cli();
    cli.ok(&format!("{CREATE} -r 2 -c min.insync.replicas=2 -c retention.groups=billing"));
    cli.ok("partition move t:0 --to 1,2");
    cluster.until_in_sync("t", 2);
    cli.ok("partition transfer-leader t");
    write(&mut cluster.leader_conn("t"), 10);
    fill(&small);
    until("the leader makes space", || kept(&cli, "t")["groups"][0]["lost_to"] == "a nearly full disk");
    until("the follower takes records again", || cli.run_with("topic produce t", b"x\n").code == 0);
    let start = kept(&cli, "t")["log_start_offset"].as_i64().unwrap();
    assert!((1..5).contains(&start), "{start}");
}

/// Method: the node runs on a disk that lacks 2 MiB of its reserve, and holds 1.2 MB. Only that shortage starts checks of retention.
#[test]
fn a_full_disk_keeps_records_that_are_too_few_to_let_writes_resume() {
    let Some(small) = small_disk(40) else { return };
    let data = tempfile::tempdir().unwrap();
    fs::create_dir(small.join("logs")).unwrap();
    symlink(small.join("logs"), data.path().join("logs")).unwrap();
    let node = Node::try_start_in(data.path(), &["log.dir.reserve.bytes=8388608", "log.journal.enable=false"]).unwrap();
    let cli = Cli::at(node.addr());
    cli.ok(&format!("{CREATE} -c retention.groups=billing"));
    write(&mut node.conn(), 2);
    // Each pass over a nearly full disk begins with the records that the group has read.
    cli.ok("topic create witness -p 1 -r 1 -c retention.ms=1 -c segment.ms=1 -c retention.groups=audit");
    for _ in 0..3 {
        cli.ok_with("topic produce witness", b"x\n");
    }

    fs::write(small.join("room"), vec![1; 6 << 20]).unwrap();
    fill(&small);
    fs::remove_file(small.join("room")).unwrap();
    for read in 1..=3 {
        cli.ok(&format!("group seek audit --topic witness --to {read}"));
        until("the witness expires", || kept(&cli, "witness")["log_start_offset"] == read);
    }
    assert_eq!(kept(&cli, "t")["log_start_offset"], 0);
    assert!(node.http_get("/metrics").contains("thalweg_retention_lost_records_total 0"));
}

/// Method: hard links keep the blocks, and then open files, which the broker cannot detect, like a ZFS snapshot.
/// The disk is 1.5 MiB short of its margin. Only that shortage starts checks of retention.
#[test]
fn a_full_disk_takes_no_more_records_while_deleting_them_frees_nothing() {
    let Some(small) = small_disk(40) else { return };
    let (data, snapshot) = (tempfile::tempdir().unwrap(), small.join("snapshot"));
    fs::create_dir(small.join("logs")).unwrap();
    symlink(small.join("logs"), data.path().join("logs")).unwrap();
    let mut node =
        Node::try_start_in(data.path(), &["log.dir.reserve.bytes=16777216", "log.journal.enable=false"]).unwrap();
    let cli = Cli::at(node.addr());
    cli.ok(&format!("{CREATE} -c retention.groups=billing"));
    write(&mut node.conn(), 10);
    let start = || kept(&cli, "t")["log_start_offset"].clone();

    fs::create_dir(&snapshot).unwrap();
    for file in fs::read_dir(small.join("logs/t-0")).unwrap().map(Result::unwrap) {
        fs::hard_link(file.path(), snapshot.join(file.file_name())).unwrap();
    }
    node.kill();
    fs::write(small.join("room"), vec![1; 33 << 19]).unwrap();
    fill(&small);
    fs::remove_file(small.join("room")).unwrap();
    node.restart();
    pass_a_check(&cli);
    until("the warning", || node.log().contains("frees no space"));
    assert_eq!(start(), 0);

    node.kill();
    let open = Vec::from_iter(fs::read_dir(&snapshot).unwrap().map(|one| fs::File::open(one.unwrap().path()).unwrap()));
    fs::remove_dir_all(&snapshot).unwrap();
    node.restart();
    pass_a_check(&cli);
    assert_eq!(start(), 2);

    node.kill();
    node.restart();
    pass_a_check(&cli);
    assert_eq!(start(), 2);

    drop(open);
    until("the rest of the margin is freed", || start() == 3);
}

#[test]
fn why_kept_counts_the_partitions_without_a_leader() {
    let mut cluster = Cluster::start(2, &[]);
    let cli = cluster.cli();
    cli.ok("topic create t -p 2 -r 1");
    cluster.stop(1);
    until("the note", || cli.run("topic why-kept t").err.contains("1 partition(s) have no leader"));
}

const CREATE: &str = "topic create t -p 1 -c retention.ms=1 -c segment.bytes=1048576";
