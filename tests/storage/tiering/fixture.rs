//! A cluster with one tiered topic, on the S3 mock or a real server.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use thalweg_tests::calls::{append, list_offset_at, read_from, topic_id};
use thalweg_tests::link::Site;
use thalweg_tests::restore::await_restorable;
use thalweg_tests::{Batch, Cli, Cluster, Conn, S3, until, until_value};

/// Has the topic `t`, with one partition.
pub(super) struct Tiered {
    pub cluster: Cluster,
    pub cli: Cli,
    /// Of the partition's objects.
    pub folder: String,
    pub url: String,
}

/// Records leave the disk as soon as they are uploaded.
pub(super) const EVICTING: &str = "local.retention.bytes=0";

impl Tiered {
    /// With a replica on every broker. The last broker leads, so the first one responds while the leader is paused.
    pub(super) fn start(s3: &S3, brokers: usize, configs: &[&str]) -> Tiered {
        Tiered::start_at((s3.url(), s3.variables()), brokers, brokers, configs)
    }

    /// With replicas on the first brokers, of which the last one leads.
    pub(super) fn start_at(
        (url, variables): (String, Vec<(String, String)>),
        brokers: usize,
        replicas: usize,
        configs: &[&str],
    ) -> Tiered {
        let properties = [
            "'broker.heartbeat.interval.ms' = 200",
            "'log.cleaner.backoff.ms' = 3600000",
            "'log.retention.check.interval.ms' = 100",
            "'remote.backup.interval.ms' = 200",
            "'remote.delete.delay.ms' = 200",
            "'remote.object.bytes' = 4096",
        ];
        let cluster = Cluster::start_with_variables(1, brokers, &properties, &variables);
        let cli = cluster.cli().with_variables(variables);
        cli.ok(&format!("cluster config set remote.storage.url {url}"));
        let usual = ["remote.storage.enable=true", "remote.upload.interval.ms=100", "min.insync.replicas=1"];
        cli.ok(&format!("topic create t -p 1 -r {replicas} -c {}", [&usual, configs].concat().join(" -c ")));
        if replicas < brokers {
            let ids = Vec::from_iter((1..=replicas).map(|id| id.to_string()));
            cli.ok(&format!("partition move t:0 --to {}", ids.join(",")));
        }
        cluster.until_in_sync("t", replicas);
        let folder = format!("topics/{}/0", topic_id(&mut cluster.conn(), "t").simple());
        let tiered = Tiered { cluster, cli, folder, url };
        tiered.elect(replicas - 1);
        tiered
    }

    pub(super) fn elect(&self, broker: usize) {
        if self.cluster.until_led("t") != broker {
            self.cli.ok(&format!("partition transfer-leader t --to {}", broker + 1));
        }
        until("the election", || self.cluster.until_led("t") == broker);
    }

    pub(super) fn leader(&self) -> Conn {
        self.cluster.leader_conn("t")
    }

    /// One batch for each offset, with its [`value`].
    pub(super) fn write(&self, offsets: Range<i64>) {
        let mut conn = self.leader();
        for offset in offsets {
            assert_eq!(append(&mut conn, "t", Batch::values(&[&value(offset)]).encode()), offset);
        }
    }

    /// Needs [`EVICTING`].
    pub(super) fn write_and_evict(&self, offsets: Range<i64>) {
        self.write(offsets.clone());
        self.until_evicted(offsets.end);
    }

    pub(super) fn until_evicted(&self, end: i64) {
        until(&format!("the leader's disk starts at {end}"), || self.listed_offset(-4) == end);
        // Another thread renames the files afterwards.
        let leader = self.cluster.until_led("t");
        until("the evicted files are gone", || self.segments(leader).iter().all(|(base, _)| *base >= end));
    }

    pub(super) fn until_uploaded(&self, end: i64) {
        until(&format!("the uploaded end is {end}"), || {
            self.cli.json("topic describe t")[0]["partitions"][0]["tier"]["uploaded_end_offset"] == end
        });
    }

    pub(super) fn log_start(&self) -> i64 {
        self.listed_offset(-2)
    }

    fn listed_offset(&self, timestamp: i64) -> i64 {
        let (error, offset, ..) = list_offset_at(&mut self.leader(), 9, "t", 0, timestamp);
        assert_eq!(error, 0);
        offset
    }

    /// The log holds exactly these records.
    #[track_caller]
    pub(super) fn assert_readable(&self, offsets: Range<i64>) {
        assert_eq!(self.log_start(), offsets.start);
        let values = read_from(&mut self.leader(), "t", offsets.start);
        assert_eq!(offsets_in(values.concat().as_bytes()), Vec::from_iter(offsets.clone()));
        assert!(values.into_iter().eq(offsets.map(value)));
    }

    /// The partition's objects, oldest first.
    pub(super) fn keys(&self, s3: &S3) -> Vec<String> {
        s3.keys(&format!("{}/", self.folder))
    }

    pub(super) fn key_with(&self, s3: &S3, offset: i64) -> String {
        let has_offset = |key: &String| offsets_in(&s3.object(key).unwrap_or_default()).contains(&offset);
        self.keys(s3).into_iter().find(has_offset).unwrap()
    }

    /// The records in all objects, committed or not.
    pub(super) fn in_bucket(&self, s3: &S3) -> Vec<i64> {
        self.keys(s3).iter().flat_map(|key| offsets_in(&s3.object(key).unwrap_or_default())).collect()
    }

    pub(super) fn until_bucket_holds(&self, s3: &S3, offsets: Range<i64>) {
        until(&format!("the bucket holds exactly {offsets:?}"), || self.in_bucket(s3).into_iter().eq(offsets.clone()));
    }

    /// Each segment's base offset and records, oldest first.
    pub(super) fn segments(&self, broker: usize) -> Vec<(i64, Vec<i64>)> {
        let files = fs::read_dir(self.cluster.log_dir(broker).join("t-0")).unwrap().flatten();
        let mut segments = Vec::from_iter(files.filter_map(|file| {
            let base = file.file_name().to_str()?.strip_suffix(".log")?.parse().ok()?;
            Some((base, offsets_in(&fs::read(file.path()).ok()?)))
        }));
        segments.sort();
        segments
    }

    pub(super) fn on_disk(&self, broker: usize) -> Vec<i64> {
        self.segments(broker).into_iter().flat_map(|(_, offsets)| offsets).collect()
    }

    /// Waits until one line of `cluster health` has all the words.
    pub(super) fn until_health_says(&self, words: &[&str]) {
        until_value(
            &format!("health says {words:?}"),
            || self.cli.run("cluster health"),
            |ran| ran.out.lines().chain(ran.err.lines()).any(|line| words.iter().all(|word| line.contains(word))),
        );
    }

    /// Only the summary of a bucket without problems has these words.
    pub(super) fn until_healthy(&self) {
        self.until_health_says(&["the bucket works", "to upload"]);
    }

    /// Empties the broker's cache.
    pub(super) fn restart(&mut self, broker: usize) {
        self.cluster.stop(broker);
        self.cluster.restart(broker);
    }

    /// Once the bucket has the partition up to `end`.
    pub(super) fn wipe_and_restore(&mut self, end: i64) -> serde_json::Value {
        let report = await_restorable(&self.cli, &self.url, &[("t", end)]);
        self.cluster.wipe_and_restore(&self.url);
        report
    }
}

/// Of 1,000 bytes.
pub(super) fn value(offset: i64) -> String {
    format!("record {offset:05}{}", ".".repeat(988))
}

fn offsets_in(bytes: &[u8]) -> Vec<i64> {
    String::from_utf8_lossy(bytes).split("record ").skip(1).filter_map(|rest| rest.get(..5)?.parse().ok()).collect()
}

/// The objects below a folder of a `file://` bucket, in order. A writer's temporary file, `NAME#NUMBER`, is no object, and stays
/// if its process ends.
pub(super) fn objects_below(folder: &Path) -> Vec<PathBuf> {
    let mut objects = Vec::new();
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            objects.extend(objects_below(&entry.path()));
        } else if !entry.file_name().to_string_lossy().contains('#') {
            objects.push(entry.path());
        }
    }
    objects.sort();
    objects
}
