//! What the replicas of a tiered partition keep on their disks, across elections and lost disks.

use std::fs;
use std::ops::Range;

use tempfile::TempDir;
use thalweg_tests::{Cli, Cluster, until, until_value};

/// Topic `t` on two brokers, led by the first.
struct Tiered {
    cluster: Cluster,
    cli: Cli,
    _bucket: TempDir,
}

impl Tiered {
    fn start(configs: &str) -> Tiered {
        let properties = ["broker.heartbeat.interval.ms = 200", "log.retention.check.interval.ms = 100"];
        let (cluster, bucket) = (Cluster::start(2, &properties), tempfile::tempdir().unwrap());
        let cli = cluster.cli();
        cli.ok(&format!("cluster config set remote.storage.url file://{}", bucket.path().display()));
        cli.ok(&format!(
            "topic create t -p 1 -r 2 -c min.insync.replicas=1 -c remote.storage.enable=true \
             -c remote.upload.interval.ms=100 {configs}"
        ));
        cluster.until_in_sync("t", 2);
        cli.ok("partition transfer-leader t --to 1");
        Tiered { cluster, cli, _bucket: bucket }
    }

    fn produce(&self, numbers: Range<i64>) {
        self.cli.ok_with("topic produce t", lines(numbers).as_bytes());
    }

    fn check_records(&self, numbers: Range<i64>) {
        assert_eq!(self.cli.ok("topic consume t -e").out, lines(numbers));
    }

    fn first_segment(&self, broker: usize) -> Option<i64> {
        let names = fs::read_dir(self.cluster.log_dir(broker).join("t-0")).ok()?.flatten().map(|file| file.file_name());
        names.filter_map(|name| name.to_str()?.strip_suffix(".log")?.parse().ok()).min()
    }

    fn until_evicted(&self, broker: usize, offset: i64) {
        until_value(
            &format!("broker {broker} starts at {offset}"),
            || self.first_segment(broker),
            |first| *first == Some(offset),
        );
    }
}

fn lines(numbers: Range<i64>) -> String {
    numbers.map(|number| format!("{number}\n")).collect()
}

/// The replicas roll at different offsets, because each one evicts its active segment by its own timer.
#[test]
fn every_replica_evicts_across_elections_and_restarts() {
    let mut tiered = Tiered::start("-c local.retention.bytes=0");
    for (round, leader) in (0..).zip([2, 1, 2]) {
        tiered.produce(round * 10..round * 10 + 10);
        tiered.cli.ok(&format!("partition transfer-leader t --to {leader}"));
        (0..2).for_each(|broker| tiered.until_evicted(broker, round * 10 + 10));
    }
    tiered.cluster.kill(0);
    tiered.cluster.until_in_sync("t", 1);
    tiered.produce(30..40);
    tiered.cluster.restart(0);
    tiered.until_evicted(0, 40);
    tiered.cluster.until_in_sync("t", 2);
    tiered.check_records(0..40);
    assert_eq!(tiered.cli.json("partition verify t")[0]["from"], 40, "no disk has a record to compare");
}

#[test]
fn local_retention_never_overtakes_uploads() {
    let tiered = Tiered::start("-c local.retention.bytes=0");
    tiered.produce(0..10);
    (0..2).for_each(|broker| tiered.until_evicted(broker, 10));
    tiered.cli.ok("topic alter t --set remote.log.copy.disable=true");
    tiered.produce(10..20);
    // This topic's eviction shows that both brokers have checked `t` again.
    tiered.cli.ok("topic create later -p 1 -r 2 -c remote.storage.enable=true -c remote.upload.interval.ms=100 -c local.retention.bytes=0");
    tiered.cli.ok_with("topic produce later", b"0\n");
    until("the other topic is evicted", || {
        !(0..2).any(|broker| tiered.cluster.log_dir(broker).join("later-0/00000000000000000000.log").exists())
    });
    assert_eq!([0, 1].map(|broker| tiered.first_segment(broker)), [Some(10); 2]);
    tiered.check_records(0..20);
}

#[test]
fn a_new_disk_gets_only_the_tail_and_can_lead() {
    let mut tiered = Tiered::start("-c local.retention.bytes=0");
    tiered.produce(0..10);
    tiered.until_evicted(0, 10);
    tiered.cli.ok("topic alter t --set local.retention.bytes=1000000");
    tiered.cluster.kill(1);
    tiered.cluster.until_in_sync("t", 1);
    tiered.cluster.replace_disk(1);
    tiered.cluster.restart(1);
    tiered.cluster.until_in_sync("t", 2);
    assert!(tiered.cluster.log_dir(1).join("t-0/00000000000000000010.snapshot").exists());
    tiered.cli.ok("partition transfer-leader t --to 2");
    tiered.produce(10..20);
    tiered.check_records(0..20);
    tiered.cli.ok("partition verify t");
}

#[test]
fn the_bucket_wins_an_unclean_election() {
    let mut tiered = Tiered::start("-c local.retention.bytes=0");
    tiered.produce(0..10);
    tiered.cluster.kill(1);
    tiered.cluster.until_in_sync("t", 1);
    tiered.produce(10..20);
    tiered.until_evicted(0, 20);
    tiered.cluster.kill(0);
    tiered.cluster.restart(1);
    assert!(tiered.cli.elect_unclean("t:0").out.contains("does not count the bucket"));
    tiered.produce(20..30);
    tiered.cluster.restart(0);
    tiered.cluster.until_in_sync("t", 2);
    tiered.check_records(0..30);
}
