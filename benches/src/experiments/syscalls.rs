//! System calls for each small batch. `perf` counts them, because strace slows the node and so changes its batching.

use std::process::Command;

use anyhow::{Context, Result};

use super::{Bench, FIXED_RATE, FIXED_RATE_BYTES, Node, series};
use crate::aims::Aim;
use crate::load::{StockLoad, Target};
use crate::report::{Report, progress};
use crate::servers::Thalweg;

pub fn run(bench: &Bench, node: &Node, report: &mut Report) -> Result<()> {
    if !Command::new("perf").args(["stat", "-e", EVENT, "true"]).output().is_ok_and(|output| output.status.success()) {
        progress("system calls are not counted: that needs perf, and root");
        return Ok(());
    }
    let (folder, load) = (tempfile::tempdir_in(&bench.dir)?, bench.stock_load("syscalls", FIXED_RATE)?);
    let (cluster, _) = Thalweg::start(&node.binary, folder.path())?;
    load.create(&cluster.target(), 100)?;
    let all = bench.turns(FIXED_RATE_BYTES, &[cluster.target()], |target| {
        let (sample, calls_per_s) = load.measure_beside(target, || calls_per_s(&load, target))?;
        Ok((calls_per_s / sample.batches_per_s, sample.batches_per_s))
    })?;
    let calls = series(&all[0], |run| run.0);
    report.section("syscalls", "System calls");
    report.paragraph(&format!(
        "The stock load at 10,000 records a second on 100 partitions makes {} batches a second. The node makes {} system \
         calls for each, including those for the consumer.",
        series(&all[0], |run| run.1).show(),
        calls.show()
    ));
    for aim in [&Aim::SYSCALLS, &Aim::SYSCALLS_GOAL] {
        report.judge(aim, "1 x 100", calls.median());
    }
    cluster.kill()
}

fn calls_per_s(load: &StockLoad, target: &Target) -> Result<f64> {
    // Leaves time for perf to start, so that it ends before the load does.
    let seconds = load.duration.as_secs_f64() * 0.8;
    let mut perf = Command::new("perf");
    perf.args(["stat", "-x,", "-e", EVENT, "-p", &target.processes.0[0].pid.to_string()]);
    let output = perf.args(["--", "sleep", &seconds.to_string()]).output()?;
    let text = String::from_utf8_lossy(&output.stderr);
    let count =
        text.lines().find(|line| line.contains(EVENT)).and_then(|line| line.split(',').next()?.parse::<f64>().ok());
    Ok(count.with_context(|| format!("perf printed {text:?}"))? / seconds)
}

const EVENT: &str = "raw_syscalls:sys_enter";
