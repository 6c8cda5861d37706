//! Default settings against default settings: stock producers, keyed records, many partitions.

use anyhow::{Result, anyhow};

use super::pair::Pair;
use super::{Bench, FIXED_RATE, FIXED_RATE_BYTES, series};
use crate::aims::Aim;
use crate::load::Sample;
use crate::report::{Report, Table};

pub fn one_node(bench: &Bench, pair: &Pair, report: &mut Report) -> Result<()> {
    report.section("stock", "Stock clients on one node");
    let seconds = bench.turn.as_secs();
    report.paragraph(&format!(
        "The [stock load](#method) from three producer libraries. Latency and CPU are measured for {seconds} s at 10,000 records a \
         second, after 1 s of the same load (Java: 4 s). For the top rate, producers send for {seconds} s (Java: {} s), and the \
         time ends when the consumer has every record.",
        3 * seconds
    ));
    let rows = [("franz-go", 12), ("franz-go", 100), ("franz-go", 1000), ("java", 100), ("librdkafka", 100)];
    compare(bench, pair, &rows, report);
    Ok(())
}

pub fn three_nodes(bench: &Bench, pair: &Pair, report: &mut Report) -> Result<()> {
    report.section("replicas", "Stock clients with three replicas");
    report.paragraph(
        "The same measurement on three nodes, which share the cores and the disk. CPU is the sum of the three. When the \
         cores are busy, latency is mostly the wait for one.",
    );
    compare(bench, pair, &[("franz-go", 12), ("franz-go", 300)], report);
    Ok(())
}

/// The producer library and the number of partitions.
type Row = (&'static str, u32);

fn compare(bench: &Bench, pair: &Pair, rows: &[Row], report: &mut Report) {
    let name = |(producer, partitions): Row| format!("{producer}, {} x {partitions}", pair.node_count);
    let rows: Vec<Row> = rows.iter().copied().filter(|row| bench.wants(&name(*row))).collect();
    let mut measure_all = |rate| -> Vec<Vec<Vec<Sample>>> {
        let missing = vec![Vec::new(); pair.clusters.len()];
        let samples = |row: &Row| report.keep_going(&name(*row), measure(bench, pair, *row, rate));
        rows.iter().map(samples).map(|samples| samples.unwrap_or_else(|| missing.clone())).collect()
    };
    // Top rates come last: a virtual disk can stall for half a minute after gigabytes were written to it.
    let (fixed, top) = (measure_all(FIXED_RATE), measure_all(0));
    let mut table = Table::new(&HEADER);
    for ((row @ (producer, partitions), fixed), top) in rows.iter().zip(fixed).zip(top) {
        let mut medians = Vec::new();
        for ((target, fixed), top) in pair.targets().into_iter().zip(fixed).zip(top) {
            let rate = series(&top, |run| run.records_per_s / 1000.0);
            let (p99, cpu) = (series(&fixed, |run| run.p99_ms), series(&fixed, |run| run.cpu_percent));
            table.row(vec![
                producer.to_string(),
                partitions.to_string(),
                target.name,
                rate.show(),
                p99.show(),
                cpu.show(),
            ]);
            medians.push((rate.median(), cpu.median()));
        }
        if let [(rate, cpu), (kafka_rate, kafka_cpu)] = medians[..] {
            report.judge(&Aim::STOCK_RATE, &name(*row), rate / kafka_rate);
            if *partitions == 1000 {
                report.judge(&Aim::STOCK_RATE_GOAL, &name(*row), rate / kafka_rate);
            }
            report.judge(&Aim::STOCK_CPU, &name(*row), cpu / kafka_cpu);
            report.judge(&Aim::STOCK_CPU_GOAL, &name(*row), cpu / kafka_cpu);
        }
    }
    report.table(&table);
    report.paragraph(&pair.warm_up);
}

/// The runs of each system. A `rate` of 0 means no limit.
fn measure(bench: &Bench, pair: &Pair, (producer, partitions): Row, rate: u32) -> Result<Vec<Vec<Sample>>> {
    let mut load = bench.stock_load(&format!("{producer}-{partitions}-{rate}"), rate)?;
    if producer != "franz-go" {
        load.client.producer = Some(bench.software.get(producer).map_err(|reason| anyhow!(reason))?.place.clone());
    }
    // The Java client starts in a cold JVM.
    match (producer, rate) {
        ("java", 0) => load.duration *= 3,
        ("java", _) => load.lead *= 4,
        _ => {}
    }
    let (targets, bytes) = (pair.targets(), if rate == 0 { bench.top_rate_bytes() } else { FIXED_RATE_BYTES });
    load.with_topic(&targets, partitions, || bench.turns(bytes, &targets, |target| load.measure(target)))
}

const HEADER: [&str; 6] =
    ["producer", "partitions", "system", "top rate, 1000 records/s", "p99 at 10,000/s, ms", "CPU at 10,000/s, %"];
