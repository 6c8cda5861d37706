//! Acknowledged jobs a second: a share group, beside Kafka's and beside a RabbitMQ queue.

use anyhow::Result;

use super::{Bench, Node, in_turn};
use crate::aims::Aim;
use crate::load::{FranzGo, Target};
use crate::report::{Report, Table, progress};
use crate::servers::{Cluster, Kafka, RabbitMq, Thalweg};
use crate::stats::Series;

pub fn run(bench: &Bench, node: &Node, report: &mut Report) -> Result<()> {
    let (client, job_count) = (bench.franz_go()?, if bench.quick { 40_000 } else { 2_000_000 });
    report.section("queue", "Queues");
    report.paragraph(
        "Eight workers drain a backlog of jobs of 100 bytes from one node, and check that each job arrives once. The time ends \
         when the last acknowledgement is confirmed. The share groups use franz-go, four partitions, batches of 16 KiB and 500 \
         records a fetch. Both brokers have their defaults except for a heartbeat every second, so Thalweg syncs \
         acknowledgements to disk and Kafka does not. RabbitMQ uses amqp091-go, a durable classic queue, persistent messages, a \
         prefetch of 500 and one acknowledgement for 250 jobs. Kafka first drains three times as many jobs.",
    );
    let folder = tempfile::tempdir_in(&bench.dir)?;
    let mut clusters = vec![Thalweg::start_with(&node.binary, &folder.path().join("thalweg"), &SETTINGS)?.0];
    let share = |target, aim| Side { target, command: "share-queue", job_count, aim, rate: Series::default() };
    let mut sides = vec![share(clusters[0].target(), None)];
    if let Ok(software) = bench.software.get("kafka") {
        let kafka = Kafka::start_with(software, &folder.path().join("kafka"), 1, &SETTINGS)?;
        Side { job_count: 3 * job_count, ..share(kafka.target(), None) }.measure(&client, "warm-up")?;
        sides.push(share(kafka.target(), Some(&Aim::QUEUE_KAFKA)));
        clusters.push(kafka);
    }
    let mut rabbitmq = None;
    if let Ok(software) = bench.software.get("rabbitmq") {
        let server = rabbitmq.insert(RabbitMq::start(software, &folder.path().join("rabbitmq"))?);
        let name = format!("RabbitMQ {}", software.version);
        let target = Target { name, address: server.address, processes: server.processes(), is_thalweg: false };
        sides.push(Side {
            command: "amqp-queue",
            job_count: job_count / 20,
            ..share(target, Some(&Aim::QUEUE_RABBITMQ))
        });
    }
    for run in 0..bench.runs {
        in_turn(run, &mut sides, |side| side.measure(&client, &format!("run-{run}")))?;
    }
    let mut table = Table::new(&["system", "jobs a run", "acknowledged jobs a second"]);
    for side in &sides {
        table.row(vec![side.target.name.clone(), side.job_count.to_string(), side.rate.show()]);
        if let Some(aim) = side.aim {
            report.judge(aim, &side.target.name, sides[0].rate.median() / side.rate.median());
        }
    }
    report.table(&table);
    rabbitmq.map_or(Ok(()), RabbitMq::stop)?;
    clusters.into_iter().try_for_each(Cluster::kill)
}

struct Side {
    target: Target,
    command: &'static str,
    job_count: u64,
    /// For Thalweg's rate against this side's.
    aim: Option<&'static Aim>,
    rate: Series,
}

impl Side {
    fn measure(&mut self, client: &FranzGo, name: &str) -> Result<()> {
        progress(&format!("queue on {}: {name}", self.target.name));
        let [rate] = client.run(&self.target, self.command, &format!("-topic={name} -records={}", self.job_count))?;
        self.rate.push(rate);
        Ok(())
    }
}

const SETTINGS: [&str; 2] = ["group.share.min.heartbeat.interval.ms=1000", "group.share.heartbeat.interval.ms=1000"];
