//! Stock producers, keyed records and many partitions, beside Kafka on its defaults and at equal durability.

use std::time::Instant;

use anyhow::{Result, anyhow};

use super::pair::Pair;
use super::{Bench, FIXED_RATE, series};
use crate::aims::Aim;
use crate::load::{Sample, Target};
use crate::machine::write_synced;
use crate::report::{Report, Table};
use crate::stats::{Series, mb_per_s};

pub(super) fn one_node(bench: &Bench, pair: &Pair, report: &mut Report) -> Result<()> {
    report.section("stock", "Stock clients on one node");
    report.paragraph(&format!(
        "The [stock load](#method) runs for {} s without a limit, and as long at 10,000 records a second. The top rate and its \
         worst second are in 1000 records a second. Latency and CPU belong to the fixed rate. \
         *Synced* Kafka has `flush.messages=1`, and so syncs before it acknowledges, as Thalweg does. \
         A system marked † did not keep up with the fixed rate, so its latency includes a growing backlog.",
        bench.scaled(bench.long_turn).as_secs()
    ));
    let rows = [("franz-go", 12), ("franz-go", 1000), ("java", 100), ("librdkafka", 100)];
    compare(bench, pair, &rows, report)
}

pub(super) fn three_nodes(bench: &Bench, pair: &Pair, report: &mut Report) -> Result<()> {
    report.section("replicas", "Stock clients with three replicas");
    report.paragraph(
        "The same measurement on three nodes, which share the cores and the disk. CPU is the sum of the three. When the \
         cores are busy, latency is mostly the wait for one.",
    );
    compare(bench, pair, &[("franz-go", 100)], report)
}

/// The producer library and the number of partitions.
type Row = (&'static str, u32);

/// A system, and the settings of its topics.
type Side = (Target, &'static [&'static str]);

/// Thalweg, then Kafka on its defaults and at equal durability, if it was fetched.
fn sides(pair: &Pair) -> Vec<Side> {
    let targets = pair.targets();
    let synced = targets.get(1).map(|kafka| Target { name: format!("{}, synced", kafka.name), ..kafka.clone() });
    let on_defaults = targets.into_iter().map(|target| (target, &[][..]));
    on_defaults.chain(synced.map(|target| (target, &["flush.messages=1"][..]))).collect()
}

fn compare(bench: &Bench, pair: &Pair, rows: &[Row], report: &mut Report) -> Result<()> {
    let name = |(producer, partitions): Row| format!("{producer}, {} x {partitions}", pair.node_count);
    let rows: Vec<Row> = rows.iter().copied().filter(|row| bench.wants(&name(*row))).collect();
    let mut measure_all = |rate| -> Vec<Vec<Vec<Sample>>> {
        let samples = |row: &Row| report.keep_going(&name(*row), measure(bench, pair, *row, rate));
        rows.iter().map(samples).map(Option::unwrap_or_default).collect()
    };
    // Top rates come last: a virtual disk can stall for half a minute after gigabytes were written to it.
    let (fixed, top) = (measure_all(FIXED_RATE), measure_all(0));
    let (mut table, mut with_few) = (Table::new(&HEADER), None);
    for ((&row, fixed), top) in rows.iter().zip(fixed).zip(top) {
        let mut medians = Vec::new();
        for (((target, _), fixed), top) in sides(pair).into_iter().zip(fixed).zip(top) {
            let figures = [
                series(&top, |run| run.records_per_s / 1000.0),
                series(&top, |run| run.worst_second_records / 1000.0),
                series(&fixed, |run| run.p50_ms),
                series(&fixed, |run| run.p99_ms),
                series(&fixed, |run| run.p999_ms),
                series(&fixed, |run| run.cpu_percent),
            ];
            let load = if medians.is_empty() { format!("{}, {}", row.0, row.1) } else { String::new() };
            let is_behind = series(&fixed, |run| run.records_per_s).median() < 0.98 * f64::from(FIXED_RATE);
            let system = if is_behind { format!("{} †", target.name) } else { target.name };
            table.row([load, system].into_iter().chain(figures.iter().map(Series::show)).collect());
            medians.push(figures.map(|figure| figure.median()));
        }
        let [ours, kafka, synced] = medians[..] else { continue };
        let [rate, _, _, p99, p999, cpu] = std::array::from_fn(|column| ours[column] / kafka[column]);
        report.judge(&Aim::STOCK_RATE, &name(row), rate);
        report.judge(&Aim::STOCK_RATE_GOAL, &name(row), rate);
        report.judge(&Aim::STOCK_SYNCED_RATE, &name(row), ours[0] / synced[0]);
        report.judge(&Aim::STOCK_LATENCY, &name(row), p99.max(p999));
        report.judge(&Aim::STOCK_CPU, &name(row), cpu);
        report.judge(&Aim::STOCK_CPU_GOAL, &name(row), cpu);
        match (row.1, with_few) {
            (12, _) => with_few = Some(ours),
            (1000, Some(few)) => {
                report.judge(&Aim::STOCK_SCALING, &name(row), ours[0] / few[0]);
                report.judge(&Aim::STOCK_LATENCY_SCALING, &name(row), ours[3] / few[3]);
            }
            _ => {}
        }
    }
    report.table(&table);
    let disk = bench.turns(bench.top_rate_bytes(), &[()], |()| disk_mb_per_s(bench, pair))?;
    report.paragraph(&format!(
        "For the same time, the disk alone writes and syncs {} MB/s, which is a top rate of {}. {}",
        series(&disk[0], |rate| *rate).show(),
        series(&disk[0], |rate| rate * 1000.0 / RECORD_BYTES / pair.node_count as f64).show(),
        pair.warm_up
    ));
    Ok(())
}

/// The runs of each side. A `rate` of 0 means no limit.
fn measure(bench: &Bench, pair: &Pair, (producer, partitions): Row, rate: u32) -> Result<Vec<Vec<Sample>>> {
    let kept_bytes = if rate == 0 { TOP_RATE_KEPT_BYTES / pair.node_count } else { FIXED_RATE_KEPT_BYTES };
    let segment_bytes = (kept_bytes / partitions as usize).max(SEGMENT_BYTES_MIN);
    // Retention deletes whole segments, so a log grows to twice its limit.
    let touched_bytes = if bench.quick { 0 } else { 2 * kept_bytes * pair.node_count };
    let mut turn = 0;
    bench.turns(touched_bytes, &sides(pair), |(target, settings)| {
        turn += 1;
        let mut load = bench.stock_load(&format!("{producer}-{partitions}-{rate}-{turn}"), rate)?;
        load.duration = bench.scaled(bench.long_turn);
        load.settings = vec![format!("segment.bytes={segment_bytes}"), format!("retention.bytes={segment_bytes}")];
        load.settings.extend(settings.iter().copied().map(str::to_owned));
        if producer != "franz-go" {
            load.client.producer = Some(bench.software.get(producer).map_err(|reason| anyhow!(reason))?.place.clone());
        }
        // The Java client starts in a cold JVM.
        if producer == "java" {
            load.lead *= 8;
        }
        let sample = load.with_topic(std::slice::from_ref(target), partitions, || load.measure(target))?;
        pair.await_removal(&load.topic)?;
        Ok(sample)
    })
}

/// Two threads write, sync and replace one file each, so that the disk works while one of them copies.
fn disk_mb_per_s(bench: &Bench, pair: &Pair) -> Result<f64> {
    let (folder, duration) = (tempfile::tempdir_in(pair.folder())?, bench.scaled(bench.long_turn));
    let began = Instant::now();
    let write = |name: &str| -> Result<u64> {
        let mut bytes = 0;
        while began.elapsed() < duration {
            write_synced(&folder.path().join(name), DISK_FILE_BYTES)?;
            bytes += DISK_FILE_BYTES;
        }
        Ok(bytes)
    };
    let bytes = std::thread::scope(|scope| -> Result<u64> {
        let other = scope.spawn(|| write("1"));
        Ok(write("2")? + other.join().map_err(|_| anyhow!("a writer panicked"))??)
    })?;
    Ok(mb_per_s(bytes, began.elapsed().as_secs_f64()))
}

const HEADER: [&str; 8] =
    ["producer, partitions", "system", "top rate", "worst second", "p50, ms", "p99, ms", "p99.9, ms", "CPU, %"];
/// What retention keeps on all nodes together. The consumer must not fall further behind.
const TOP_RATE_KEPT_BYTES: usize = 2 << 30;
/// What it keeps on each node.
const FIXED_RATE_KEPT_BYTES: usize = 128 << 20;
/// Kafka's limit.
const SEGMENT_BYTES_MIN: usize = 1 << 20;
/// The value, the key and the record's framing.
const RECORD_BYTES: f64 = 1050.0;
const DISK_FILE_BYTES: u64 = 256 << 20;
