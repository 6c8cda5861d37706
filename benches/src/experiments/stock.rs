//! Default settings against default settings: stock producers, keyed records, many partitions.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use super::{Bench, Node, in_turn};
use crate::aims::Aim;
use crate::load::FranzGo;
use crate::machine::{disk_flushes, settle_disks};
use crate::report::{Report, Table, progress};
use crate::servers::{Cluster, Kafka, Thalweg};
use crate::stats::{Series, number};

/// Producer, replicas, partitions.
const ROWS: [(&str, usize, u32); 7] = [
    ("franz-go", 1, 12),
    ("franz-go", 1, 100),
    ("franz-go", 1, 1000),
    ("java", 1, 100),
    ("librdkafka", 1, 100),
    ("franz-go", 3, 12),
    ("franz-go", 3, 300),
];
const HEADER: [&str; 8] = [
    "producer",
    "replicas",
    "partitions",
    "system",
    "top rate, 1000 records/s",
    "p99 at 10,000/s, ms",
    "broker CPU at 10,000/s, % of a core",
    "disk flushes a second",
];
const FIXED_RATE: u32 = 10_000;
const WARM_UP_ROUNDS_MAX: usize = 16;
const REST_AFTER_WARM_UP: Duration = Duration::from_secs(20);

pub fn run(bench: &Bench, node: &Node, report: &mut Report) -> Result<()> {
    let client = bench.franz_go()?;
    report.section("stock", "Stock clients on default settings");
    report.paragraph(
        "Four producers send keyed, uncompressed records of 1 KiB with `acks=all` and 5 ms of linger, and one franz-go \
         consumer reads them. Latency runs from the time a record was due until the consumer \
         has it. Thalweg syncs every record before it acknowledges it, and Kafka does not. A run measures 3 s at 10,000 \
         records a second, after 1 s of the same load (Java: 4 s). For the top rate, producers send for 3 s (Java: 6 s), and \
         the time ends when the consumer has every record. Top rates are measured after the other columns. With three replicas, \
         all three nodes share the cores and the disk.",
    );
    let mut table = Table::new(&HEADER);
    let name = |(producer, replicas, partitions): &(&str, usize, u32)| format!("{producer}, {replicas} x {partitions}");
    let rows: Vec<_> = ROWS.into_iter().filter(|row| bench.wants(&name(row))).collect();
    let mut warm_ups = Vec::new();
    for rows in rows.chunk_by(|a, b| a.1 == b.1) {
        let (folder, node_count) = (tempfile::tempdir_in(&bench.dir)?, rows[0].1);
        let home = folder.path().join("thalweg");
        let mut clusters = vec![match node_count {
            1 => Thalweg::start(&node.binary, &home)?.0,
            _ => Thalweg::start_three(&node.binary, &home)?,
        }];
        if let Ok(kafka) = bench.software.get("kafka") {
            // So that the topic of one row is not removed during the next.
            let settings = ["log.segment.delete.delay.ms=100"];
            clusters.push(Kafka::start_with(kafka, &folder.path().join("kafka"), node_count, &settings)?);
            warm_ups.push(warm(&client, &clusters[1])?);
            settle_disks();
            std::thread::sleep(REST_AFTER_WARM_UP);
        }
        let mut measured = Vec::new();
        for row @ (producer, _, partitions) in rows {
            let external = match bench.software.get(producer) {
                Ok(found) => (*producer != "franz-go").then_some(found.place.as_str()),
                Err(reason) => {
                    report.paragraph(&format!("Not measured with {producer}: {reason}."));
                    continue;
                }
            };
            let lead_s = if *producer == "java" { 4 } else { 1 };
            let load = Load { client: &client, topic: format!("{producer}-{partitions}"), external, lead_s };
            measured.push((row, load.compare(bench, &clusters, *partitions, FIXED_RATE)?, load));
        }
        // Top rates come last: a virtual disk can stall for half a minute after gigabytes were written to it.
        for (row @ (producer, replicas, partitions), mut all, mut load) in measured {
            load.topic.push_str("-top");
            for (columns, [rate, ..]) in all.iter_mut().zip(load.compare(bench, &clusters, *partitions, 0)?) {
                columns[0] = rate;
            }
            for (cluster, columns) in clusters.iter().zip(&all) {
                let labels =
                    [producer.to_string(), replicas.to_string(), partitions.to_string(), cluster.target().name];
                table.row(labels.into_iter().chain(columns.iter().map(Series::show)).collect());
            }
            if let [ours, kafka] = all.as_slice() {
                for (index, aim) in [&Aim::STOCK_RATE, &Aim::STOCK_LATENCY, &Aim::STOCK_CPU].into_iter().enumerate() {
                    report.judge(aim, &name(row), ours[index].median() / kafka[index].median());
                }
            }
            if *replicas == 1 && *partitions >= 100 {
                report.judge(&Aim::STOCK_SYNCS, &name(row), all[0][3].median());
            }
        }
        clusters.into_iter().try_for_each(Cluster::kill)?;
    }
    report.table(&table);
    report.paragraph(&warm_ups.join(" "));
    Ok(())
}

/// Runs the load until two rounds in a row improve neither the top rate nor the CPU by 5 %. Returns a sentence about it.
fn warm(client: &FranzGo, cluster: &Cluster) -> Result<String> {
    let (mut best_rate, mut least_cpu, mut flat_count) = (0.0, f64::MAX, 0);
    let mut rates = Vec::new();
    while flat_count < 2 && rates.len() < WARM_UP_ROUNDS_MAX {
        let load = Load { client, topic: format!("warm-up-{}", rates.len()), external: None, lead_s: 1 };
        load.create(cluster, 48)?;
        let [_, _, cpu, _] = load.measure(cluster, FIXED_RATE)?;
        let [rate, ..] = load.measure(cluster, 0)?;
        load.remove(cluster)?;
        flat_count = if rate > best_rate * 1.05 || cpu < least_cpu * 0.95 { 0 } else { flat_count + 1 };
        (best_rate, least_cpu) = (rate.max(best_rate), cpu.min(least_cpu));
        rates.push(number(rate));
    }
    let nodes = if cluster.processes().0.len() == 1 { "one node" } else { "three nodes" };
    Ok(format!("Kafka's top rates during its warm-up on {nodes} were {}.", rates.join(", ")))
}

struct Load<'a> {
    client: &'a FranzGo,
    topic: String,
    external: Option<&'a str>,
    lead_s: u32,
}

impl Load<'_> {
    fn compare(
        &self,
        bench: &Bench,
        clusters: &[Cluster],
        partition_count: u32,
        rate: u32,
    ) -> Result<Vec<[Series; 4]>> {
        clusters.iter().try_for_each(|cluster| self.create(cluster, partition_count))?;
        let mut all = vec![<[Series; 4]>::default(); clusters.len()];
        for run in 0..bench.runs {
            in_turn(run, clusters.iter().zip(&mut all), |(cluster, columns)| {
                columns.iter_mut().zip(self.measure(cluster, rate)?).for_each(|(series, figure)| series.push(figure));
                Ok(())
            })?;
        }
        clusters.iter().try_for_each(|cluster| self.remove(cluster))?;
        Ok(all)
    }

    fn create(&self, cluster: &Cluster, partition_count: u32) -> Result<()> {
        let flags =
            format!("-topic={} -partitions={partition_count} -replicas={}", self.topic, cluster.processes().0.len());
        self.client.run::<0>(&cluster.target(), "create", &flags).map(drop)
    }

    fn remove(&self, cluster: &Cluster) -> Result<()> {
        self.client.run::<0>(&cluster.target(), "remove", &format!("-topic={}", self.topic)).map(drop)
    }

    /// The figures of [`HEADER`]. A `rate` of 0 means no limit.
    fn measure(&self, cluster: &Cluster, rate: u32) -> Result<[f64; 4]> {
        let topic = &self.topic;
        // At the top rate, a lead would leave a backlog that counts for the measurement.
        let (lead_s, seconds) = if rate == 0 { (0, self.lead_s + 2) } else { (self.lead_s, 3) };
        let flags = format!(
            "-broker={} -topic={topic} -rate={rate} -lead={lead_s}s -duration={seconds}s",
            cluster.target().address
        );
        let mut child = Command::new(&self.client.program)
            .args(flags.split(' '))
            .args(self.external.map(|program| format!("-external={program}")))
            .arg("stock")
            .stdout(Stdio::piped())
            .spawn()?;
        let mut lines = BufReader::new(child.stdout.take().context("the load has no output")?).lines();
        lines.next().transpose()?;
        let (began, cpu, flushes) = (Instant::now(), cluster.processes().cpu()?, disk_flushes());
        let line = lines.next().transpose()?.unwrap_or_default();
        let (cpu, flushes, took) = (cluster.processes().cpu()?.since(cpu), disk_flushes() - flushes, began.elapsed());
        ensure!(child.wait()?.success(), "the load failed on {}", cluster.target().name);
        let [rate, _, p99] = line.split(' ').map(str::parse).collect::<Result<Vec<f64>, _>>()?[..] else {
            bail!("the load printed {line:?}");
        };
        let figures = [rate / 1000.0, p99, 100.0 * cpu.div_duration_f64(took), flushes as f64 / took.as_secs_f64()];
        progress(&format!("{topic} on {}: {figures:.1?}", cluster.target().name));
        Ok(figures)
    }
}
