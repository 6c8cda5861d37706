//! A share group's rate when some jobs are retried after a delay.

use anyhow::Result;

use super::cli::Cli;
use super::{Bench, FIXED_RATE_BYTES, Node};
use crate::aims::Aim;
use crate::report::{Report, Table, progress};
use crate::servers::Thalweg;
use crate::stats::Series;

pub fn run(bench: &Bench, node: &Node, report: &mut Report) -> Result<()> {
    let (client, job_count, mut topic_count) = (bench.franz_go()?, if bench.quick { 20_000 } else { 1_000_000 }, 0);
    let folder = tempfile::tempdir_in(&bench.dir)?;
    let cluster = Thalweg::start_with(&node.binary, folder.path(), &["group.share.heartbeat.interval.ms=1000"])?;
    let cli = Cli { binary: &node.binary, target: cluster.target() };
    let sides = [("none", 0), ("one in ten", 10)];
    let rates = bench.turns(FIXED_RATE_BYTES, &sides, |&(name, retry_every)| {
        progress(&format!("retried jobs: {name}"));
        topic_count += 1;
        if retry_every > 0 {
            cli.run(&format!("group alter queue-{topic_count} --set share.retry.delay.ms={DELAY_MS}"))?;
        }
        let flags = format!("-topic=queue-{topic_count} -records={job_count} -retry-every={retry_every}");
        client.run(&cli.target, "share-queue", &flags).map(|[rate]| rate)
    })?;
    let rates = Vec::from_iter(rates.into_iter().map(Series::from_iter));
    report.section("retries", "Retries with a delay");
    report.paragraph(&format!(
        "The load of the queue benchmark, with {job_count} jobs. A retried job is released once and accepted after a delay of \
         {DELAY_MS} ms. It counts once, and the time includes the last job's delay."
    ));
    let mut table = Table::new(&["retried jobs", "finished jobs a second"]);
    for ((name, _), rate) in sides.iter().zip(&rates) {
        table.row(vec![(*name).to_owned(), rate.show()]);
    }
    report.table(&table);
    report.judge(&Aim::RETRIES, "one in ten", rates[1].median() / rates[0].median());
    cluster.kill()
}

const DELAY_MS: u32 = 100;
