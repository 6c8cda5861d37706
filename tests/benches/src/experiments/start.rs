//! Start to ready and the memory of an idle node, beside Kafka.

use std::time::Duration;

use anyhow::Result;

use super::{Bench, FIXED_RATE_BYTES, Node, series};
use crate::report::{Report, Table};
use crate::servers::{Cluster, Kafka, Thalweg};

pub(super) fn run(bench: &Bench, node: &Node, report: &mut Report) -> Result<()> {
    let folder = tempfile::tempdir_in(&bench.dir)?;
    let (ours, theirs) = (folder.path().join("thalweg"), folder.path().join("kafka"));
    let mut starts: Vec<Box<dyn Fn() -> Result<Cluster>>> = vec![Box::new(|| Thalweg::start(&node.binary, &ours))];
    if let Ok(software) = bench.software.get("kafka") {
        starts.push(Box::new(|| Kafka::start(software, &theirs, 1)));
    }
    let mut names = Vec::new();
    for start in &starts {
        let cluster = start()?;
        names.push(cluster.target().name);
        cluster.stop()?;
    }
    let all = bench.turns(2 * FIXED_RATE_BYTES, &starts, |start| {
        let cluster = start()?;
        std::thread::sleep(IDLE_BEFORE_MEMORY);
        let figures = (cluster.ready_after, cluster.processes().memory()?);
        cluster.stop()?;
        Ok(figures)
    })?;
    report.section("start", "Start and idle memory");
    report.paragraph(&format!(
        "One node without topics restarts after a clean stop. It is ready when it answers a Metadata request, and its memory \
         is read 2 s later. *Anonymous* leaves out mapped files. Thalweg's binary has {:.0} MB.",
        std::fs::metadata(&node.binary)?.len() as f64 / 1e6
    ));
    let mut table = Table::new(&["system", "start to ready, ms", "resident, MB", "anonymous, MB"]);
    for (name, runs) in names.into_iter().zip(all) {
        table.row(vec![
            name,
            series(&runs, |(ready, _)| ready.as_secs_f64() * 1e3).show(),
            series(&runs, |(_, memory)| memory.resident as f64 / 1e6).show(),
            series(&runs, |(_, memory)| memory.anonymous as f64 / 1e6).show(),
        ]);
    }
    report.table(&table);
    Ok(())
}

const IDLE_BEFORE_MEMORY: Duration = Duration::from_secs(2);
