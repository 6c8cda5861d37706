//! The bucket keeps its records when the only replica has lost its files.

use std::fs;
use std::ops::Range;

use thalweg_tests::{Cli, Cluster, until};

#[test]
fn a_lost_partition_folder_costs_only_the_records_that_were_not_uploaded() {
    let properties = ["broker.heartbeat.interval.ms = 200", "log.retention.check.interval.ms = 100"];
    let (mut cluster, bucket) = (Cluster::start(1, &properties), tempfile::tempdir().unwrap());
    let cli = cluster.cli();
    cli.ok(&format!("cluster config set remote.storage.url file://{}", bucket.path().display()));
    let topics = ["delete", "compact"];
    for topic in topics {
        cli.ok(&format!(
            "topic create {topic} -p 1 -r 1 -c cleanup.policy={topic} -c remote.storage.enable=true \
             -c remote.upload.interval.ms=100"
        ));
        produce(&cli, topic, 0..10);
        until_uploaded(&cli, topic, 10);
        cli.ok(&format!("topic alter {topic} --set remote.log.copy.disable=true"));
        produce(&cli, topic, 10..20);
    }
    cluster.stop(0);
    for topic in topics {
        fs::remove_dir_all(cluster.log_dir(0).join(format!("{topic}-0"))).unwrap();
    }
    cluster.restart(0);
    for topic in topics {
        cli.elect_unclean(topic);
        cli.ok(&format!("topic alter {topic} --set remote.log.copy.disable=false"));
        produce(&cli, topic, 20..30);
        until_uploaded(&cli, topic, 30);
        let expected: String = (0..10).chain(20..30).map(|number| format!("{number}\n")).collect();
        assert_eq!(cli.ok(&format!("topic consume {topic} -e")).out, expected, "{topic}");
    }
}

/// The disk damages an uploaded batch, and the last batch is not uploaded.
#[test]
fn a_salvaged_compacted_log_gets_the_records_of_its_backup_and_keeps_its_later_ones() {
    let properties = ["broker.heartbeat.interval.ms = 200", "log.retention.check.interval.ms = 100"];
    let (mut cluster, bucket) = (Cluster::start(1, &properties), tempfile::tempdir().unwrap());
    let cli = cluster.cli();
    cli.ok(&format!("cluster config set remote.storage.url file://{}", bucket.path().display()));
    cli.ok("topic create t -p 1 -r 1 -c cleanup.policy=compact -c remote.storage.enable=true -c remote.upload.interval.ms=100");
    (0..2).for_each(|number| produce(&cli, "t", 10 * number..10 * number + 10));
    until_uploaded(&cli, "t", 20);
    cli.ok("topic alter t --set remote.log.copy.disable=true");
    produce(&cli, "t", 20..30);
    cluster.stop(0);
    let folder = cluster.log_dir(0).join("t-0");
    let segment = folder.join("00000000000000000000.log");
    let mut bytes = fs::read(&segment).unwrap();
    bytes[62] ^= 0xff;
    fs::write(&segment, bytes).unwrap();
    fs::write(folder.join("thalweg.damaged"), b"").unwrap();
    cluster.restart(0);
    cli.elect_unclean("t");
    cli.ok("topic alter t --set remote.log.copy.disable=false");
    produce(&cli, "t", 30..40);
    until_uploaded(&cli, "t", 40);
    assert_eq!(cli.ok("topic consume t -e").out, (0..40).map(|number| format!("{number}\n")).collect::<String>());
    assert!(!folder.join("thalweg.salvaged").exists());
}

fn produce(cli: &Cli, topic: &str, numbers: Range<i64>) {
    let lines: String = numbers.map(|number| format!("{number}:{number}\n")).collect();
    cli.ok_with(&format!("topic produce {topic} -K :"), lines.as_bytes());
}

fn until_uploaded(cli: &Cli, topic: &str, end: i64) {
    let uploaded_end =
        || cli.json(&format!("topic describe {topic}"))[0]["partitions"][0]["tier"]["uploaded_end_offset"].clone();
    until("the upload", || uploaded_end() == end);
}
