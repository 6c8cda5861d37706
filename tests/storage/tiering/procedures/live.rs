//! A cluster in its steady state: producers write, leaders upload, replicas evict and retention deletes.

use std::cell::RefCell;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use thalweg_tests::cli::Running;
use thalweg_tests::page::Deployment;
use thalweg_tests::{Cli, Cluster, until, until_some, until_value};

use crate::tiering::fixture::{objects_below, value};

/// Two brokers with the [`TOPICS`]. Buckets are directories in the user's home.
pub(super) struct Live {
    /// Of each topic, with the number of its records.
    producers: RefCell<Vec<(Running, i64)>>,
    pub cluster: Cluster,
    pub cli: Cli,
}

/// Retention deletes from the first all the time. The second keeps everything, so retention hides no loss.
pub(super) const TOPICS: [&str; 2] = ["orders", "ledger"];

impl Live {
    pub(super) fn without_topics() -> Live {
        let properties = [
            "'default.replication.factor' = 2",
            "'num.partitions' = 1",
            "'log.retention.check.interval.ms' = 200",
            "'log.remote.upload.interval.ms' = 200",
            "'remote.backup.interval.ms' = 500",
            "'remote.delete.delay.ms' = 500",
        ];
        let cluster = Cluster::start(2, &properties);
        Live { producers: RefCell::default(), cli: cluster.cli(), cluster }
    }

    /// With the bucket `bucket`.
    pub(super) fn start() -> Live {
        let mut live = Live::without_topics();
        live.cli.ok(&format!("cluster config set remote.storage.url {}", live.url("bucket")));
        for topic in TOPICS {
            live.cli.ok(&format!("topic create {topic} -c remote.storage.enable=true"));
        }
        live.start_load();
        live.until_steady("bucket");
        live
    }

    pub(super) fn start_load(&mut self) {
        self.cli
            .ok(&format!("topic alter orders --set retention.bytes={}", RETAINED_COUNT * value(0).len() as i64 * 2));
        for topic in TOPICS {
            self.cli.ok(&format!("topic alter {topic} --set local.retention.bytes=10000 --set segment.ms=500"));
            self.producers.get_mut().push((self.cli.start(&format!("topic produce {topic}")), 0));
        }
        self.write(RETAINED_COUNT);
    }

    /// Returns before the records are sent. They accompany every command and every poll, so the load follows the machine's speed.
    fn write(&self, count: i64) {
        for (producer, end) in self.producers.borrow_mut().iter_mut() {
            producer.feed(String::from_iter((*end..*end + count).map(|offset| value(offset) + "\n")).as_bytes());
            *end += count;
        }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.cli.home().join(name)
    }

    pub(super) fn url(&self, bucket: &str) -> String {
        format!("file://{}", self.path(bucket).display())
    }

    /// `pointer` is relative to the partition in `topic describe`.
    pub(super) fn try_offset(&self, topic: &str, pointer: &str) -> Option<i64> {
        self.write(BURST_COUNT);
        let ran = self.cli.run(&format!("topic describe {topic} --format json"));
        serde_json::from_str::<serde_json::Value>(&ran.out).ok()?[0]["partitions"][0].pointer(pointer)?.as_i64()
    }

    pub(super) fn offset(&self, topic: &str, pointer: &str) -> i64 {
        until_some(&format!("{pointer} of {topic}"), || self.try_offset(topic, pointer))
    }

    #[track_caller]
    pub(super) fn until_reached(&self, topic: &str, pointer: &str, offset: i64) {
        let what = format!("{pointer} of {topic} reaches {offset}");
        until_value(&what, || self.try_offset(topic, pointer), |seen| *seen >= Some(offset));
    }

    /// Waits until later records are uploaded and evicted, and retention has deleted an object.
    #[track_caller]
    pub(super) fn until_steady(&self, bucket: &str) {
        let ends = TOPICS.map(|topic| self.offset(topic, END));
        for (topic, end) in TOPICS.into_iter().zip(ends) {
            self.until_reached(topic, LOCAL_START, end + 1);
        }
        let objects = objects_below(&self.path(bucket).join("topics"));
        self.until_reached("orders", START, self.offset("orders", START) + 1);
        until("the deletion of an object", || {
            self.offset("orders", START);
            objects.iter().any(|object| !object.exists())
        });
    }

    /// Stops the load. Every record from `ledger_start` on must be readable, and those that the retention of `orders` keeps.
    pub(super) fn assert_keeps(&mut self, ledger_start: i64) {
        for (topic, (_producer, end)) in TOPICS.into_iter().zip(self.producers.take()) {
            self.until_reached(topic, END, end);
            let start = if topic == "ledger" { ledger_start } else { end - RETAINED_COUNT };
            let read = self.cli.ok(&format!("topic consume {topic} -e -o {start}")).out;
            assert_eq!(read.lines().count() as i64, end - start, "{topic} from {start}");
            assert!(read.lines().eq((start..end).map(value)), "{topic} from {start}");
        }
    }

    /// Copies the objects that `to` lacks, as a store's tool does: each is whole or absent, and deleted ones are skipped.
    pub(super) fn copy_objects(&self, from: &str, to: &str) {
        for object in objects_below(&self.path(from)) {
            let copy = self.path(to).join(object.strip_prefix(self.path(from)).unwrap());
            if !copy.exists() && fs::copy(&object, self.path("part")).is_ok() {
                fs::create_dir_all(copy.parent().unwrap()).unwrap();
                fs::rename(self.path("part"), copy).unwrap();
            }
        }
    }

    pub(super) fn coordinator_config(&self) -> PathBuf {
        self.cluster.log_dir(0).parent().and_then(Path::parent).unwrap().join("coordinator-1.toml")
    }
}

impl Deployment for Live {
    fn prepare(&self, shell: &mut Command) {
        self.write(BURST_COUNT);
        shell.current_dir(self.cli.home()).env("HOME", self.cli.home()).env("THALWEG_BROKERS", self.cluster.addrs());
    }
}

pub(super) const START: &str = "/log_start_offset";
pub(super) const END: &str = "/log_end_offset";
pub(super) const LOCAL_START: &str = "/tier/local_start_offset";
pub(super) const UPLOADED_END: &str = "/tier/uploaded_end_offset";
const RETAINED_COUNT: i64 = 30;
const BURST_COUNT: i64 = 2;
