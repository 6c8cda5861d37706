//! Thalweg beside a warmed Kafka. Experiments share a pair, because the warm-up takes a minute or two.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tempfile::TempDir;

use super::{Bench, Experiment, FIXED_RATE, Node};
use crate::load::{StockLoad, Target};
use crate::machine::{settle_disks, touch_memory};
use crate::report::progress;
use crate::servers::{Cluster, Kafka, Thalweg};
use crate::stats::number;

/// The pairs that are running.
#[derive(Debug, Default)]
pub(crate) struct Pairs(Vec<Pair>);

impl Pairs {
    /// Starts and warms the pair, unless it is running with all its nodes.
    pub(crate) fn get(&mut self, bench: &Bench, node: &Node, node_count: usize) -> Result<&mut Pair> {
        self.0.retain_mut(|pair| pair.clusters.iter_mut().all(Cluster::is_running));
        let index = self.0.iter().position(|pair| pair.node_count == node_count).unwrap_or(self.0.len());
        if index == self.0.len() {
            let mut pair = Pair::start(bench, node, node_count)?;
            pair.warm(bench)?;
            self.0.push(pair);
        }
        Ok(&mut self.0[index])
    }

    /// Ends the pairs that none of `experiments` uses.
    pub(crate) fn keep_for(&mut self, experiments: &[Experiment]) {
        self.0.retain(|pair| experiments.iter().any(|one| one.shared_node_count() == Some(pair.node_count)));
    }
}

/// Dropping it kills the nodes and removes their data.
#[derive(Debug)]
pub(crate) struct Pair {
    /// Thalweg, then Kafka if it was fetched.
    pub clusters: Vec<Cluster>,
    pub node_count: usize,
    /// Sentences about Kafka's warm-up with the stock load.
    pub warm_up: String,
    folder: TempDir,
}

impl Pair {
    pub(crate) fn start(bench: &Bench, node: &Node, node_count: usize) -> Result<Pair> {
        let folder = tempfile::tempdir_in(&bench.dir)?;
        let home = folder.path().join("thalweg");
        let mut clusters = vec![match node_count {
            1 => Thalweg::start_with(&node.binary, &home, &SETTINGS)?,
            _ => Thalweg::start_three(&node.binary, &home, &SETTINGS)?,
        }];
        Thalweg::make_deletions_final(&node.binary, &clusters[0])?;
        if let Ok(kafka) = bench.software.get("kafka") {
            progress("starting Kafka");
            clusters.push(Kafka::start_with(kafka, &folder.path().join("kafka"), node_count, &SETTINGS)?);
        }
        Ok(Pair { clusters, node_count, warm_up: String::new(), folder })
    }

    pub(crate) fn targets(&self) -> Vec<Target> {
        self.clusters.iter().map(Cluster::target).collect()
    }

    /// Holds the data of all nodes.
    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Waits until a deleted topic's files are gone. Thalweg removes them after 10 s, which would slow the next system's turn.
    pub(crate) fn await_removal(&self, topic: &str) -> Result<()> {
        let began = Instant::now();
        while has_folder(self.folder(), &format!("{topic}-")) {
            ensure!(began.elapsed() < REMOVED_WITHIN, "the files of the deleted topic {topic} are still there");
            std::thread::sleep(Duration::from_millis(200));
        }
        Ok(())
    }

    /// Repeats `round` on Kafka until three rounds in a row fail to improve its figure by 5 %, or for `seconds_max`.
    /// Returns a sentence with the figures.
    pub(crate) fn warm_kafka(
        &self,
        bench: &Bench,
        (figure, better): (&str, Better),
        seconds_max: u64,
        mut round: impl FnMut(&Target) -> Result<f64>,
    ) -> Result<String> {
        let Some(kafka) = self.clusters.get(1).map(Cluster::target) else { return Ok(String::new()) };
        let (began, limit) = (Instant::now(), Duration::from_secs(if bench.quick { 0 } else { seconds_max }));
        let mut values = Vec::new();
        while values.is_empty() || (!is_flat(&values, better) && began.elapsed() < limit) {
            values.push(round(&kafka)?);
        }
        let shown: Vec<String> = values.iter().copied().map(number).collect();
        let ending = if is_flat(&values, better) { "" } else { "; the time limit ended it" };
        let sentence = format!("Kafka's warm-up, {figure}: {}{ending}.", shown.join(", "));
        progress(&sentence);
        Ok(sentence)
    }

    /// The fixed rate comes last: a virtual disk can stall for a while after gigabytes were written to it.
    fn warm(&mut self, bench: &Bench) -> Result<()> {
        let duration = bench.scaled(WARM_UP_ROUND);
        let (mut round, seconds_max) = (0, if self.node_count == 1 { 120 } else { 240 });
        let rates = self.warm_kafka(
            bench,
            ("top rate in bursts of 3 s that fit the page cache", Better::Higher),
            seconds_max,
            |kafka| {
                round += 1;
                let load = StockLoad { duration, ..bench.stock_load(&format!("warm-up-{round}"), 0)? };
                touch_memory(bench.top_rate_bytes());
                let sample =
                    load.with_topic(std::slice::from_ref(kafka), WARM_UP_PARTITIONS, || load.measure(kafka))?;
                Ok(sample.records_per_s / 1000.0)
            },
        )?;
        settle_disks();
        let load = StockLoad { duration, ..bench.stock_load("warm-up", FIXED_RATE)? };
        let cpus = load.with_topic(&self.targets()[1..], WARM_UP_PARTITIONS, || {
            self.warm_kafka(bench, ("CPU", Better::Lower), 90, |kafka| Ok(load.measure(kafka)?.cpu_percent))
        })?;
        self.warm_up = format!("{rates} {cpus}");
        Ok(())
    }
}

impl Drop for Pair {
    fn drop(&mut self) {
        // After SIGTERM, the last of three Kafka nodes would wait for a majority that has stopped.
        for cluster in self.clusters.drain(..) {
            let _ = cluster.kill();
        }
    }
}

/// At any depth. Folders may vanish meanwhile.
fn has_folder(dir: &Path, prefix: &str) -> bool {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let mut folders = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    folders.any(|entry| entry.file_name().to_string_lossy().starts_with(prefix) || has_folder(&entry.path(), prefix))
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Better {
    Higher,
    Lower,
}

/// Whether none of the last rounds is 5 % better than every round before them.
fn is_flat(values: &[f64], better: Better) -> bool {
    let (earlier, last) = values.split_at(values.len().saturating_sub(FLAT_ROUNDS));
    let improves = |new: f64, old: f64| match better {
        Better::Higher => new > old * 1.05,
        Better::Lower => new < old * 0.95,
    };
    !earlier.is_empty() && !last.iter().any(|new| earlier.iter().all(|old| improves(*new, *old)))
}

const SETTINGS: [&str; 4] = [
    // Workers of a share group get their partitions sooner.
    "group.share.min.heartbeat.interval.ms=1000",
    "group.share.heartbeat.interval.ms=1000",
    // Retention works within a turn.
    "log.retention.check.interval.ms=5000",
    "log.segment.delete.delay.ms=100",
];
const WARM_UP_ROUND: Duration = Duration::from_secs(3);
const WARM_UP_PARTITIONS: u32 = 48;
const REMOVED_WITHIN: Duration = Duration::from_secs(180);
const FLAT_ROUNDS: usize = 3;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warm_up_lasts_while_the_figure_improves() {
        assert!(!is_flat(&[100.0, 100.0, 100.0], Better::Higher));
        assert!(!is_flat(&[100.0, 103.0, 106.0, 109.0], Better::Higher), "small steps add up");
        assert!(is_flat(&[50.0, 100.0, 80.0, 104.0, 99.0], Better::Higher));
        assert!(!is_flat(&[100.0, 99.0, 90.0, 99.0], Better::Lower));
        assert!(is_flat(&[100.0, 99.0, 110.0, 96.0], Better::Lower));
    }
}
