//! A single node on a small file system that something else fills to the last byte.

#![allow(clippy::print_stdout, reason = "says which tests cannot run here")]

use std::env;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};

use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use thalweg_tests::batch::{Batch, Record};
use thalweg_tests::calls::{append, create_topic, delete_topic, produce, produce_at, read_from, topic_name};
use thalweg_tests::{Cli, Node, tethered, until};

/// A data directory on a tmpfs. `None` in the outer process, which runs the test again in a user and mount namespace.
pub(crate) fn small_disk(mebibytes: u32) -> Option<PathBuf> {
    if let Some(dir) = env::var_os(MOUNT_POINT) {
        return Some(dir.into());
    }
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("data");
    fs::create_dir(&dir).unwrap();
    let mounted = || {
        let script = format!("mount -t tmpfs -o size={mebibytes}m none \"${MOUNT_POINT}\" && exec \"$@\"");
        let mut command = tethered("unshare");
        command.args(["-rm", "sh", "-c", &script, "sh"]).env(MOUNT_POINT, &dir);
        command
    };
    if !mounted().arg("true").status().is_ok_and(|status| status.success()) {
        println!("not run: this machine allows no mounts in a user namespace");
        return None;
    }
    let test = std::thread::current().name().unwrap().to_owned();
    let ran = mounted().arg(env::current_exe().unwrap()).args(["--exact", &test]).output().unwrap();
    let printed = String::from_utf8_lossy(&ran.stdout);
    assert!(ran.status.success() && printed.contains("1 passed"), "{printed}{}", String::from_utf8_lossy(&ran.stderr));
    None
}

pub(crate) fn fill(dir: &Path) {
    let mut file = File::options().create(true).append(true).open(dir.join(FILLER)).unwrap();
    let chunk = vec![1; 1 << 20];
    while file.write_all(&chunk).is_ok() {}
}

/// The file system is too small for RocksDB's preallocation and for the reserved space, so both stores meet `ENOSPC`.
#[test]
fn reads_continue_and_both_stores_resume_once_space_is_freed() {
    let Some(dir) = small_disk(24) else { return };
    let mut node = Node::try_start_in(&dir, &["log.dir.reserve.bytes=1048576"]).unwrap();
    let (mut conn, mut admin) = (node.conn(), node.conn());
    create_topic(&mut conn, "t", 1, &[]);
    append(&mut conn, "t", Batch::values(&["a"]).encode());
    fill(&dir);
    assert_eq!(produce(&mut conn, "t", Batch::values(&[&"x".repeat(100_000)]).encode()).error_code, 56);
    let large = || Batch::values(&[&"x".repeat(100_000)]).encode();
    assert_eq!([3, 4].map(|version| produce_at(&mut conn, version, "t", large()).error_code), [6, 56]);
    let name = |number| format!("{number:0>200}");
    let topic = |number| {
        CreatableTopic::default().with_name(topic_name(&name(number))).with_num_partitions(1).with_replication_factor(1)
    };
    let request = CreateTopicsRequest::default().with_topics((0..30).map(topic).collect()).with_timeout_ms(60_000);
    admin.send(4, &request);
    until("the coordinator meets the full disk", || node.log().contains("store waits") || !node.is_alive());
    assert_eq!(read_from(&mut conn, "t", 0), ["a"]);

    fs::remove_file(dir.join(FILLER)).unwrap();
    until("the new topics take records", || {
        produce(&mut conn, &name(29), Batch::values(&["v"]).encode()).error_code == 0
    });
    append(&mut conn, "t", Batch::values(&["b"]).encode());
    node.kill();
    node.restart();
    assert_eq!(read_from(&mut node.conn(), "t", 0), ["a", "b"]);
    assert_eq!(read_from(&mut node.conn(), &name(29), 0), ["v"]);
}

#[test]
fn a_node_starts_on_a_full_disk_reports_it_and_deletes_topics() {
    let Some(dir) = small_disk(200) else { return };
    let mut node = Node::try_start_in(&dir, &[]).unwrap();
    create_topic(&mut node.conn(), "t", 1, &[]);
    append(&mut node.conn(), "t", Batch::values(&["a"]).encode());
    until("space is reserved", || dir.join("reserved-space").exists());
    assert_eq!(node.stop(), Some(0));
    fill(&dir);
    node.restart();
    assert_eq!(read_from(&mut node.conn(), "t", 0), ["a"]);
    let cli = Cli::at(node.addr());
    until("health names the full disk", || cli.run("cluster health").out.contains("the disk or quota of"));
    assert_eq!(delete_topic(&mut node.conn(), "t"), 0);
}

#[test]
fn a_disk_that_fills_during_cleaning_loses_nothing_and_cleaning_resumes() {
    let Some(dir) = small_disk(24) else { return };
    let properties = ["log.dir.reserve.bytes=1048576", "log.cleaner.backoff.ms=20"];
    let node = Node::try_start_in(&dir, &properties).unwrap();
    let (cli, mut conn) = (Cli::at(node.addr()), node.conn());
    create_topic(&mut conn, "t", 1, &[("cleanup.policy", "compact")]);
    for key in [0].into_iter().chain(0..10) {
        append(&mut conn, "t", Batch::of(vec![Record::keyed(&key.to_string(), &"x".repeat(500_000))]).encode());
    }
    // Leaves room for producers, but not for a copy of the segment.
    fs::write(dir.join("room"), vec![1; 3 << 20]).unwrap();
    fill(&dir);
    fs::remove_file(dir.join("room")).unwrap();
    until("the pass fails", || cli.run("topic compact t").err.contains("the last pass failed"));
    until("the metric shows it", || node.http_get("/metrics").contains("\nthalweg_cleaner_partitions_failed 1"));
    let batch = Batch::of(vec![Record::keyed("new", "v")]).encode();
    until("producers continue", || produce(&mut conn, "t", batch.clone()).error_code == 0);
    assert_eq!(read_from(&mut conn, "t", 0).len(), 12);

    fs::remove_file(dir.join(FILLER)).unwrap();
    until("the old value is removed", || read_from(&mut conn, "t", 0).len() == 11);
    until("the failure is over", || node.http_get("/metrics").contains("\nthalweg_cleaner_partitions_failed 0"));
}

const MOUNT_POINT: &str = "THALWEG_TEST_MOUNT_POINT";
pub(crate) const FILLER: &str = "filler";
