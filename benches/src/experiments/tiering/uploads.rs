//! Producers' latency while their records are uploaded.

use std::time::Duration;

use anyhow::Result;
use thalweg_tests::S3;

use super::start_with;
use crate::aims::Aim;
use crate::experiments::{Bench, FIXED_RATE, FIXED_RATE_BYTES, Node, series};
use crate::load::StockLoad;
use crate::report::{Report, Table};

pub fn run(bench: &Bench, node: &Node, report: &mut Report) -> Result<()> {
    let (folder, s3) = (tempfile::tempdir_in(&bench.dir)?, S3::start());
    let (cluster, cli) = start_with(&s3, node, folder.path(), &[])?;
    let load = |topic| {
        let load = StockLoad { duration: bench.scaled(TURN), ..bench.stock_load(topic, FIXED_RATE)? };
        load.create(&cli.target, PARTITION_COUNT).map(|()| load)
    };
    let loads = [load("plain")?, load("tiered")?];
    cli.configure("tiered", "remote.storage.enable=true")?;
    let sides = bench.turns(2 * FIXED_RATE_BYTES, &loads, |load| {
        let (sample, before) = load.measure_beside(&cli.target, || Ok(s3.counts().put_bytes))?;
        Ok((sample, (s3.counts().put_bytes - before) as f64 / 1e6))
    })?;

    report.section("uploads", "Producing during uploads");
    report.paragraph(&format!(
        "The stock load at 10,000 records a second on one node, for {} s. Each of the {PARTITION_COUNT} partitions fills one object \
         of 32 MiB in that time. The bucket is an S3 mock on the same cores. Latency ends at the producer's acknowledgement.",
        bench.scaled(TURN).as_secs()
    ));
    let mut table = Table::new(&["topic", "p99, ms", "CPU, %", "uploaded, MB"]);
    let mut medians = Vec::new();
    for (name, runs) in ["not tiered", "tiered"].into_iter().zip(&sides) {
        let (p99, cpu) = (series(runs, |run| run.0.acknowledged_p99_ms), series(runs, |run| run.0.cpu_percent));
        table.row(vec![name.to_owned(), p99.show(), cpu.show(), series(runs, |run| run.1).show()]);
        medians.push(p99.median());
    }
    report.table(&table);
    report.judge(&Aim::UPLOADS, &format!("1 x {PARTITION_COUNT}"), medians[1] / medians[0]);
    cluster.kill()
}

const PARTITION_COUNT: u32 = 3;
const TURN: Duration = Duration::from_secs(10);
