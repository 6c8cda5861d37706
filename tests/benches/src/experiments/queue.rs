//! Acknowledged jobs a second: a share group, beside Kafka's and beside a RabbitMQ queue.

use anyhow::Result;

use super::pair::{Better, Pair};
use super::{Bench, FIXED_RATE_BYTES};
use crate::aims::Aim;
use crate::load::Target;
use crate::report::{Report, Table, progress};
use crate::servers::RabbitMq;
use crate::stats::Series;

pub(super) fn run(bench: &Bench, pair: &Pair, report: &mut Report) -> Result<()> {
    let (client, job_count, mut topic_count) = (bench.franz_go()?, if bench.quick { 20_000 } else { 1_000_000 }, 0);
    let mut measure = |side: &Side| {
        topic_count += 1;
        progress(&format!("queue on {}", side.target.name));
        let flags = format!("-topic=queue-{topic_count} -records={}", side.job_count);
        client.run(&side.target, side.command, &flags).map(|[rate]| rate)
    };
    let share = |target: Target| {
        let aim = (!target.is_thalweg).then_some(&Aim::QUEUE_KAFKA);
        Side { target, command: "share-queue", job_count, aim }
    };
    let figure = ("jobs a second", Better::Higher);
    let warm_up = pair.warm_kafka(bench, figure, 30, |kafka| measure(&share(kafka.clone())))?;
    let mut sides: Vec<Side> = pair.targets().into_iter().map(share).collect();
    let (folder, mut rabbitmq) = (tempfile::tempdir_in(&bench.dir)?, None);
    if let Ok(software) = bench.software.get("rabbitmq")
        && let Some(server) = report.keep_going("RabbitMQ", RabbitMq::start(software, folder.path()))
    {
        let name = format!("RabbitMQ {}", software.version);
        let target = Target { name, address: server.address, processes: server.processes(), is_thalweg: false };
        sides.push(Side { target, command: "amqp-queue", job_count: job_count / 20, aim: Some(&Aim::QUEUE_RABBITMQ) });
        rabbitmq = Some(server);
    }
    let rates: Vec<Series> =
        bench.turns(FIXED_RATE_BYTES, &sides, measure)?.into_iter().map(Series::from_iter).collect();
    report.section("queue", "Queues");
    report.paragraph(
        "Eight workers drain a backlog of jobs of 100 bytes from one node, and check that each job arrives once. The time ends \
         when the last acknowledgement is confirmed. The share groups use franz-go, four partitions, 500 records a fetch and a \
         heartbeat every second. Thalweg syncs acknowledgements, and Kafka does not. RabbitMQ uses amqp091-go, a durable \
         classic queue, persistent messages, a prefetch of 500 and one acknowledgement for 250 jobs.",
    );
    let mut table = Table::new(&["system", "jobs a run", "acknowledged jobs a second"]);
    for (side, rate) in sides.iter().zip(&rates) {
        table.row(vec![side.target.name.clone(), side.job_count.to_string(), rate.show()]);
        if let Some(aim) = side.aim {
            report.judge(aim, &side.target.name, rates[0].median() / rate.median());
        }
    }
    report.table(&table);
    report.paragraph(&warm_up);
    rabbitmq.map_or(Ok(()), RabbitMq::stop)
}

struct Side {
    target: Target,
    command: &'static str,
    job_count: u64,
    /// For Thalweg's rate against this side's.
    aim: Option<&'static Aim>,
}
