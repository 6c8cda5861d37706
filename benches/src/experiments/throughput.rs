//! The throughput of one partition, with a client that costs almost nothing.

use anyhow::Result;
use thalweg_model::Durability;

use super::pair::{Better, Pair};
use super::{Bench, series};
use crate::load::{Batch, ConsumeLoad, Outcome, ProduceLoad, Target, Topic, Wanted, consume, produce};
use crate::report::{Report, Table, progress};
use crate::stats::{cpu_s_per_gb, mb_per_s};

pub fn run(bench: &Bench, pair: &Pair, report: &mut Report) -> Result<()> {
    let batch = Batch::of(1024, 128 << 10)?;
    let load =
        ProduceLoad { acks: -1, in_flight: 16, limits: bench.limits(), ..ProduceLoad::one_request_each(&batch, 1) };
    let rate = |outcome: &Outcome| mb_per_s(outcome.bytes, outcome.elapsed.as_secs_f64());
    let cpu = |outcome: &Outcome| cpu_s_per_gb(outcome.server_cpu.as_secs_f64(), outcome.bytes);
    let warm_up = pair.warm_kafka(bench, ("produce MB/s", Better::Higher), 12, |kafka| {
        Ok(rate(&once(kafka, Durability::Replicated, &load)?[0]))
    })?;
    let mut sides = Vec::new();
    for target in pair.targets() {
        if target.is_thalweg {
            sides.push((target.name.clone(), target.clone(), Durability::Flushed));
            sides.push((format!("{}, `durability=replicated`", target.name), target, Durability::Replicated));
        } else {
            sides.push((target.name.clone(), target, Durability::Replicated));
        }
    }
    let all =
        bench.turns(3 * bench.top_rate_bytes(), &sides, |(_, target, durability)| once(target, *durability, &load))?;
    report.section("throughput", "Throughput of one partition");
    report.paragraph(
        "The benchmark program is the client here. It sends batches of 128 KiB that it encoded in advance, 16 at a time, for \
         1 s or 1 GiB. It then reads them from the page cache, 1 MiB a fetch, and checks only their headers. With \
         `durability=replicated`, Thalweg acknowledges without a sync, as Kafka does.",
    );
    let mut table = Table::new(&["system", "produce, MB/s", "CPU, s/GB", "consume, MB/s", "CPU, s/GB"]);
    for ((name, ..), runs) in sides.into_iter().zip(all) {
        let cells = [0, 1].map(|way| [series(&runs, |run| rate(&run[way])), series(&runs, |run| cpu(&run[way]))]);
        table.row([name].into_iter().chain(cells.iter().flatten().map(|figure| figure.show())).collect());
    }
    report.table(&table);
    report.paragraph(&warm_up);
    Ok(())
}

/// Produces into a new topic, then consumes it.
fn once(target: &Target, durability: Durability, load: &ProduceLoad) -> Result<[Outcome; 2]> {
    let topic = Topic::create(target, "throughput", Wanted::single(durability), &load.batch)?;
    let produced = produce(target, &topic, load)?;
    let reading = ConsumeLoad {
        max_bytes: 1 << 20,
        connection_count: 1,
        end_offset: topic.end_offset()?,
        value_bytes_per_record: 1024,
        duration: load.limits.duration,
    };
    let outcomes = [produced, consume(target, &topic, &reading)?];
    topic.delete(target)?;
    let busy = outcomes.each_ref().map(|outcome| 100.0 * outcome.client_cpu.div_duration_f64(outcome.elapsed));
    progress(&format!("throughput of {}, {durability}: the client was {busy:.0?} % busy", target.name));
    Ok(outcomes)
}
