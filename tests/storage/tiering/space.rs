//! Uploaded bytes count as free space: on a small disk, and in plans.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use serde_json::Value;
use thalweg_tests::calls::{append, read_from};
use thalweg_tests::link::Site;
use thalweg_tests::{Batch, Cli, Cluster, S3, until, until_some};

use crate::full_disk::{FILLER, fill, small_disk};

/// The second broker has its data on `small`. Topic `t` has the default segment size, object size and upload interval.
fn start(s3: &S3, brokers: usize, small: &Path, replicas: &str) -> (Cluster, Cli) {
    let properties = [
        "'log.dir.reserve.bytes' = 65536",
        "'broker.heartbeat.interval.ms' = 200",
        "'log.retention.check.interval.ms' = 100",
    ];
    let mut cluster = Cluster::start_with_variables(1, brokers, &properties, &s3.variables());
    cluster.stop(1);
    cluster.replace_disk(1);
    symlink(small, cluster.log_dir(1).parent().unwrap()).unwrap();
    cluster.restart(1);
    let (cli, count) = (cluster.cli(), replicas.split(',').count());
    cli.ok(&format!("cluster config set remote.storage.url {}", s3.url()));
    cli.ok(&format!("topic create t -p 1 -r {count} -c remote.storage.enable=true -c min.insync.replicas={count}"));
    cli.ok(&format!("partition move t:0 --to {replicas}"));
    cluster.until_in_sync("t", count);
    cli.ok("partition transfer-leader t");
    (cluster, cli)
}

fn write(cluster: &Cluster, count: usize) {
    let (mut conn, batch) = (cluster.leader_conn("t"), Batch::values(&[&"x".repeat(RECORD_BYTES)]).encode());
    for _ in 0..count {
        append(&mut conn, "t", batch.clone());
    }
}

fn until_uploaded(cli: &Cli, end: i64) {
    until("the upload", || cli.json("topic describe t")[0]["partitions"][0]["tier"]["uploaded_end_offset"] == end);
}

fn has_file(cluster: &Cluster, prefix: &str) -> bool {
    let mut files = fs::read_dir(cluster.log_dir(1).join("t-0")).unwrap().flatten();
    files.any(|file| file.file_name().to_string_lossy().starts_with(prefix))
}

/// Method: 25 records take just over half of the disk. Another file then takes the rest for a while.
fn rolls_uploads_and_evicts_early(replicas: &str) {
    let Some(small) = small_disk(DISK_MEBIBYTES) else { return };
    let s3 = S3::start();
    let (cluster, _) = start(&s3, 2, &small, replicas);
    write(&cluster, 25);
    until("the early upload", || !s3.keys("topics/").is_empty());
    until("a new segment in the twenties", || has_file(&cluster, "0000000000000000002"));
    write(&cluster, 1);
    fill(&small);
    until("the eviction", || !has_file(&cluster, FIRST_SEGMENT));
    fs::remove_file(small.join(FILLER)).unwrap();
    until("the shortage ends", || cluster.http_get(1, "/metrics").contains("\nthalweg_resource_shortage 0"));
    write(&cluster, 25);
    assert_eq!(read_from(&mut cluster.leader_conn("t"), "t", 0).len(), 51);
}

#[test]
fn a_leader_frees_a_segment_that_is_larger_than_its_disk() {
    rolls_uploads_and_evicts_early("2");
}

#[test]
fn a_follower_with_a_small_disk_has_its_leader_upload() {
    rolls_uploads_and_evicts_early("1,2");
}

#[test]
fn evicted_files_do_not_wait_for_their_delay_on_a_full_disk() {
    let Some(small) = small_disk(DISK_MEBIBYTES) else { return };
    let s3 = S3::start();
    let (cluster, cli) = start(&s3, 2, &small, "2");
    cli.ok("topic alter t --set remote.upload.interval.ms=100 --set local.retention.bytes=0 --set file.delete.delay.ms=3600000");
    write(&cluster, 1);
    until("the eviction", || !cluster.log_dir(1).join("t-0").join(FIRST_SEGMENT).exists());
    assert!(has_file(&cluster, FIRST_SEGMENT));
    fill(&small);
    until("the file is gone", || !has_file(&cluster, FIRST_SEGMENT));
}

/// Method: the log is larger than the only disk that can take it, and one record is not uploaded.
#[test]
fn a_removal_and_a_repair_count_only_the_tail() {
    let Some(small) = small_disk(DISK_MEBIBYTES) else { return };
    let s3 = S3::start();
    let (mut cluster, cli) = start(&s3, 3, &small, "1,3");
    write(&cluster, 50);
    cli.ok("topic alter t --set remote.upload.interval.ms=100");
    until_uploaded(&cli, 50);
    cli.ok("topic alter t --set remote.log.copy.disable=true");
    write(&cluster, 1);
    let records = |bytes: &Value| bytes.as_u64().map(|bytes| bytes / RECORD_BYTES as u64);
    let plan: Value = serde_json::from_str(&cli.ok("rebalance plan --grow-to 3 --out -").out).unwrap();
    assert_eq!(records(&plan["steps"][0]["bytes"]), Some(1), "{plan}");
    let removal = cli.run(&format!("node remove 3 --coordinators {}", cluster.coordinator_addrs())).err;
    assert!(removal.contains("which copies 256"), "{removal}");

    cluster.kill(2);
    cli.ok("cluster config set rebalance.auto.delay.ms 1000");
    cli.ok("cluster config set rebalance.auto true");
    assert_eq!(until_some("the repair", || records(&cli.json("rebalance history")[0]["bytes"])), 1);
    until("the new replica starts at the uploaded end", || {
        cluster.log_dir(1).join("t-0/00000000000000000050.log").exists()
    });
    cluster.until_in_sync("t", 2);
}

const DISK_MEBIBYTES: u32 = 12;
const RECORD_BYTES: usize = 256 << 10;
const FIRST_SEGMENT: &str = "00000000000000000000.log";
