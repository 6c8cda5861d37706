//! The broker's CPU time for schema validation.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;
use thalweg_model::Durability;

use super::http::Http;
use crate::aims::Aim;
use crate::experiments::cli::Cli;
use crate::experiments::{Bench, Node, series};
use crate::load::{Batch, Limits, ProduceLoad, Topic, Wanted, produce};
use crate::report::{Report, Table};
use crate::stats::cpu_s_per_gb;

pub fn run(bench: &Bench, node: &Node, report: &mut Report) -> Result<()> {
    let folder = tempfile::tempdir_in(&bench.dir)?;
    let (cluster, address) = super::start(node, folder.path())?;
    let cli = Cli { binary: &node.binary, target: cluster.target() };
    report.section("validation", "Schema validation");
    report.paragraph(
        "One connection sends uncompressed batches of 16 KiB, five at a time, without consumers. Each value starts with a schema \
         id. A run alternates 40 times between a topic with validation and one without, for 50 ms each.",
    );
    let mut table = Table::new(&["bytes a value", "broker CPU s/GB", "with validation", "ratio"]);
    for value_bytes in [100, 1_000] {
        let runs = bench.turns(bench.top_rate_bytes(), &[()], |()| costs(&cli, address, value_bytes))?.remove(0);
        let [without, with] = [0, 1].map(|side| series(&runs, |run| run[side]).show());
        let ratio = series(&runs, |run| run[1] / run[0]);
        table.row(vec![value_bytes.to_string(), without, with, ratio.show()]);
        report.judge(&Aim::VALIDATION_CPU, &format!("{value_bytes} bytes"), ratio.median());
    }
    report.table(&table);
    cluster.kill()
}

/// CPU seconds a GB without validation, and with it. Turns are short, because the machine's speed drifts by more than the difference.
fn costs(cli: &Cli<'_>, registry: SocketAddr, value_bytes: usize) -> Result<[f64; 2]> {
    let id = Http::connect(registry)?.register("validated-value", &json!("bytes"))?;
    let mut value = [&[0][..], &id.to_be_bytes()].concat();
    value.resize(value_bytes, b'x');
    let batch = Batch::from_values(std::iter::repeat(value), 16 << 10)?;
    let create = |name| Topic::create(&cli.target, name, Wanted::single(Durability::Flushed), &batch);
    let topics = [create("plain")?, create("validated")?];
    cli.run("topic alter validated --set value.schema.validation=true")?;
    let plain = Batch::from_values(std::iter::once(vec![b'x']), 0)?;
    let is_refused = produce(&cli.target, &topics[1], &ProduceLoad::one_request_each(&plain, 1)).is_err();
    ensure!(is_refused, "value.schema.validation is not in effect");
    let limits = Limits { duration: Duration::from_millis(50), bytes: 1 << 30 };
    let load = ProduceLoad { in_flight: 5, limits, ..ProduceLoad::one_request_each(&batch, 1) };
    let mut sums = [(0.0, 0); 2];
    for side in [0, 1].repeat(40) {
        let outcome = produce(&cli.target, &topics[side], &load)?;
        sums[side].0 += outcome.server_cpu.as_secs_f64();
        sums[side].1 += outcome.bytes;
    }
    topics.into_iter().try_for_each(|topic| topic.delete(&cli.target))?;
    Ok(sums.map(|(cpu_seconds, bytes)| cpu_s_per_gb(cpu_seconds, bytes)))
}
