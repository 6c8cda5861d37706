//! How long it takes to drain a broker, as the history in the bucket grows.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use thalweg_model::Durability;

use super::{Cli, MIB, QUICK_EVICTION};
use crate::aims::Aim;
use crate::experiments::{Bench, Node};
use crate::load::{Batch, Limits, ProduceLoad, Topic, Wanted, produce};
use crate::machine::settle_disks;
use crate::report::{Report, Table, progress};
use crate::servers::Thalweg;
use crate::stats::{Series, number};

pub fn run(bench: &Bench, node: &Node, report: &mut Report) -> Result<()> {
    let folder = tempfile::tempdir_in(&bench.dir)?;
    let cluster = Thalweg::start_three_with(&node.binary, folder.path(), &[QUICK_EVICTION])?;
    let cli = Cli { binary: &node.binary, target: cluster.target() };
    cli.run(&format!(
        "cluster config set remote.storage.url file://{}/bucket",
        folder.path().canonicalize()?.display()
    ))?;
    let mut history = History::create(cli)?;
    // From here on, two brokers share the partitions, so each drain moves half of them.
    history.drain_next()?;

    let scale = if bench.quick { 16 } else { 1 };
    let mut table = Table::new(&["in the bucket, GiB", "drain, s"]);
    let mut medians = Vec::new();
    for bytes in [1024 * MIB / scale, 10 * 1024 * MIB / scale] {
        history.grow_to(bytes)?;
        let (in_bucket, mut seconds) =
            (number(history.bucket_bytes()? as f64 / (1024 * MIB) as f64), Series::default());
        for _ in 0..bench.runs {
            history.write(TAIL_BYTES / scale)?;
            settle_disks();
            seconds.push(history.drain_next()?.as_secs_f64());
        }
        report.judge(&Aim::DRAIN, &format!("{in_bucket} GiB"), seconds.median());
        table.row(vec![in_bucket, seconds.show()]);
        medians.push(seconds.median());
    }
    report.judge(&Aim::DRAIN_GROWTH, "12 partitions", medians[1] / medians[0]);
    report.section("drain", "Draining a broker with a bucket");
    report.paragraph(&format!(
        "`thalweg broker drain` moves half of {PARTITION_COUNT} partitions from one of three nodes to an empty one. The bucket is a \
         directory on the same disk. The topic has one replica and keeps {} MiB of each partition on disk. Before each drain, it \
         gets another {} MiB that is not uploaded yet.",
        LOCAL_BYTES / MIB,
        TAIL_BYTES / scale / MIB
    ));
    report.table(&table);
    cluster.kill()
}

/// A tiered topic.
struct History<'a> {
    cli: Cli<'a>,
    topic: Topic,
    batch: Batch,
    written_bytes: u64,
    /// The broker without replicas; 0 before the first drain.
    drained: u64,
}

impl<'a> History<'a> {
    fn create(cli: Cli<'a>) -> Result<History<'a>> {
        let batch = Batch::of(1024, 128 << 10)?;
        let wanted =
            Wanted { partition_count: PARTITION_COUNT, replication_factor: 1, durability: Durability::Flushed };
        let topic = Topic::create(&cli.target, TOPIC, wanted, &batch)?;
        cli.configure(
            TOPIC,
            &format!("remote.storage.enable=true local.retention.bytes={LOCAL_BYTES} segment.bytes={LOCAL_BYTES}"),
        )?;
        Ok(History { cli, topic, batch, written_bytes: 0, drained: 0 })
    }

    /// Writes in steps, so that the disks never hold much more than the bucket. In the end, all of it is uploaded.
    fn grow_to(&mut self, bytes: u64) -> Result<()> {
        while self.written_bytes < bytes {
            self.write((bytes - self.written_bytes).min(STEP_BYTES))?;
            self.cli.await_at_most(TOPIC, "pending_bytes", 2 * LOCAL_BYTES)?;
            progress(&format!("{} MiB of history", self.written_bytes / MIB));
        }
        self.cli.configure(TOPIC, "remote.upload.interval.ms=100")?;
        self.cli.await_at_most(TOPIC, "pending_bytes", 0)?;
        self.cli.run(&format!("topic alter {TOPIC} --unset remote.upload.interval.ms")).map(drop)
    }

    fn write(&mut self, bytes: u64) -> Result<()> {
        let (target, once) = (&self.cli.target, ProduceLoad::one_request_each(&self.batch, PARTITION_COUNT));
        self.topic.await_leaders(target, PARTITION_COUNT)?;
        self.topic.await_writable(target, &once)?;
        let limits = Limits { duration: Duration::MAX, bytes };
        produce(target, &self.topic, &ProduceLoad { acks: -1, in_flight: 16, limits, ..once })?;
        self.written_bytes += bytes;
        Ok(())
    }

    fn bucket_bytes(&self) -> Result<u64> {
        Ok(self.cli.tier_values(TOPIC, "bucket_bytes")?.context("a partition has no leader")?.iter().sum())
    }

    /// Drains the next broker onto the empty one.
    fn drain_next(&mut self) -> Result<Duration> {
        if self.drained > 0 {
            self.cli.run(&format!("broker undrain {}", self.drained))?;
        }
        self.drained = self.drained % 3 + 1;
        let began = Instant::now();
        self.cli.run(&format!("broker drain {}", self.drained))?;
        let took = began.elapsed();
        let described = self.cli.json(&format!("topic describe {TOPIC}"))?;
        for partition in described[0]["partitions"].as_array().into_iter().flatten() {
            let has_moved =
                partition["isr"].as_array().is_some_and(|isr| isr.len() == 1 && !isr.contains(&self.drained.into()));
            ensure!(has_moved, "the drain has ended, and a partition is not moved: {partition}");
        }
        progress(&format!("broker {} was drained in {took:.1?}", self.drained));
        Ok(took)
    }
}

const TOPIC: &str = "history";
const PARTITION_COUNT: i32 = 12;
const LOCAL_BYTES: u64 = 64 * MIB;
const STEP_BYTES: u64 = 1024 * MIB;
/// Half an object for each partition, which is the mean under a steady load.
const TAIL_BYTES: u64 = 12 * 16 * MIB;
