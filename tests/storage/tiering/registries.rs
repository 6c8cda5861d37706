//! The coordinators' part: refused settings, and registries that are older than the bucket.

use std::fs;
use std::path::Path;

use thalweg_tests::{Cli, Node, until};

const QUICK: &[&str] =
    &["log.retention.check.interval.ms=100", "remote.delete.delay.ms=200", "remote.backup.interval.ms=200"];
const TIERED: &str = "--config remote.storage.enable=true --config remote.upload.interval.ms=100";

#[test]
fn a_refused_setting_names_the_way_out() {
    let Some(node) = Node::own(QUICK) else { return };
    let cli = Cli::at(node.addr());
    let refused = |line: &str, way_out: &str| {
        let ran = cli.run(line);
        assert!(ran.code != 0 && ran.err.contains(way_out), "{line}: {ran:?}");
    };
    refused("cluster config set log.remote.storage.enable true", "cluster config set remote.storage.url");
    cli.ok(&format!("cluster config set remote.storage.url file://{}", cli.home().join("bucket").display()));
    cli.ok(&format!("topic create t {TIERED}"));
    refused("topic alter t --set remote.storage.enable=false", "remote.log.delete.on.disable=true");
    refused("topic alter t --set local.retention.ms=9000 --set retention.ms=8000", "must not exceed");
}

/// The second record is newer than the registries and no longer on disk, so it can come only from the bucket.
#[test]
fn registries_older_than_the_bucket_lose_no_uploaded_record() {
    let Some(mut node) = Node::own(QUICK) else { return };
    let cli = Cli::at(node.addr());
    let (bucket, backup) = (cli.home().join("bucket"), cli.home().join("backup"));
    cli.ok(&format!("cluster config set remote.storage.url file://{}", bucket.display()));
    cli.ok(&format!("topic create t -p 1 {TIERED} --config local.retention.ms=1 --config segment.ms=100"));
    let mut end = 0;
    // An object that is stored but not committed is uploaded again after a restart, together with the next record.
    let mut upload = |record: &str| {
        cli.ok_with("topic produce t", format!("{record}\n").as_bytes());
        end += 1;
        until(record, || cli.json("topic describe t")[0]["partitions"][0]["tier"]["uploaded_end_offset"] == end);
        assert!(holds(&bucket, record));
    };
    upload("record-one");
    node.stop();
    let data_dir = node.data_dir().to_owned();
    copy(&data_dir.join("coordinator"), &backup);
    node.restart();
    upload("record-two");
    upload("record-three");
    until("the eviction", || !holds(&data_dir.join("logs"), "record-two"));

    node.stop();
    fs::remove_dir_all(data_dir.join("coordinator")).unwrap();
    copy(&backup, &data_dir.join("coordinator"));
    let recovery = Cli::nowhere().ok(&format!("coordinator recover --data-dir {} --yes", data_dir.display()));
    assert!(recovery.err.contains("takes over the bucket"), "{recovery:?}");
    node.restart();
    upload("record-four");
    assert_eq!(cli.ok("topic consume t -e").out, "record-one\nrecord-two\nrecord-three\nrecord-four\n");

    cli.ok("topic trim t --to 1");
    upload("record-five");
    until("garbage collection", || !holds(&bucket, "record-one"));
    assert_eq!(cli.ok("topic consume t -e").out, "record-two\nrecord-three\nrecord-four\nrecord-five\n");
}

/// Whether a segment or an object below `path` contains `text`.
fn holds(path: &Path, text: &str) -> bool {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| holds(&entry.path(), text)),
        Err(_) if path.extension().is_some_and(|extension| extension != "log") => false,
        Err(_) => fs::read(path).is_ok_and(|bytes| bytes.windows(text.len()).any(|part| part == text.as_bytes())),
    }
}

fn copy(from: &Path, to: &Path) {
    assert!(std::process::Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}
