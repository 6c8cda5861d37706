//! The loads of log pipelines: compressed batches, TLS, many small producers, and a low rate.

use std::time::Duration;

use anyhow::{Result, anyhow};

use super::{Bench, FIXED_RATE, FIXED_RATE_BYTES, Node, series};
use crate::aims::Aim;
use crate::load::{Sample, Target};
use crate::report::{Report, Table, progress, times};
use crate::servers::{Certificate, Kafka, Thalweg};
use crate::stats::number;

#[derive(Clone, Copy, Debug)]
struct Row {
    name: &'static str,
    /// Records a second of all producers.
    rate: u32,
    /// Of the franz-go program.
    flags: &'static str,
    codec: &'static str,
    uses_tls: bool,
}

impl Row {
    fn description(self) -> String {
        let codec = if self.codec == "none" { "uncompressed" } else { self.codec };
        format!("{}, {codec}{}", self.name, if self.uses_tls { ", TLS" } else { "" })
    }
}

/// The two listeners of one node.
#[derive(Debug)]
struct Side {
    plain: Target,
    tls: Target,
}

pub(super) fn run(bench: &Bench, node: &Node, report: &mut Report) -> Result<()> {
    let software = bench.software.get("kafka").map_err(|reason| anyhow!("needs Kafka from --peers: {reason}"))?;
    let folder = tempfile::tempdir_in(&bench.dir)?;
    let certificate = Certificate::create(folder.path())?;
    progress("starting a node and Kafka, each with a TLS listener");
    let nodes = [
        Thalweg::start_with_tls(&node.binary, &folder.path().join("thalweg"), &certificate)?,
        Kafka::start_with_tls(software, &folder.path().join("kafka"), &certificate)?,
    ];
    let sides = nodes.each_ref().map(|(cluster, address)| Side {
        plain: cluster.target(),
        tls: Target { address: *address, ..cluster.target() },
    });
    // All rows share one topic, so that no turn includes the removal of files.
    for side in &sides {
        bench.stock_load(TOPIC, FIXED_RATE)?.create(&side.plain, PARTITION_COUNT)?;
    }
    let measure = |side: &Side, row: Row, duration: Duration| -> Result<Sample> {
        let mut load = bench.stock_load(TOPIC, row.rate)?;
        (load.lead, load.duration) = (LEAD, bench.scaled(duration));
        load.producer_flags = format!("-log-lines -spread -codec={} {}", row.codec, row.flags);
        load.client.ca = row.uses_tls.then(|| certificate.file.clone());
        load.measure(if row.uses_tls { &side.tls } else { &side.plain })
    };

    // Small batches make the most calls for the JVM to compile. It sees both listeners from the start.
    let (kafka, mut warm_up) = (&sides[1], Vec::new());
    for _ in 0..WARM_UP_ROUNDS {
        let cpu = |uses_tls| -> Result<String> {
            Ok(number(measure(kafka, Row { rate: FIXED_RATE, uses_tls, ..SMALL }, WARM_UP_TURN)?.cpu_percent))
        };
        warm_up.push(format!("{} / {}", cpu(false)?, cpu(true)?));
    }

    let mut table = Table::new(&["load", "p99, ms", "Kafka's", "CPU, %", "Kafka's", "over Kafka's CPU"]);
    for row in ROWS.into_iter().filter(|row| bench.wants(&row.description())) {
        let name = row.description();
        progress(&name);
        let all = measure(kafka, row, WARM_UP_TURN)
            .and_then(|_| bench.turns(FIXED_RATE_BYTES, &sides, |side| measure(side, row, bench.pipeline_turn)));
        let Some(all) = report.keep_going(&name, all) else { continue };
        let cpu = |runs: &[Sample]| series(runs, |run| run.cpu_percent);
        let keeps_up =
            |runs: &Vec<Sample>| series(runs, |run| run.records_per_s).median() >= 0.95 * f64::from(row.rate);
        let ratio = if all.iter().all(keeps_up) { cpu(&all[0]).median() / cpu(&all[1]).median() } else { f64::NAN };
        report.judge(&Aim::PIPELINES_CPU, &name, ratio);
        let p99 = |runs: &[Sample]| number(series(runs, |run| run.p99_ms).median());
        table.row(vec![name, p99(&all[0]), p99(&all[1]), cpu(&all[0]).show(), cpu(&all[1]).show(), times(ratio)]);
    }
    report.section("pipelines", "Log pipelines");
    report.paragraph(&format!(
        "Producers send [JSON log lines](#method) to {PARTITION_COUNT} partitions of one node, and one consumer reads \
         them. *Large batches* are 60,000 records a second with a sticky partitioner and 50 ms of linger. *Small \
         batches* are 5,000 a second, partitioned by key. The *300 producers* send 1,500 a second in all, and the \
         *low rate* is 100 a second. A turn lasts {} s. A row has no ratio if a system stays below 95% of its rate.",
        bench.scaled(bench.pipeline_turn).as_secs_f64()
    ));
    report.table(&table);
    report.paragraph(&format!(
        "Kafka's warm-up, CPU with small batches at 10,000 records a second, without / with TLS: {}. It also gets each \
         row's load for {} s before that row.",
        warm_up.join(", "),
        bench.scaled(WARM_UP_TURN).as_secs_f64()
    ));
    nodes.into_iter().try_for_each(|(cluster, _)| cluster.kill())
}

const LARGE: Row =
    Row { name: "large batches", rate: 60_000, flags: "-sticky -linger=50ms", codec: "none", uses_tls: false };
const SMALL: Row = Row { name: "small batches", rate: 5_000, flags: "", codec: "none", uses_tls: false };
const ROWS: [Row; 11] = [
    LARGE,
    Row { codec: "gzip", ..LARGE },
    Row { codec: "snappy", ..LARGE },
    Row { codec: "lz4", ..LARGE },
    Row { codec: "zstd", ..LARGE },
    Row { codec: "gzip", ..SMALL },
    Row { codec: "lz4", ..SMALL },
    Row { codec: "zstd", ..SMALL },
    Row { uses_tls: true, ..LARGE },
    Row { name: "300 producers", rate: 1_500, flags: "-sticky -stock-producers=300", codec: "lz4", uses_tls: true },
    Row { name: "low rate", rate: 100, ..SMALL },
];
const TOPIC: &str = "pipelines";
const PARTITION_COUNT: u32 = 12;
/// It begins when all producers are connected.
const LEAD: Duration = Duration::from_millis(300);
const WARM_UP_ROUNDS: usize = 5;
const WARM_UP_TURN: Duration = Duration::from_secs(10);
