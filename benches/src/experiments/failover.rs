//! The pause that a producer sees when its partition's leader is killed or stopped.

use anyhow::Result;
use rustix::process::Signal;

use super::pair::Pair;
use super::{Bench, in_turn_writing};
use crate::load::StockLoad;
use crate::report::{Report, Table, progress};
use crate::servers::Cluster;
use crate::stats::Series;

pub fn run(bench: &Bench, pair: &mut Pair, report: &mut Report) -> Result<()> {
    let load = bench.stock_load("failover", 0)?;
    pair.targets().iter().try_for_each(|target| load.create(target, 1))?;
    let mut all = vec![<[Series; 2]>::default(); pair.clusters.len()];
    for run in 0..bench.runs {
        in_turn_writing(0, run, pair.clusters.iter_mut().zip(&mut all), |(cluster, columns)| {
            for (signal, series) in [Signal::TERM, Signal::KILL].into_iter().zip(columns) {
                series.push(pause(&load, cluster, signal)?);
            }
            Ok(())
        })?;
    }
    report.section("failover", "Failover times");
    report.paragraph(
        "One idempotent franz-go producer sends a record every 2 ms to a partition with three replicas, and retries every \
         100 ms. The leader's process gets a signal. The figure is the longest time between two acknowledgements, until \
         another node acknowledges. The stopped node may also lead the coordinators (in Kafka, the controllers). Thalweg \
         notices a killed process by its closed connections. A node that freezes or loses its network is replaced only after \
         its session times out, which `tests/chaos/times` measures.",
    );
    let mut table = Table::new(&["system", "clean stop (SIGTERM), s", "crash (SIGKILL), s"]);
    for (target, [stop, crash]) in pair.targets().into_iter().zip(all) {
        table.row(vec![target.name, stop.show(), crash.show()]);
    }
    report.table(&table);
    Ok(())
}

/// In seconds. The node runs again afterwards.
fn pause(load: &StockLoad, cluster: &mut Cluster, signal: Signal) -> Result<f64> {
    let target = cluster.target();
    let stop = |leader: &str| {
        let leader = leader.parse()?;
        cluster.node(leader)?.signal(signal)?;
        Ok(leader)
    };
    let ([seconds], leader) = load.client.watch((&target, "pause", &format!("-topic={}", load.topic)), stop, Ok)?;
    progress(&format!("{signal:?} to node {leader} of {}: {seconds:.3} s", target.name));
    cluster.node(leader)?.start_again()?;
    cluster.await_ready()?;
    Ok(seconds)
}
