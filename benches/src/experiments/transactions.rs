//! Transactions a second and commit latency, beside Kafka.

use anyhow::Result;

use super::{Bench, Node, in_turn};
use crate::aims::Aim;
use crate::load::FranzGo;
use crate::report::{Report, Table, progress};
use crate::servers::{Cluster, Kafka, Thalweg};
use crate::stats::Series;

pub fn run(bench: &Bench, node: &Node, report: &mut Report) -> Result<()> {
    let (warm_up_s, run_s) = if bench.quick { (1, 1) } else { (40, 3) };
    let load = Load { client: bench.franz_go()?, warm_up_s, run_s };
    report.section("transactions", "Transactions");
    report.paragraph(&format!(
        "Each franz-go producer runs one transaction after another for {run_s} s: 10 uncompressed records of 100 bytes \
         over two shared partitions, a flush, then the commit. *Commit* is the last step alone. A `read_committed` \
         consumer then checks every record. The topic has a replica on each node. Both systems have their defaults, so \
         Thalweg syncs records and decisions to disk before it acknowledges them, and Kafka does not. Kafka first runs \
         the load with 32 producers for {warm_up_s} s."
    ));
    for (name, node_count) in [("1 node", 1), ("3 nodes", 3)].into_iter().filter(|(name, _)| bench.wants(name)) {
        let folder = tempfile::tempdir_in(&bench.dir)?;
        let home = folder.path().join("thalweg");
        let mut clusters = vec![match node_count {
            1 => Thalweg::start(&node.binary, &home)?.0,
            _ => Thalweg::start_three(&node.binary, &home)?,
        }];
        if let Ok(kafka) = bench.software.get("kafka") {
            clusters.push(Kafka::start(kafka, &folder.path().join("kafka"), node_count)?);
        }
        load.compare(bench, name, &clusters, report)?;
        clusters.into_iter().try_for_each(Cluster::kill)?;
    }
    Ok(())
}

struct Load {
    client: FranzGo,
    warm_up_s: u32,
    run_s: u32,
}

impl Load {
    /// `clusters` has Thalweg first.
    fn compare(&self, bench: &Bench, name: &str, clusters: &[Cluster], report: &mut Report) -> Result<()> {
        for cluster in clusters {
            self.measure(cluster, "warm-up", 32, if cluster.target().is_thalweg { 1 } else { self.warm_up_s })?;
        }
        let mut table = Table::new(&HEADER);
        for (producers, producer_count) in [("1 producer", 1), ("32 producers", 32)] {
            let mut all = vec![<[Series; 4]>::default(); clusters.len()];
            for run in 0..bench.runs {
                in_turn(run, clusters.iter().zip(&mut all), |(cluster, columns)| {
                    let figures = self.measure(cluster, &format!("run-{run}"), producer_count, self.run_s)?;
                    columns.iter_mut().zip(figures).for_each(|(series, figure)| series.push(figure));
                    Ok(())
                })?;
            }
            for (cluster, columns) in clusters.iter().zip(&all) {
                let labels = [producer_count.to_string(), cluster.target().name];
                table.row(labels.into_iter().chain(columns.iter().map(Series::show)).collect());
            }
            if let [[rate, _, p99, _], [kafka_rate, _, kafka_p99, _]] = all.as_slice() {
                let what = format!("{name}, {producers}");
                report.judge(&Aim::TRANSACTIONS, &what, rate.median() / kafka_rate.median());
                report.judge(&Aim::COMMIT_LATENCY, &what, p99.median() / kafka_p99.median());
            }
        }
        report.paragraph(&format!("**{name}**"));
        report.table(&table);
        Ok(())
    }

    /// The figures of one run, in the order of [`HEADER`].
    fn measure(&self, cluster: &Cluster, run: &str, producer_count: u32, seconds: u32) -> Result<[f64; 4]> {
        let (target, replica_count) = (cluster.target(), cluster.processes().0.len());
        let flags = format!(
            "-topic={run}-{producer_count} -replicas={replica_count} -producers={producer_count} -duration={seconds}s"
        );
        progress(&format!("transactions on {}: {flags}", target.name));
        self.client.run(&target, "transactions", &flags)
    }
}

const HEADER: [&str; 6] =
    ["producers", "system", "transactions a second", "commit p50, ms", "commit p99, ms", "transaction p99, ms"];
