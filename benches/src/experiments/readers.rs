//! Ten consumer groups at the tail of one topic.

use anyhow::Result;

use super::pair::{Better, Pair};
use super::{Bench, FIXED_RATE, FIXED_RATE_BYTES, series};
use crate::aims::Aim;
use crate::load::StockLoad;
use crate::report::{Report, Table};

pub fn run(bench: &Bench, pair: &Pair, report: &mut Report) -> Result<()> {
    let (load, targets) = (StockLoad { group_count: 10, ..bench.stock_load("readers", FIXED_RATE)? }, pair.targets());
    let (warm_up, all) = load.with_topic(&targets, 12, || {
        let warm_up =
            pair.warm_kafka(bench, ("CPU", Better::Lower), 20, |kafka| Ok(load.measure(kafka)?.cpu_percent))?;
        Ok((warm_up, bench.turns(FIXED_RATE_BYTES, &targets, |target| load.measure(target))?))
    })?;
    report.section("readers", "Ten consumer groups");
    report.paragraph(
        "The stock load at 10,000 records a second on one node with 12 partitions. Ten groups of one member each read every \
         record as it arrives.",
    );
    let mut table = Table::new(&["system", "CPU, %", "p99, ms"]);
    let cpus: Vec<_> = all.iter().map(|runs| series(runs, |run| run.cpu_percent)).collect();
    for ((target, runs), cpu) in targets.into_iter().zip(&all).zip(&cpus) {
        table.row(vec![target.name, cpu.show(), series(runs, |run| run.p99_ms).show()]);
    }
    report.table(&table);
    report.paragraph(&warm_up);
    if let [ours, kafka] = cpus.as_slice() {
        for aim in [&Aim::READERS_CPU, &Aim::READERS_CPU_GOAL] {
            report.judge(aim, "1 x 12", ours.median() / kafka.median());
        }
    }
    Ok(())
}
