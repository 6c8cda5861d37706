//! What health, the metrics and the topic commands show of a bucket.

use std::fs;
use std::path::Path;

use serde_json::Value;
use tempfile::TempDir;
use thalweg_tests::calls::{Fetch, append, create_topic};
use thalweg_tests::{Batch, Cli, Node, until};

/// A node with the topic `t`, whose segments hold one record each and leave the disk once they are uploaded.
struct Tiered {
    node: Node,
    cli: Cli,
    bucket: TempDir,
}

impl Tiered {
    fn start() -> Option<Tiered> {
        let bucket = tempfile::tempdir().unwrap();
        let url = format!("remote.storage.url=file://{}", bucket.path().display());
        let node = Node::own(&[&url, "log.retention.check.interval.ms=50"])?;
        let configs = [
            ("remote.storage.enable", "true"),
            ("remote.upload.interval.ms", "100"),
            ("local.retention.bytes", "1"),
            ("segment.bytes", "1048576"),
        ];
        assert_eq!(create_topic(&mut node.conn(), "t", 1, &configs).error_code, 0);
        Some(Tiered { cli: Cli::at(node.addr()), node, bucket })
    }

    fn write(&self, count: usize) {
        let value = "x".repeat(600_000);
        for _ in 0..count {
            append(&mut self.node.conn(), "t", Batch::values(&[&value]).encode());
        }
    }

    fn partition(&self) -> Value {
        self.cli.json("topic describe t")[0]["partitions"][0].take()
    }

    fn until_evicted(&self, end: i64) {
        until("the upload and the eviction", || {
            let tier = self.partition()["tier"].take();
            tier["uploaded_end_offset"] == end && tier["local_start_offset"].as_i64() > Some(0)
        });
    }

    fn metric(&self, series: &str) -> Option<i64> {
        let page = self.node.http_get("/metrics?tier=partition");
        page.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
    }

    fn health(&self) -> String {
        self.cli.run("cluster health").out
    }
}

fn only_entry(dir: &Path) -> std::path::PathBuf {
    fs::read_dir(dir).unwrap().next().unwrap().unwrap().path()
}

#[test]
fn the_tools_show_where_records_lie_and_what_waits_for_an_upload() {
    let Some(tiered) = Tiered::start() else { return };
    tiered.write(3);
    tiered.until_evicted(3);
    let partition = tiered.partition();
    assert_eq!((&partition["log_start_offset"], &partition["tier"]["log_start_offset"]), (&0.into(), &0.into()));
    assert_eq!(tiered.cli.json("topic why-kept t")[0]["log_start_offset"], 0);
    let bucket_bytes = partition["tier"]["bucket_bytes"].as_i64();
    assert!(bucket_bytes > Some(1_800_000), "{partition}");
    assert_eq!(tiered.metric("thalweg_tier_bucket_bytes"), bucket_bytes);
    assert_eq!(tiered.metric(r#"thalweg_topic_bucket_bytes{topic="t"}"#), bucket_bytes);
    assert_eq!(tiered.metric(r#"thalweg_partition_uploaded_end_offset{topic="t",partition="0"}"#), Some(3));
    assert!(tiered.metric(r#"thalweg_partition_local_start_offset{topic="t",partition="0"}"#) > Some(0));
    assert!(tiered.metric(r#"thalweg_bucket_bytes_total{kind="put"}"#) > bucket_bytes);
    assert!(tiered.cli.ok("topic describe t").out.contains("UPLOADED-END"));
    until("a good check", || tiered.health().contains("the bucket works: 1.7 MiB in 1 partition(s)"));

    tiered.cli.ok("topic alter t --set remote.upload.interval.ms=1h");
    tiered.write(3);
    until("a segment that waits", || tiered.cli.ok("topic why-kept t").out.contains("not in the bucket yet"));
    until("a backlog", || tiered.metric(r#"thalweg_topic_pending_bytes{topic="t"}"#) > Some(1_800_000));
    assert_eq!(tiered.partition()["tier"]["state"], "current");

    assert_eq!(create_topic(&mut tiered.node.conn(), "plain", 1, &[]).error_code, 0);
    assert!(!tiered.cli.ok("topic describe plain").out.contains("UPLOADED-END"));
}

#[test]
fn health_names_a_missing_object_until_it_is_back() {
    let Some(tiered) = Tiered::start() else { return };
    // The first object must have no record that stays on disk, or a repair replaces its entry.
    tiered.write(1);
    until("the first object", || tiered.partition()["tier"]["uploaded_end_offset"] == 1);
    tiered.write(2);
    tiered.until_evicted(3);
    let folder = only_entry(&tiered.bucket.path().join("topics")).join("0");
    let objects = fs::read_dir(&folder).unwrap().map(Result::unwrap);
    let oldest = objects.filter(|entry| entry.metadata().unwrap().len() > 600_000).map(|entry| entry.path()).min();
    let oldest = oldest.unwrap();
    let (content, name) = (fs::read(&oldest).unwrap(), oldest.file_name().unwrap().to_str().unwrap());
    fs::remove_file(&oldest).unwrap();
    let fetch = || Fetch::default().one(&mut tiered.node.conn(), "t", 0);
    until("the object's name", || fetch().error_code == 56 && tiered.health().contains(name));
    assert_eq!(tiered.cli.run("cluster health").code, 1);
    assert_eq!(tiered.metric(r#"thalweg_tier_partitions_failing{activity="read"}"#), Some(1));

    fs::write(&oldest, content).unwrap();
    until("a good check", || fetch().error_code == 0 && tiered.cli.run("cluster health").code == 0);
}
