//! A cluster link beside MirrorMaker 2. Both copy from one Kafka node to one Thalweg node.

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use rustix::process::Signal;
use thalweg_model::Durability;

use super::cli::Cli;
use super::{Bench, FIXED_RATE, FIXED_RATE_BYTES, Node, series};
use crate::aims::Aim;
use crate::load::{Batch, Limits, ProduceLoad, Sample, StockLoad, Target, Topic, Wanted, produce};
use crate::machine::{settle_disks, touch_memory};
use crate::process::Processes;
use crate::report::{Report, Table, progress};
use crate::servers::{Kafka, MirrorMaker, Spawned, Thalweg};
use crate::stats::{cpu_s_per_gb, mb_per_s, number};

pub fn run(bench: &Bench, node: &Node, report: &mut Report) -> Result<()> {
    let software = |name| bench.software.get(name).map_err(|reason| anyhow!("needs {name} from --peers: {reason}"));
    let folder = tempfile::tempdir_in(&bench.dir)?;
    let kafka = Kafka::start(software("kafka")?, &folder.path().join("kafka"), 1)?;
    let thalweg = Thalweg::start(&node.binary, &folder.path().join("thalweg"))?;
    let (source, cli) = (kafka.target(), Cli { binary: &node.binary, target: thalweg.target() });
    let (linked, mirrored) = (Topics::create(bench, &source, "linked")?, Topics::create(bench, &source, "mirrored")?);
    cli.run(&format!("link create {LINK} --from {} --topics linked-.*", source.address))?;
    let jars = software("mirror-maker")?;
    let mirror_maker = MirrorMaker::start(jars, folder.path(), [source.address, cli.target.address], "mirrored-.*")?;
    let side = |name, copier, topics| Side { name, copier, topics, source: &source, destination: &cli.target };
    let sides = [
        side("link".to_owned(), Copier::Link(&cli), linked),
        side(format!("MirrorMaker {}", jars.version), Copier::MirrorMaker(&mirror_maker), mirrored),
    ];

    let bytes = if bench.quick { BACKLOG_BYTES / 8 } else { BACKLOG_BYTES };
    let warm_up = (0..WARM_UP_ROUNDS).map(|_| Ok(number(sides[1].copy_backlog(bytes)?.mb_per_s)));
    let warm_up = warm_up.collect::<Result<Vec<_>>>()?.join(", ");
    let backlogs = bench.turns(0, &sides, |side| side.copy_backlog(bytes))?;
    sides[1].follow()?;
    let tails = bench.turns(FIXED_RATE_BYTES, &sides, Side::follow)?;

    report.section("link", "A link beside MirrorMaker");
    report.paragraph(&format!(
        "Both copy from one Kafka node to one Thalweg node. The backlog is {} MiB in {BACKLOG_PARTITIONS} partitions, as records of \
         1 KiB in batches of 16 KiB. For the lag, the stock load writes 10,000 records a second to {TAIL_PARTITIONS} partitions of \
         the source, and its consumer reads the destination. CPU is that of the destination, plus MirrorMaker's own. MirrorMaker \
         has its default of one task.",
        bytes >> 20
    ));
    let mut table = Table::new(&["copier", "backlog, MB/s", "CPU s per GB", "p99 lag, ms", "CPU at 10,000/s, %"]);
    let mut medians = Vec::new();
    for ((side, backlog), tail) in sides.iter().zip(&backlogs).zip(&tails) {
        let figures = [
            series(backlog, |run| run.mb_per_s),
            series(backlog, |run| run.cpu_s_per_gb),
            series(tail, |run| run.p99_ms),
            series(tail, |run| run.cpu_percent),
        ];
        table.row([side.name.clone()].into_iter().chain(figures.iter().map(|figure| figure.show())).collect());
        medians.push(figures.map(|figure| figure.median()));
    }
    report.table(&table);
    report.paragraph(&format!("MirrorMaker's warm-up, MB/s: {warm_up}."));
    let ([rate, cpu, lag, _], [peer_rate, peer_cpu, ..]) = (medians[0], medians[1]);
    report.judge(&Aim::LINK_RATE, "backlog", rate / peer_rate);
    report.judge(&Aim::LINK_CPU, "backlog", cpu / peer_cpu);
    report.judge(&Aim::LINK_LAG, "p99", lag);
    mirror_maker.kill()?;
    kafka.kill()?;
    thalweg.kill()
}

struct Side<'a> {
    name: String,
    copier: Copier<'a>,
    topics: Topics,
    source: &'a Target,
    destination: &'a Target,
}

enum Copier<'a> {
    Link(&'a Cli<'a>),
    MirrorMaker(&'a Spawned),
}

/// The source topics of one copier.
struct Topics {
    backlog: Topic,
    tail: StockLoad,
}

struct Copied {
    mb_per_s: f64,
    cpu_s_per_gb: f64,
}

impl Topics {
    fn create(bench: &Bench, source: &Target, prefix: &str) -> Result<Topics> {
        let wanted = Wanted { partition_count: BACKLOG_PARTITIONS, ..Wanted::single(Durability::Replicated) };
        let backlog = Topic::create(source, &format!("{prefix}-backlog"), wanted, &batch()?)?;
        let load = bench.stock_load(&format!("{prefix}-tail"), FIXED_RATE)?;
        let tail = StockLoad { duration: bench.scaled(TAIL_TURN), ..load };
        tail.create(source, TAIL_PARTITIONS.unsigned_abs())?;
        Ok(Topics { backlog, tail })
    }
}

impl Side<'_> {
    /// Writes `bytes` to the source while the copier is paused, and measures from its resumption.
    fn copy_backlog(&self, bytes: u64) -> Result<Copied> {
        let topic = &self.topics.backlog;
        let copy = self.await_copy(&topic.name, BACKLOG_PARTITIONS)?;
        self.set_paused(true)?;
        let limits = Limits { duration: Duration::MAX, bytes };
        let load = ProduceLoad { in_flight: 4, limits, ..ProduceLoad::one_request_each(&batch()?, BACKLOG_PARTITIONS) };
        let written = produce(self.source, topic, &load)?.bytes;
        settle_disks();
        touch_memory(usize::try_from(bytes)?);
        let processes = self.processes();
        let (began, cpu) = (Instant::now(), processes.cpu()?);
        self.set_paused(false)?;
        await_offsets(&copy, topic.end_offset_sum()?)?;
        let (seconds, cpu) = (began.elapsed().as_secs_f64(), processes.cpu()?.since(cpu).as_secs_f64());
        progress(&format!("{} copied the backlog in {seconds:.2} s with {cpu:.2} s of CPU", self.name));
        Ok(Copied { mb_per_s: mb_per_s(written, seconds), cpu_s_per_gb: cpu_s_per_gb(cpu, written) })
    }

    fn follow(&self) -> Result<Sample> {
        let load = &self.topics.tail;
        self.await_copy(&load.topic, TAIL_PARTITIONS)?;
        let measured = Target { name: self.name.clone(), processes: self.processes(), ..self.source.clone() };
        StockLoad { read_from: Some(self.destination.address), ..load.clone() }.measure(&measured)
    }

    /// Waits until the destination has all that the source has of the topic, and returns the copy.
    fn await_copy(&self, name: &str, partition_count: i32) -> Result<Topic> {
        let on = |target: &Target| {
            let mut topic = Topic { name: name.to_owned(), leaders: Vec::new() };
            topic.await_leaders(target, partition_count).map(|()| topic)
        };
        let copy = on(self.destination)?;
        await_offsets(&copy, on(self.source)?.end_offset_sum()?).map(|()| copy)
    }

    fn set_paused(&self, is_paused: bool) -> Result<()> {
        match self.copier {
            Copier::Link(cli) => {
                cli.run(&format!("link {} {LINK}", if is_paused { "pause" } else { "resume" })).map(drop)
            }
            Copier::MirrorMaker(process) => process.signal(if is_paused { Signal::STOP } else { Signal::CONT }),
        }
    }

    fn processes(&self) -> Processes {
        let mut processes = self.destination.processes.clone();
        if let Copier::MirrorMaker(process) = self.copier {
            processes.0.push(process.process());
        }
        processes
    }
}

fn await_offsets(copy: &Topic, expected_sum: i64) -> Result<()> {
    let began = Instant::now();
    loop {
        // A partition that was just created may refuse the request.
        let sum = copy.end_offset_sum();
        if let Ok(sum) = sum
            && sum >= expected_sum
        {
            ensure!(sum == expected_sum, "the copy of {} has {sum} records, not {expected_sum}", copy.name);
            return Ok(());
        }
        ensure!(began.elapsed() < COPIED_WITHIN, "the copy of {} has {} of {expected_sum} records", copy.name, sum?);
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Of the size that Kafka's Java producer sends by default.
fn batch() -> Result<Batch> {
    Batch::of(1024, 16 << 10)
}

const LINK: &str = "measured";
const BACKLOG_BYTES: u64 = 512 << 20;
const BACKLOG_PARTITIONS: i32 = 12;
const TAIL_PARTITIONS: i32 = 100;
const TAIL_TURN: Duration = Duration::from_secs(5);
const WARM_UP_ROUNDS: usize = 3;
const COPIED_WITHIN: Duration = Duration::from_secs(180);
