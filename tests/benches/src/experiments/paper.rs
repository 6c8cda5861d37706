//! The Kafka paper's experiment (Kreps, Narkhede, Rao, NetDB 2011, section 5): one producer, then one consumer, of
//! messages of 200 bytes, in batches of 1 and of 50, flushed asynchronously.

use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use thalweg_model::Durability;

use super::{Bench, in_turn_writing};
use crate::chart;
use crate::load::client::{self, Messages};
use crate::load::{Batch, Target, Topic, Wanted};
use crate::process::Processes;
use crate::report::{Report, Table, progress};
use crate::servers::{ActiveMq, Nats, RabbitMq};
use crate::stats::{Series, number};

pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    report.section("paper", "The Kafka paper's experiment");
    report.paragraph(ABOUT);
    let mut sides = sides(bench);
    for side in &mut sides {
        side.choose_count(bench)?;
    }
    for run in 0..bench.runs {
        in_turn_writing(3 * bench.top_rate_bytes(), run, &mut sides, |side| side.measure(run))?;
    }
    show(&sides, report);
    sides.into_iter().try_for_each(Side::stop)
}

/// One row of the table: a system as it is used in one way.
struct Side {
    name: String,
    is_batched: bool,
    /// Why it does not run.
    system: Result<System, String>,
    message_count: u64,
    produce: Figures,
    consume: Figures,
}

#[derive(Default)]
struct Figures {
    k_per_s: Series,
    server_us: Series,
}

/// One way's outcome.
struct Once {
    elapsed: Duration,
    server_cpu: Duration,
}

enum System {
    KafkaProtocol { target: Target, durability: Durability },
    Other(Box<Foreign>),
}

/// A system with a client of its own, in a process of its own.
struct Foreign {
    server: Running,
    processes: Processes,
    /// The client's command line up to `produce` or `consume`.
    client: Vec<String>,
    /// What stands between the way and the count.
    address: String,
}

enum Running {
    RabbitMq(RabbitMq),
    Nats(Nats),
    ActiveMq(ActiveMq),
}

fn sides(bench: &Bench) -> Vec<Side> {
    let mut sides = Vec::new();
    for is_batched in [false, true] {
        for target in &bench.targets {
            let durabilities: &[Durability] = if target.is_thalweg {
                &[Durability::Flushed, Durability::Replicated]
            } else {
                &[Durability::Replicated]
            };
            for durability in durabilities {
                let is_default = !target.is_thalweg || *durability == Durability::Flushed;
                let name = if is_default { target.name.clone() } else { format!("{}, no sync", target.name) };
                let system = System::KafkaProtocol { target: target.clone(), durability: *durability };
                sides.push(Side::new(name, is_batched, Ok(system)));
            }
        }
        if !bench.targets.iter().any(|target| !target.is_thalweg) {
            let reason = bench.software.get("kafka").err().unwrap_or_default();
            sides.push(Side::new("Kafka".to_owned(), is_batched, Err(reason)));
        }
    }
    for (name, start) in [("rabbitmq", rabbitmq as Start), ("activemq", activemq), ("nats", nats)] {
        let system = start(bench).map(|foreign| System::Other(Box::new(foreign)));
        let shown = match name {
            "rabbitmq" => "RabbitMQ",
            "activemq" => "ActiveMQ",
            _ => "NATS JetStream",
        };
        let version = bench.software.get(name).map(|found| format!(" {}", found.version)).unwrap_or_default();
        sides.push(Side::new(format!("{shown}{version}"), false, system));
    }
    sides
}

type Start = fn(&Bench) -> Result<Foreign, String>;

fn rabbitmq(bench: &Bench) -> Result<Foreign, String> {
    let (software, load) = (bench.software.get("rabbitmq")?, bench.software.get("load")?);
    let server = RabbitMq::start(software, &bench.dir.join("rabbitmq")).map_err(|error| format!("{error:#}"))?;
    Ok(Foreign {
        processes: server.processes(),
        client: vec![load.place.clone(), "rabbitmq".to_owned()],
        address: server.address.to_string(),
        server: Running::RabbitMq(server),
    })
}

fn nats(bench: &Bench) -> Result<Foreign, String> {
    let (software, load) = (bench.software.get("nats")?, bench.software.get("load")?);
    let server = Nats::start(software, &bench.dir.join("nats")).map_err(|error| format!("{error:#}"))?;
    Ok(Foreign {
        processes: server.processes(),
        client: vec![load.place.clone(), "nats".to_owned()],
        address: server.address.to_string(),
        server: Running::Nats(server),
    })
}

fn activemq(bench: &Bench) -> Result<Foreign, String> {
    let software = bench.software.get("activemq")?;
    let server = ActiveMq::start(software, &bench.dir.join("activemq")).map_err(|error| format!("{error:#}"))?;
    let client = ["java", "-Xmx1g", "-cp", &software.place, "ActiveMqBench"];
    Ok(Foreign {
        processes: server.processes(),
        client: client.map(str::to_owned).to_vec(),
        address: server.address.port().to_string(),
        server: Running::ActiveMq(server),
    })
}

impl Side {
    fn new(name: String, is_batched: bool, system: Result<System, String>) -> Side {
        let (produce, consume) = (Figures::default(), Figures::default());
        Side { name, is_batched, system, message_count: 0, produce, consume }
    }

    /// As many messages as it takes within the time for one way, ten million at most; warms it by the way.
    fn choose_count(&mut self, bench: &Bench) -> Result<()> {
        let (most, seconds) = if bench.quick { (1_000_000, 3.0) } else { (10_000_000, 10.0) };
        self.message_count = TRIAL_MESSAGES;
        for _ in 0..2 {
            let Some((produced, consumed)) = self.once("trial")? else { return Ok(()) };
            let slower = produced.elapsed.max(consumed.elapsed).as_secs_f64();
            let fitting = self.message_count as f64 * seconds / slower;
            // Two digits, so that the table can be read.
            let rounding = 10_f64.powf((fitting.log10() - 1.0).floor());
            self.message_count = ((fitting / rounding).floor() * rounding) as u64;
            self.message_count = self.message_count.clamp(TRIAL_MESSAGES, most);
        }
        Ok(())
    }

    fn measure(&mut self, run: usize) -> Result<()> {
        if let Some((produced, consumed)) = self.once(&format!("run {}", run + 1))? {
            self.produce.add(&produced, self.message_count);
            self.consume.add(&consumed, self.message_count);
        }
        Ok(())
    }

    /// Produces and consumes once; nothing when the system does not run.
    fn once(&self, which: &str) -> Result<Option<(Once, Once)>> {
        let Ok(system) = &self.system else { return Ok(None) };
        let way = if self.is_batched { "batched" } else { "one by one" };
        progress(&format!("the paper's, {}, {way}, {} messages, {which}", self.name, self.message_count));
        let outcome = match system {
            System::KafkaProtocol { target, durability } => {
                kafka_protocol(target, *durability, self.message_count, if self.is_batched { 50 } else { 1 })
            }
            System::Other(foreign) => foreign
                .once("produce", self.message_count)
                .and_then(|produced| Ok((produced, foreign.once("consume", self.message_count)?))),
        };
        outcome.map(Some).with_context(|| self.name.clone())
    }

    fn stop(self) -> Result<()> {
        match self.system {
            Ok(System::Other(foreign)) => match foreign.server {
                Running::RabbitMq(server) => server.stop(),
                Running::Nats(server) => server.stop(),
                Running::ActiveMq(server) => server.stop(),
            },
            Ok(System::KafkaProtocol { .. }) | Err(_) => Ok(()),
        }
    }
}

fn kafka_protocol(target: &Target, durability: Durability, count: u64, per_batch: u64) -> Result<(Once, Once)> {
    let batch = Batch::of(VALUE_BYTES, 0)?;
    let topic = Topic::create(target, "bench-paper", Wanted::single(durability), &batch)?;
    let begin = topic.end_offset()?;
    let messages =
        Messages { count, value_bytes: VALUE_BYTES, per_batch, window: WINDOW, prefetch_bytes: PREFETCH_BYTES };
    let produced =
        measured(&target.processes, || client::send(&topic, &messages).map(|took| (took.elapsed, took.client_cpu)))?;
    let consumed = measured(&target.processes, || {
        client::receive(&topic, begin, &messages).map(|took| (took.elapsed, took.client_cpu))
    })?;
    topic.delete(target)?;
    Ok((produced, consumed))
}

impl Foreign {
    fn once(&self, way: &str, count: u64) -> Result<Once> {
        measured(&self.processes, || {
            let mut command = Command::new(&self.client[0]);
            command.args(&self.client[1..]).args([way, &self.address, &count.to_string()]);
            command.args([VALUE_BYTES.to_string(), WINDOW.to_string()]);
            let output = command.stdin(Stdio::null()).output().context("the client cannot be run")?;
            let text = String::from_utf8_lossy(&output.stdout);
            ensure!(output.status.success(), "the client failed: {text}{}", String::from_utf8_lossy(&output.stderr));
            let value = |key: &str| -> Result<f64> {
                let word = text.split_ascii_whitespace().find_map(|word| word.strip_prefix(key)?.strip_prefix('='));
                word.with_context(|| format!("the client gave no {key}: {text}"))?.parse().context("no number")
            };
            ensure!(value("messages")? == count as f64, "the client counted other messages: {text}");
            Ok((Duration::from_secs_f64(value("seconds")?), Duration::from_secs_f64(value("cpu_seconds")?)))
        })
    }
}

/// `load` gives its wall and its own processor time.
fn measured(processes: &Processes, load: impl FnOnce() -> Result<(Duration, Duration)>) -> Result<Once> {
    let cpu = processes.cpu()?;
    let (elapsed, client_cpu) = load()?;
    let server_cpu = processes.cpu()?.since(cpu);
    progress(&format!("{elapsed:.1?}; CPU of the server {server_cpu:.1?}, of the client {client_cpu:.1?}"));
    Ok(Once { elapsed, server_cpu })
}

impl Figures {
    fn add(&mut self, once: &Once, count: u64) {
        self.k_per_s.push(count as f64 / 1e3 / once.elapsed.as_secs_f64());
        self.server_us.push(once.server_cpu.as_secs_f64() * 1e6 / count as f64);
    }
}

fn show(sides: &[Side], report: &mut Report) {
    let mut table = Table::new(&["system", "million messages", "produce", "consume", "CPU, µs"]);
    let mut bars = Vec::new();
    for Side { name, is_batched, system, message_count, produce, consume } in sides {
        let name = if *is_batched { format!("{name}, batched") } else { name.clone() };
        if let Err(reason) = system {
            report.paragraph(&format!("{name} was not run: {reason}"));
            continue;
        }
        let count = (*message_count as f64 / 1e6).to_string();
        let cpu = number(produce.server_us.median() + consume.server_us.median());
        table.row(vec![name.clone(), count, produce.k_per_s.show(), consume.k_per_s.show(), cpu]);
        bars.push((name, [produce.k_per_s.median(), consume.k_per_s.median()]));
    }
    let chart = chart::bars(["produce, 1000 messages/s", "consume, 1000 messages/s"], &bars);
    report.picture("The rates of the table below", "../pictures/paper.svg", chart);
    report.table(&table);
}

const ABOUT: &str = "One producer sends messages of 200 bytes to one partition or queue, singly or *batched* by 50. One consumer then \
    reads them. A system gets the paper's ten million, or as many as it handles in about 10 s. Only Thalweg waits for the disk, except \
    with *no sync* (`durability=replicated`). Rates are in 1000 messages a second. CPU is the broker's, to receive and deliver one message.";
const VALUE_BYTES: usize = 200;
const WINDOW: u64 = 500;
const PREFETCH_BYTES: i32 = 200_000;
const TRIAL_MESSAGES: u64 = 50_000;
