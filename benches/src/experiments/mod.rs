//! One file per experiment. Each alternates its sides within a run, so that a change of the machine's mood in the
//! middle hits all of them alike.

mod assignment;
mod compaction;
mod consume;
mod control;
mod figures;
mod growth;
mod latency;
mod loops;
mod matrix;
mod memory;
mod metadata;
mod paper;
mod produce;
mod queue;
mod security;
mod sendfile;
mod start;
mod stock;
mod tail;
mod transactions;
mod unbatched;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use clap::ValueEnum;
use thalweg_model::Durability;

pub use self::metadata::MetadataSize;
use crate::load::{Batch, FranzGo, Limits, ProduceLoad, Target, Topic, Wanted, produce};
use crate::machine::settle_disks;
use crate::report::{Report, progress};
use crate::servers::{Cluster, Kafka, Software, Thalweg};

/// In the order in which they are run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Experiment {
    Stock,
    Paper,
    Start,
    Loops,
    Produce,
    Unbatched,
    Consume,
    Latency,
    Memory,
    Sendfile,
    Control,
    Security,
    Tail,
    Growth,
    Matrix,
    Members,
    Skew,
    Queue,
    Transactions,
    Cleaning,
    Keys,
    Metadata,
}

impl Experiment {
    /// Whether it belongs to the short form.
    pub fn is_short(self) -> bool {
        match self {
            Experiment::Paper
            | Experiment::Start
            | Experiment::Produce
            | Experiment::Unbatched
            | Experiment::Consume
            | Experiment::Latency
            | Experiment::Memory
            | Experiment::Sendfile => true,
            Experiment::Stock
            | Experiment::Loops
            | Experiment::Control
            | Experiment::Security
            | Experiment::Tail
            | Experiment::Growth
            | Experiment::Matrix
            | Experiment::Members
            | Experiment::Skew
            | Experiment::Queue
            | Experiment::Transactions
            | Experiment::Cleaning
            | Experiment::Keys
            | Experiment::Metadata => false,
        }
    }

    /// These experiments start and warm servers of their own.
    pub fn has_own_servers(self) -> bool {
        self.uses_franz_go() || matches!(self, Experiment::Members | Experiment::Skew | Experiment::Metadata)
    }

    pub fn uses_franz_go(self) -> bool {
        matches!(
            self,
            Experiment::Stock | Experiment::Transactions | Experiment::Cleaning | Experiment::Keys | Experiment::Queue
        )
    }

    /// What the peers' folder is asked for.
    pub fn software(wanted: &[Experiment]) -> Vec<&'static str> {
        let mut names = vec!["kafka"];
        if wanted.contains(&Experiment::Stock) {
            names.extend(["java", "librdkafka"]);
        }
        if wanted.contains(&Experiment::Paper) {
            names.extend(["rabbitmq", "activemq", "nats", "load"]);
        } else if wanted.contains(&Experiment::Queue) {
            names.push("rabbitmq");
        }
        if wanted.iter().any(|experiment| experiment.uses_franz_go()) {
            names.push("franz-go");
        }
        names
    }

    /// What it needs and does not have it leaves out.
    pub fn run(self, bench: &Bench, report: &mut Report) -> Result<()> {
        match (self, &bench.node) {
            (Experiment::Paper, _) => paper::run(bench, report),
            (Experiment::Loops, _) => loops::run(bench, report),
            (Experiment::Produce, _) => produce::run(bench, report),
            (Experiment::Unbatched, _) => unbatched::run(bench, report),
            (Experiment::Consume, _) => consume::run(bench, report),
            (Experiment::Latency, _) => latency::run(bench, report),
            (Experiment::Stock, Some(node)) => stock::run(bench, node, report),
            (Experiment::Start, Some(node)) => start::run(bench, node, report),
            (Experiment::Memory, Some(node)) => memory::run(bench, node, report),
            (Experiment::Sendfile, Some(node)) => sendfile::run(bench, node, report),
            (Experiment::Control, Some(node)) => control::run(bench, node, report),
            (Experiment::Security, Some(node)) => security::run(bench, node, report),
            (Experiment::Tail, Some(node)) => tail::run(bench, node, report),
            (Experiment::Growth, Some(node)) => growth::run(bench, node, report),
            (Experiment::Matrix, Some(node)) => matrix::run(bench, node, report),
            (Experiment::Members, Some(node)) => assignment::members(bench, node, report),
            (Experiment::Skew, Some(node)) => assignment::skew(bench, node, report),
            (Experiment::Queue, Some(node)) => queue::run(bench, node, report),
            (Experiment::Transactions, Some(node)) => transactions::run(bench, node, report),
            (Experiment::Cleaning, Some(node)) => compaction::speed(bench, node, report),
            (Experiment::Keys, Some(node)) => compaction::memory(bench, node, report),
            (Experiment::Metadata, Some(node)) => metadata::run(bench, node, report),
            (
                Experiment::Stock
                | Experiment::Start
                | Experiment::Memory
                | Experiment::Sendfile
                | Experiment::Control
                | Experiment::Security
                | Experiment::Tail
                | Experiment::Growth
                | Experiment::Matrix
                | Experiment::Members
                | Experiment::Skew
                | Experiment::Queue
                | Experiment::Transactions
                | Experiment::Cleaning
                | Experiment::Keys
                | Experiment::Metadata,
                None,
            ) => Ok(()),
        }
    }
}

/// What every experiment needs.
#[derive(Debug)]
pub struct Bench {
    pub node: Option<Node>,
    pub kafka: Option<Cluster>,
    pub others: Vec<Other>,
    /// Only loads whose description holds this.
    pub load: Option<String>,
    pub metadata: MetadataSize,
    pub software: Software,
    pub runs: usize,
    pub quick: bool,
    /// For data directories and the bare loops' files; on a disk.
    pub dir: PathBuf,
    /// Brokers of one node that speak Kafka's protocol: ours first.
    pub targets: Vec<Target>,
}

/// A node of another build of Thalweg, to be compared with.
#[derive(Debug)]
pub struct Other {
    pub name: String,
    pub binary: PathBuf,
    pub cluster: Cluster,
}

/// The Thalweg node that the loads go to.
#[derive(Debug)]
pub struct Node {
    pub binary: PathBuf,
    pub cluster: Cluster,
    pub http: SocketAddr,
}

impl Bench {
    /// Starts the node.
    pub fn start(
        binary: Option<&Path>,
        beside: &[PathBuf],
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
                let (cluster, http) = Thalweg::start(&binary, &dir.join("thalweg"))?;
                targets.push(cluster.target());
                Some(Node { binary, cluster, http })
            }
        };
        let mut others = Vec::new();
        for (number, binary) in beside.iter().enumerate() {
            let binary = binary.canonicalize().with_context(|| format!("no binary at {}", binary.display()))?;
            let name = format!("beside {}", number + 1);
            let (cluster, _) = Thalweg::start(&binary, &dir.join(&name))?;
            targets.push(Target { name: name.clone(), ..cluster.target() });
            others.push(Other { name, binary, cluster });
        }
        Ok(Bench {
            node,
            kafka: None,
            others,
            load: None,
            metadata: MetadataSize::default(),
            software,
            runs,
            quick,
            dir: dir.to_owned(),
            targets,
        })
    }

    /// Adds Kafka to the targets, when it was fetched, and warms them all.
    pub fn prepare_targets(&mut self) -> Result<()> {
        if let Ok(found) = self.software.get("kafka") {
            progress("starting Kafka");
            let cluster = Kafka::start(found, &self.dir.join("kafka"), 1)?;
            self.targets.push(cluster.target());
            self.kafka = Some(cluster);
        }
        self.warm()
    }

    pub fn franz_go(&self) -> Result<FranzGo> {
        let found = self.software.get("franz-go").map_err(|reason| anyhow!("needs franz-go from --peers: {reason}"))?;
        Ok(FranzGo { program: found.place.clone() })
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
                produce(target, &topic, &load)?;
                topic.delete(target)?;
            }
        }
        Ok(())
    }

    pub fn wants(&self, load: &str) -> bool {
        self.load.as_ref().is_none_or(|wanted| load.contains(wanted))
    }

    /// How long one run of a load lasts at most.
    pub fn limits(&self) -> Limits {
        if self.quick {
            Limits { duration: Duration::from_millis(500), bytes: 256 << 20 }
        } else {
            Limits { duration: Duration::from_secs(1), bytes: 1 << 30 }
        }
    }

    pub fn stop(self) -> Result<()> {
        let others = self.others.into_iter().map(|other| other.cluster);
        let clusters = self.node.map(|node| node.cluster).into_iter().chain(self.kafka).chain(others);
        clusters.into_iter().try_for_each(Cluster::stop)
    }
}

/// Measures each side of a run, another one first each time, and none before the disks have done what was left behind.
fn in_turn<S>(run: usize, sides: impl IntoIterator<Item = S>, mut measure: impl FnMut(S) -> Result<()>) -> Result<()> {
    let mut sides: Vec<S> = sides.into_iter().collect();
    let first = run % sides.len().max(1);
    sides.rotate_left(first);
    sides.into_iter().try_for_each(|side| {
        settle_disks();
        measure(side)
    })
}

/// How much a bare loop that syncs each chunk moves: a synced chunk takes about the time of many that are not.
fn synced_bytes(bytes: u64, chunk_bytes: usize) -> u64 {
    (bytes / 4).min(1000 * chunk_bytes as u64)
}

/// `left` of a figure per `right` of Kafka's: the targets' median of it, ours and the peer's; none without both.
fn of_both<T>(bench: &Bench, figures: &[T], median: impl Fn(&T) -> f64) -> Option<(f64, f64)> {
    let find = |is_thalweg: bool| {
        let at = bench.targets.iter().position(|target| target.is_thalweg == is_thalweg)?;
        Some(median(&figures[at]))
    };
    Some((find(true)?, find(false)?))
}
