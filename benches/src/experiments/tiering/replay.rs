//! One consumer reads a topic that is only in the bucket.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use thalweg_model::Durability;
use thalweg_tests::S3;
use thalweg_tests::s3::Faults;

use super::{MIB, QUICK_EVICTION, start_with};
use crate::aims::Aim;
use crate::experiments::{Bench, Node, series};
use crate::load::{Batch, Limits, ProduceLoad, Topic, Wanted, produce};
use crate::report::{Report, Table, progress};

#[derive(Clone, Copy)]
struct Shape {
    partition_count: i32,
    bytes: u64,
    cache_bytes: u64,
}

struct Replayed {
    mb_per_s: f64,
    /// From the bucket, for each byte of the log.
    fetched_bytes: f64,
    peak_memory_mb: f64,
}

pub fn run(bench: &Bench, node: &Node, report: &mut Report) -> Result<()> {
    let mut table =
        Table::new(&["partitions", "log, MiB", "cache, MiB", "MB/s", "bytes fetched per byte", "peak memory, MB"]);
    for mut shape in SHAPES {
        let row = format!("{} partitions", shape.partition_count);
        if !bench.wants(&row) {
            continue;
        }
        shape.bytes /= if bench.quick { 16 } else { 1 };
        let Some(runs) = report.keep_going(&row, measure(bench, node, shape)) else { continue };
        let (rate, fetched) = (series(&runs, |run| run.mb_per_s), series(&runs, |run| run.fetched_bytes));
        let sizes = [shape.partition_count.unsigned_abs().into(), shape.bytes / MIB, shape.cache_bytes / MIB];
        let figures = [rate.show(), fetched.show(), series(&runs, |run| run.peak_memory_mb).show()];
        table.row(sizes.iter().map(u64::to_string).chain(figures).collect());
        report.judge(&Aim::FETCHED_BYTES, &row, fetched.median());
        if shape.partition_count == 1 {
            report.judge(&Aim::BUCKET_REPLAY, &row, rate.median());
        }
    }
    report.section("bucket-replay", "A replay from the bucket");
    report.paragraph(&format!(
        "`thalweg perf consume` reads a topic with records of 1 KiB from a node that has just started and has none of them on \
         disk. The bucket is an S3 mock on the same cores, which delays each GET by {} ms.",
        GET_DELAY.as_millis()
    ));
    report.table(&table);
    Ok(())
}

fn measure(bench: &Bench, node: &Node, shape: Shape) -> Result<Vec<Replayed>> {
    let (folder, s3) = (tempfile::tempdir_in(&bench.dir)?, S3::start());
    let cache = format!("remote.cache.bytes={}", shape.cache_bytes);
    let (mut cluster, cli) = start_with(&s3, node, folder.path(), &[QUICK_EVICTION, &cache])?;
    let (target, partition_count) = (&cli.target, shape.partition_count);
    let wanted = Wanted { partition_count, ..Wanted::single(Durability::Replicated) };
    let mut topic = Topic::create_unwritten(target, TOPIC, wanted)?;
    topic.await_leaders(target, partition_count)?;
    let once = ProduceLoad {
        partitions_per_request: partition_count.min(100),
        ..ProduceLoad::one_request_each(&Batch::of(1024, 128 << 10)?, partition_count)
    };
    topic.await_writable(target, &once)?;
    let limits = Limits { duration: Duration::MAX, bytes: shape.bytes };
    produce(target, &topic, &ProduceLoad { in_flight: 4, limits, ..once })?;
    cli.configure(TOPIC, "remote.storage.enable=true remote.upload.interval.ms=100 local.retention.ms=1")?;
    cli.await_at_most(TOPIC, "local_bytes", 0)?;
    let sum =
        |field| anyhow::Ok(cli.tier_values(TOPIC, field)?.context("a partition has no leader")?.iter().sum::<u64>());
    let (log_bytes, record_count) = (sum("bucket_bytes")?, sum("uploaded_end_offset")?);
    progress(&format!("{} MiB are in the bucket", log_bytes / MIB));

    let mut runs = Vec::new();
    for _ in 0..bench.runs {
        // A restart empties the cache.
        cluster.node(1)?.signal(Signal::TERM)?;
        cluster.node(1)?.start_again()?;
        cluster.await_ready()?;
        cli.await_at_most(TOPIC, "local_bytes", 0)?;
        s3.set_faults(Faults { get_delay: GET_DELAY, ..Faults::default() });
        let before = s3.counts().get_bytes;
        let consumed = cli.json(&format!("perf consume {TOPIC}"))?;
        ensure!(consumed["records"] == record_count, "the log has {record_count} records: {consumed}");
        runs.push(Replayed {
            mb_per_s: consumed["bytes_per_second"].as_f64().context("`perf consume` gives no rate")? / 1e6,
            fetched_bytes: (s3.counts().get_bytes - before) as f64 / log_bytes as f64,
            peak_memory_mb: cluster.processes().memory()?.peak as f64 / 1e6,
        });
        progress(&format!("the replay took {} s", consumed["seconds"]));
        s3.heal();
    }
    cluster.kill()?;
    Ok(runs)
}

/// The first has the default cache. In the second, each partition fills a chunk, and the cache holds 64 chunks.
const SHAPES: [Shape; 2] = [
    Shape { partition_count: 1, bytes: 2048 * MIB, cache_bytes: 1024 * MIB },
    Shape { partition_count: 1000, bytes: 4000 * MIB, cache_bytes: 256 * MIB },
];
const TOPIC: &str = "replayed";
const GET_DELAY: Duration = Duration::from_millis(30);
