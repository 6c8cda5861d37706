//! One file for each experiment. Each alternates its sides within a run, so that a change in the machine's speed affects all alike.

mod memory;
mod metadata;
mod pair;
mod paper;
mod pipelines;
mod queue;
mod stand_in;
mod start;
mod stock;
mod transactions;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use clap::ValueEnum;
use thalweg_model::Durability;

pub(crate) use self::metadata::MetadataSize;
pub(crate) use self::pair::Pairs;
use crate::load::{Batch, FranzGo, Limits, ProduceLoad, StockLoad, Target, Topic, Wanted, produce};
use crate::machine::{settle_disks, touch_memory};
use crate::report::{Report, progress};
use crate::servers::{Cluster, Kafka, Software, Thalweg};
use crate::stats::Series;

/// In the order in which they are run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Experiment {
    Stock,
    Transactions,
    Queue,
    Replicas,
    Pipelines,
    Start,
    Memory,
    Paper,
    Metadata,
}

impl Experiment {
    /// Whether other programs make all of its load, so that the build of this one does not change its figures.
    pub(crate) fn has_external_load(self) -> bool {
        matches!(self, Experiment::Stock | Experiment::Replicas | Experiment::Pipelines)
    }

    pub(crate) fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }

    /// The number of nodes of the pair that it shares with other experiments.
    pub(crate) fn shared_node_count(self) -> Option<usize> {
        use Experiment::*;
        let uses_one = matches!(self, Stock | Transactions | Queue);
        uses_one.then_some(1).or((self == Replicas).then_some(3))
    }

    /// What the peers' folder is asked for.
    pub(crate) fn software(wanted: &[Experiment]) -> Vec<&'static str> {
        let mut names = vec!["kafka", "franz-go"];
        if wanted.contains(&Experiment::Stock) {
            names.extend(["java", "librdkafka"]);
        }
        if wanted.contains(&Experiment::Paper) {
            names.extend(["rabbitmq", "activemq", "nats", "load"]);
        } else if wanted.contains(&Experiment::Queue) {
            names.push("rabbitmq");
        }
        names
    }

    pub(crate) fn run(self, bench: &Bench, pairs: &mut Pairs, report: &mut Report) -> Result<()> {
        let node = || bench.node.as_ref().context("it needs --binary");
        match self {
            Experiment::Stock => stock::one_node(bench, pairs.get(bench, node()?, 1)?, report),
            Experiment::Replicas => stock::three_nodes(bench, pairs.get(bench, node()?, 3)?, report),
            Experiment::Pipelines => pipelines::run(bench, node()?, report),
            Experiment::Start => start::run(bench, node()?, report),
            Experiment::Transactions => {
                let node_count = if bench.load.as_deref() == Some("3 nodes") { 3 } else { 1 };
                transactions::run(bench, pairs.get(bench, node()?, node_count)?, report)
            }
            Experiment::Queue => queue::run(bench, pairs.get(bench, node()?, 1)?, report),
            Experiment::Memory => memory::run(bench, node()?, report),
            Experiment::Paper => paper::run(bench, report),
            Experiment::Metadata => metadata::run(bench, node()?, report),
        }
    }
}

/// What every experiment needs.
#[derive(Debug)]
pub(crate) struct Bench {
    pub node: Option<Node>,
    pub kafka: Option<Cluster>,
    /// Only loads whose description holds this.
    pub load: Option<String>,
    pub metadata: MetadataSize,
    pub software: Software,
    pub runs: usize,
    /// The length of a measurement with stock clients.
    pub turn: Duration,
    /// The same for the main comparison with Kafka.
    pub long_turn: Duration,
    /// The same for `pipelines`.
    pub pipeline_turn: Duration,
    pub quick: bool,
    /// For data directories and the files that measure the disk; on a disk.
    pub dir: PathBuf,
    /// Brokers of one node that speak Kafka's protocol: ours first.
    pub targets: Vec<Target>,
}

/// The Thalweg node that the loads go to.
#[derive(Debug)]
pub(crate) struct Node {
    pub binary: PathBuf,
    pub cluster: Cluster,
}

impl Bench {
    /// Starts the node.
    pub(crate) fn start(
        binary: Option<&Path>,
        software: Software,
        dir: &Path,
        runs: usize,
        quick: bool,
    ) -> Result<Bench> {
        let mut targets = Vec::new();
        let node = match binary {
            None => None,
            Some(binary) => {
                progress("starting the node");
                let binary = binary.canonicalize().with_context(|| format!("no binary at {}", binary.display()))?;
                let cluster = Thalweg::start(&binary, &dir.join("thalweg"))?;
                Thalweg::make_deletions_final(&binary, &cluster)?;
                targets.push(cluster.target());
                Some(Node { binary, cluster })
            }
        };
        Ok(Bench {
            node,
            kafka: None,
            load: None,
            metadata: MetadataSize::default(),
            software,
            runs,
            turn: Duration::ZERO,
            long_turn: Duration::ZERO,
            pipeline_turn: Duration::ZERO,
            quick,
            dir: dir.to_owned(),
            targets,
        })
    }

    /// Adds Kafka to the targets, when it was fetched, and warms them all.
    pub(crate) fn prepare_targets(&mut self) -> Result<()> {
        if let Ok(found) = self.software.get("kafka") {
            progress("starting Kafka");
            let cluster = Kafka::start(found, &self.dir.join("kafka"), 1)?;
            self.targets.push(cluster.target());
            self.kafka = Some(cluster);
        }
        self.warm()
    }

    pub(crate) fn franz_go(&self) -> Result<FranzGo> {
        let found = self.software.get("franz-go").map_err(|reason| anyhow!("needs franz-go from --peers: {reason}"))?;
        Ok(FranzGo { program: found.place.clone(), producer: None, ca: None })
    }

    /// A just-in-time compiler needs some seconds of each kind of load until it is as fast as it gets.
    fn warm(&self) -> Result<()> {
        let duration = Duration::from_secs(if self.quick { 3 } else { 10 });
        for target in &self.targets {
            for batch_bytes in [0, 16 << 10, 128 << 10] {
                progress(&format!("warming {}, batches of {batch_bytes} bytes", target.name));
                let batch = Batch::of(200, batch_bytes)?;
                let topic = Topic::create(target, "bench-warm", Wanted::single(Durability::Replicated), &batch)?;
                let limits = Limits { duration, bytes: 2 << 30 };
                let load = ProduceLoad { in_flight: 16, limits, ..ProduceLoad::one_request_each(&batch, 1) };
                produce(&topic, &load)?;
                topic.delete(target)?;
            }
        }
        Ok(())
    }

    /// The stock load at `rate` records a second, or without a limit at 0.
    pub(crate) fn stock_load(&self, topic: &str, rate: u32) -> Result<StockLoad> {
        let (client, topic) = (self.franz_go()?, topic.to_owned());
        // At the top rate, a lead would leave a backlog that counts for the measurement.
        let lead = if rate == 0 { Duration::ZERO } else { self.scaled(Duration::from_secs(1)) };
        Ok(StockLoad {
            client,
            topic,
            settings: Vec::new(),
            rate,
            lead,
            duration: self.scaled(self.turn),
            producer_flags: String::new(),
        })
    }

    /// A fifth of it with `--quick`.
    fn scaled(&self, duration: Duration) -> Duration {
        duration / if self.quick { 5 } else { 1 }
    }

    /// Memory to touch before a turn of a load without a rate limit.
    fn top_rate_bytes(&self) -> usize {
        if self.quick { FIXED_RATE_BYTES } else { TOP_RATE_BYTES }
    }

    /// The results of all runs, for each of `sides`. A turn writes at most `bytes` to the page cache.
    fn turns<S, T>(&self, bytes: usize, sides: &[S], mut measure: impl FnMut(&S) -> Result<T>) -> Result<Vec<Vec<T>>> {
        let mut all: Vec<Vec<T>> = sides.iter().map(|_| Vec::new()).collect();
        for run in 0..self.runs {
            in_turn_writing(bytes, run, sides.iter().zip(&mut all), |(side, results)| {
                results.push(measure(side)?);
                Ok(())
            })?;
        }
        Ok(all)
    }

    pub(crate) fn wants(&self, load: &str) -> bool {
        self.load.as_ref().is_none_or(|wanted| load.contains(wanted))
    }

    pub(crate) fn stop(self) -> Result<()> {
        let clusters = self.node.map(|node| node.cluster).into_iter().chain(self.kafka);
        clusters.into_iter().try_for_each(Cluster::stop)
    }
}

/// Measures each side of a run, another one first each time. Before each, the disks become idle and `bytes` of memory are touched.
fn in_turn_writing<S>(
    bytes: usize,
    run: usize,
    sides: impl IntoIterator<Item = S>,
    mut measure: impl FnMut(S) -> Result<()>,
) -> Result<()> {
    let mut sides: Vec<S> = sides.into_iter().collect();
    let first = run % sides.len().max(1);
    sides.rotate_left(first);
    sides.into_iter().try_for_each(|side| {
        settle_disks();
        touch_memory(bytes);
        measure(side)
    })
}

/// The figure that `pick` selects, from each run.
fn series<T>(runs: &[T], pick: impl Fn(&T) -> f64) -> Series {
    runs.iter().map(pick).collect()
}

/// The records a second of the stock load, unless an experiment says otherwise.
const FIXED_RATE: u32 = 10_000;
/// About what a turn of the default length writes to the page cache, at a fixed rate and without a limit.
const FIXED_RATE_BYTES: usize = 256 << 20;
const TOP_RATE_BYTES: usize = 1 << 30;
