//! The CPU that `retention.groups` adds to an idle node with many topics.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use thalweg_model::Durability;

use super::cli::Cli;
use super::{Bench, Node};
use crate::aims::Aim;
use crate::load::{Batch, Topic, Wanted};
use crate::report::{Report, Table};
use crate::servers::Thalweg;
use crate::stats::number;

pub fn run(bench: &Bench, node: &Node, report: &mut Report) -> Result<()> {
    let (count, checks) = if bench.quick { (20, 1) } else { (1_000, 4) };
    let folder = tempfile::tempdir_in(&bench.dir)?;
    let interval = format!("log.retention.check.interval.ms={}", INTERVAL.as_millis());
    let cluster = Thalweg::start_with(&node.binary, folder.path(), &[&interval])?;
    let (cli, batch) = (Cli { binary: &node.binary, target: cluster.target() }, Batch::of(200, 0)?);
    let names = Vec::from_iter((0..count).map(|number| format!("bench-{number}")));
    for name in &names {
        Topic::create(&cli.target, name, Wanted::single(Durability::Replicated), &batch)?;
    }
    for group in ["audit", "billing"] {
        cli.run(&format!("group seek {group} --to earliest -t {}", names.join(" -t ")))?;
    }
    let percent = || {
        sleep(INTERVAL + INTERVAL / 2);
        let (began, cpu) = (Instant::now(), cli.target.processes.cpu()?);
        sleep(INTERVAL * checks);
        anyhow::Ok(100.0 * cli.target.processes.cpu()?.since(cpu).div_duration_f64(began.elapsed()))
    };
    let alter = |changes: &str| cli.run(&format!("topic alter {} {changes}", names.join(" ")));
    // With the key first, so that work left over from creating the topics does not flatter it.
    alter("--set retention.groups=audit,billing --set retention.ms=1")?;
    let with = percent()?;
    let hold = cli.json("topic why-kept bench-0")?[0]["groups"][0].take();
    ensure!(hold["offset"] == 0 && hold["held_since_ms"].is_i64(), "the group holds nothing: {hold}");
    alter("--unset retention.groups --unset retention.ms")?;
    let without = percent()?;
    report.section("retention-groups", "Retention that waits for groups");
    report.paragraph(&format!(
        "An idle node with {count} topics checks retention every {INTERVAL:?}, 60 times as often as by default. Two groups hold an \
         expired record in each topic."
    ));
    let mut table = Table::new(&["retention.groups", "% of a core"]);
    table.row(vec!["not set".to_owned(), number(without)]);
    table.row(vec!["set".to_owned(), number(with)]);
    report.table(&table);
    report.judge(&Aim::RETENTION_GROUPS_CPU, &format!("{count} topics"), with - without);
    Ok(())
}

const INTERVAL: Duration = Duration::from_secs(5);
