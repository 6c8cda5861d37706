//! Latency of three replicas with a round trip of 1 ms between the brokers.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::pair::{Better, Pair};
use super::{Bench, FIXED_RATE_BYTES, Node, series};
use crate::aims::Aim;
use crate::load::StockLoad;
use crate::machine::sync_ms;
use crate::report::{Report, Table};
use crate::servers::{Relay, free_addresses};

pub fn run(bench: &Bench, node: &Node, report: &mut Report) -> Result<()> {
    let relays =
        free_addresses(6)?.into_iter().map(|server| Relay::start(server, ONE_WAY)).collect::<Result<Vec<_>>>()?;
    let pair = Pair::start(bench, node, 3, [&relays[..3], &relays[3..]])?;
    let (load, targets) = (bench.stock_load("network", RATE)?, pair.targets());
    let (warm_up, all) = load.with_topic(&targets, 12, || {
        // Long rounds: while three new JVMs keep every core busy, short ones would all show the same CPU.
        let faster = StockLoad { rate: 5_000, duration: bench.scaled(Duration::from_secs(10)), ..load.clone() };
        let figure = ("CPU at 5,000 records a second", Better::Lower);
        let warm_up = pair.warm_kafka(bench, figure, 60, |kafka| Ok(faster.measure(kafka)?.cpu_percent))?;
        Ok((warm_up, bench.turns(FIXED_RATE_BYTES, &targets, |target| load.measure(target))?))
    })?;
    let sent_bytes = f64::from(RATE) * 1024.0 * load.duration.as_secs_f64();
    for (target, relays) in targets.iter().zip(relays.chunks(3)) {
        let relayed_bytes: u64 = relays.iter().map(Relay::relayed_bytes).sum();
        ensure!(relayed_bytes as f64 > sent_bytes, "{} does not replicate through the relays", target.name);
    }
    report.section("network", "A network between replicas");
    report.paragraph(
        "The stock load at 2,000 records a second on three nodes, with 12 partitions of three replicas. Brokers reach each \
         other through a relay that adds 1 ms to a round trip. Clients connect directly.",
    );
    let mut table = Table::new(&["system", "p50, ms", "p99, ms", "CPU, %"]);
    let p99s: Vec<_> = all.iter().map(|runs| series(runs, |run| run.p99_ms)).collect();
    for ((target, runs), p99) in targets.into_iter().zip(&all).zip(&p99s) {
        let (p50, cpu) = (series(runs, |run| run.p50_ms), series(runs, |run| run.cpu_percent));
        table.row(vec![target.name, p50.show(), p99.show(), cpu.show()]);
    }
    report.table(&table);
    report.paragraph(&warm_up);
    if let [ours, kafka] = p99s.as_slice() {
        report.judge(&Aim::NETWORK, "3 x 12", ours.median() / (kafka.median() + sync_ms(&bench.dir)?));
        report.judge(&Aim::NETWORK_GOAL, "3 x 12", ours.median() / kafka.median());
    }
    Ok(())
}

const ONE_WAY: Duration = Duration::from_micros(500);
const RATE: u32 = 2_000;
