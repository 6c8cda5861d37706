//! Transactions a second and commit latency, beside Kafka. `--load "3 nodes"` selects three nodes.

use anyhow::Result;

use super::pair::{Better, Pair};
use super::{Bench, FIXED_RATE_BYTES, series};
use crate::aims::Aim;
use crate::load::Target;
use crate::report::{Report, Table, progress};

pub(super) fn run(bench: &Bench, pair: &Pair, report: &mut Report) -> Result<()> {
    let (client, targets, mut topic_count) = (bench.franz_go()?, pair.targets(), 0);
    // The figures are those of `HEADER`.
    let mut measure = |target: &Target, producer_count: u32| -> Result<[f64; 4]> {
        topic_count += 1;
        let (replicas, duration) = (pair.node_count, bench.scaled(bench.turn).as_millis());
        let flags = format!(
            "-topic=transactions-{topic_count} -replicas={replicas} -producers={producer_count} -duration={duration}ms"
        );
        progress(&format!("transactions on {}: {flags}", target.name));
        client.run(target, "transactions", &flags)
    };
    let warm_up =
        pair.warm_kafka(bench, ("transactions a second", Better::Higher), 30, |kafka| Ok(measure(kafka, 32)?[0]))?;
    let mut table = Table::new(&HEADER);
    for producer_count in [1, 32] {
        let all = bench.turns(FIXED_RATE_BYTES, &targets, |target| measure(target, producer_count))?;
        let all: Vec<_> = all.iter().map(|runs| [0, 1, 2, 3].map(|column| series(runs, |run| run[column]))).collect();
        for (target, columns) in targets.iter().zip(&all) {
            let labels = [producer_count.to_string(), target.name.clone()];
            table.row(labels.into_iter().chain(columns.iter().map(|column| column.show())).collect());
        }
        if let [[rate, _, p99, _], [kafka_rate, _, kafka_p99, _]] = all.as_slice() {
            let what = format!("producers: {producer_count}");
            report.judge(&Aim::TRANSACTIONS, &what, rate.median() / kafka_rate.median());
            report.judge(&Aim::COMMIT_LATENCY, &what, p99.median() / kafka_p99.median());
        }
    }
    report.section("transactions", "Transactions");
    report.paragraph(&format!(
        "On {}, each franz-go producer runs one transaction after another for {} s: 10 records of 100 bytes over two shared \
         partitions, a flush, then the commit. *Commit* is the last step alone; Thalweg syncs the decision, and Kafka does \
         not. A `read_committed` consumer then checks every record.",
        if pair.node_count == 1 { "one node" } else { "three nodes" },
 bench.turn.as_secs()
    ));
    report.table(&table);
    report.paragraph(&warm_up);
    Ok(())
}

const HEADER: [&str; 6] =
    ["producers", "system", "transactions a second", "commit p50, ms", "commit p99, ms", "transaction p99, ms"];
