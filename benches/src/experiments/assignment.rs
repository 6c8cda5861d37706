//! Consumer groups that the coordinator assigns: a join into a large group, and skewed partitions.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use thalweg_model::Durability;
use thalweg_wire::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};

use super::{Bench, Node};
use crate::aims::Aim;
use crate::load::members::{Ledger, Members};
use crate::load::{Batch, Connection, Target, Topic, Wanted};
use crate::report::{Report, Table, progress, times};
use crate::servers::{Kafka, Thalweg};
use crate::stats::{Series, number};

pub fn members(bench: &Bench, node: &Node, report: &mut Report) -> Result<()> {
    let member_count = if bench.quick { 50 } else { 1_000 };
    report.section("members", "A join into a large consumer group");
    report.paragraph(&format!(
        "{member_count} members of one KIP-848 group hold ten partitions each, with the `uniform` assignor and a heartbeat \
         every second. Each has its own connection and fetches nothing. There are three nodes and one replica. In each run one more member joins. The group has \
         *settled* when every partition has an owner and the counts differ by at most one, so the heartbeat interval sets \
         most of that time. *CPU* is that of all nodes in the {WINDOW:?} after the join, including all heartbeats. *Paused* counts \
         revoked partitions that did not go to the new member; a fenced member or a second owner fails the run. *Memory* is \
         the growth of anonymous memory while the group forms, including connections; a JVM's heap hides it. The systems \
         run one after the other, and Kafka first gets {KAFKA_WARM_UP_JOINS} joins that are not measured."
    ));
    let folder = tempfile::tempdir_in(&bench.dir)?;
    let mut table = Table::new(&["system", "settled, ms", "CPU, ms", "paused partitions", "memory a member, KiB"]);
    // One node would need 35,000 file descriptors.
    let cluster = Thalweg::start_three_with(&node.binary, &folder.path().join("thalweg"), &SETTINGS)?;
    let ours = Joins::measure(&cluster.target(), member_count, 0, bench.runs)?;
    table.row(ours.row(&cluster.target()));
    cluster.kill()?;
    let what = format!("{member_count} members");
    report.judge(&Aim::MEMBER_MEMORY, &what, ours.member_kib);
    report.judge(&Aim::PAUSED, &what, ours.paused_count as f64);
    if let Ok(software) = bench.software.get("kafka") {
        let cluster = Kafka::start_with(software, &folder.path().join("kafka"), 3, &SETTINGS)?;
        let kafka = Joins::measure(&cluster.target(), member_count, KAFKA_WARM_UP_JOINS, bench.runs)?;
        table.row(kafka.row(&cluster.target()));
        cluster.kill()?;
        report.judge(&Aim::SETTLING, &what, ours.settled_ms.median() / kafka.settled_ms.median());
        report.judge(&Aim::SETTLING_CPU, &what, ours.cpu_ms.median() / kafka.cpu_ms.median());
    }
    report.table(&table);
    Ok(())
}

#[derive(Default)]
struct Joins {
    settled_ms: Series,
    cpu_ms: Series,
    paused_count: usize,
    member_kib: f64,
}

impl Joins {
    fn measure(target: &Target, member_count: usize, warm_up_count: usize, run_count: usize) -> Result<Joins> {
        progress(&format!("members on {}: creating partitions", target.name));
        let partition_count = 10 * member_count;
        let wanted =
            Wanted { partition_count: i32::try_from(partition_count)?, ..Wanted::single(Durability::Replicated) };
        let topic = Topic::create_unwritten(target, "members", wanted)?;
        // Brokers open logs in order, so this waits for the large topic too.
        Topic::create(target, "ready", Wanted { partition_count: 3, ..wanted }, &Batch::of(1, 0)?)?;
        let members = Members::new(target.address, &topic.name, partition_count, "uniform")?;
        std::thread::sleep(WINDOW);
        progress(&format!("members on {}: joining", target.name));
        let before = target.processes.memory()?.anonymous;
        members.add(member_count)?;
        members.await_settled(Ledger::has_even_counts)?;
        std::thread::sleep(WINDOW);
        let grown = target.processes.memory()?.anonymous.saturating_sub(before);
        let mut joins = Joins { member_kib: grown as f64 / 1024.0 / member_count as f64, ..Joins::default() };
        (0..warm_up_count).try_for_each(|_| Joins::default().add(target, &members))?;
        (0..run_count).try_for_each(|_| joins.add(target, &members))?;
        Ok(joins)
    }

    fn add(&mut self, target: &Target, members: &Members) -> Result<()> {
        members.ledger().revoked_count = 0;
        let (started, cpu) = (Instant::now(), target.processes.cpu()?);
        members.add(1)?;
        std::thread::sleep(WINDOW);
        self.cpu_ms.push(target.processes.cpu()?.since(cpu).as_secs_f64() * 1e3);
        self.settled_ms.push((members.await_settled(Ledger::has_even_counts)? - started).as_secs_f64() * 1e3);
        let ledger = members.ledger();
        self.paused_count += ledger.revoked_count - ledger.owned.last().map_or(0, |owned| owned.len());
        Ok(())
    }

    fn row(&self, target: &Target) -> Vec<String> {
        let memory = if target.is_thalweg { number(self.member_kib) } else { "-".to_owned() };
        vec![target.name.clone(), self.settled_ms.show(), self.cpu_ms.show(), self.paused_count.to_string(), memory]
    }
}

pub fn skew(bench: &Bench, node: &Node, report: &mut Report) -> Result<()> {
    report.section("skew", "Skewed partitions");
    report.paragraph(&format!(
        "Two groups of {SKEW_MEMBERS} members join a topic of {SKEW_PARTITIONS} idle partitions. A producer then writes for \
         {SKEW_DURATION:?}; the partition of rank r gets traffic in proportion to 1 / (r + 3), and the ranks are scattered over \
         the partitions. `load` has its default threshold and interval. The *bound* is the larger of the mean load and the \
         busiest partition, which no assignment can beat."
    ));
    let folder = tempfile::tempdir_in(&bench.dir)?;
    let (cluster, _) = Thalweg::start_with(&node.binary, folder.path(), &SETTINGS)?;
    let target = cluster.target();
    let wanted = Wanted { partition_count: i32::try_from(SKEW_PARTITIONS)?, ..Wanted::single(Durability::Replicated) };
    let topic = Topic::create(&target, "skew", wanted, &Batch::of(1, 0)?)?;
    let mut groups = Vec::new();
    for assignor in ["uniform", "load"] {
        let members = Members::new(target.address, &topic.name, SKEW_PARTITIONS, assignor)?;
        members.add(SKEW_MEMBERS)?;
        members.await_settled(|ledger| ledger.owned.iter().all(|owned| !owned.is_empty()))?;
        std::thread::sleep(WINDOW);
        members.ledger().revoked_count = 0;
        groups.push((assignor, members));
    }
    let loads = write_skewed(&target, &topic)?;
    let bound = loads.iter().copied().fold(loads.iter().sum::<f64>() / SKEW_MEMBERS as f64, f64::max);
    let mut table = Table::new(&["assignor", "busiest member against the bound", "partitions moved"]);
    for (assignor, members) in groups {
        members.await_settled(|_| true)?;
        let ledger = members.ledger();
        let totals = ledger.owned.iter().map(|owned| owned.iter().map(|index| loads[*index as usize]).sum());
        let ratio = totals.fold(0.0, f64::max) / bound;
        table.row(vec![format!("`{assignor}`"), times(ratio), ledger.revoked_count.to_string()]);
        if assignor == "load" {
            report.judge(&Aim::SKEW, &format!("{SKEW_MEMBERS} members"), ratio);
        }
    }
    report.table(&table);
    cluster.kill()
}

/// Returns the bytes that each request wrote to each partition.
fn write_skewed(target: &Target, topic: &Topic) -> Result<Vec<f64>> {
    let (mut loads, mut partition_data) = (Vec::new(), Vec::new());
    for index in 0..SKEW_PARTITIONS {
        let rank = index * 37 % SKEW_PARTITIONS;
        let batch = Batch::of(60_000 / (rank + 3), 0)?;
        loads.push(batch.bytes.len() as f64);
        partition_data.push(PartitionProduceData { index: i32::try_from(index)?, records: Some(batch.bytes) });
    }
    let topic_data = vec![TopicProduceData { name: topic.name.clone(), partition_data, ..Default::default() }];
    let request = ProduceRequest { acks: 1, timeout_ms: 30_000, topic_data, ..Default::default() };
    let (mut connection, started) = (Connection::open(target.address)?, Instant::now());
    while started.elapsed() < SKEW_DURATION {
        for partition in connection.call(&request, 9)?.responses.iter().flat_map(|topic| &topic.partition_responses) {
            ensure!(partition.error_code == 0, "Produce failed with error {}", partition.error_code);
        }
        std::thread::sleep(Duration::from_millis(200));
    }
    Ok(loads)
}

const SETTINGS: [&str; 2] =
    ["group.consumer.min.heartbeat.interval.ms=1000", "group.consumer.heartbeat.interval.ms=1000"];
const WINDOW: Duration = Duration::from_secs(3);
const KAFKA_WARM_UP_JOINS: usize = 10;
const SKEW_MEMBERS: usize = 8;
const SKEW_PARTITIONS: usize = 64;
const SKEW_DURATION: Duration = Duration::from_secs(45);
