//! One seed, and many.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};

use clap::ValueEnum;

use crate::checker::Violation;
use crate::world::{Counts, World};
use crate::{
    assignment, clocks, compaction, handover, links, liveness, outage, producers, rejoin, retention, schemas, shares,
    starts, tiering, transactions, undeletion,
};

/// One part of a seed. The parts are independent of each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Scenario {
    Replication,
    Clocks,
    Assignment,
    Compaction,
    Producers,
    Shares,
    Tiering,
    Transactions,
    Links,
    Streams,
    Liveness,
    Retention,
    Schemas,
    Outage,
    Handover,
    Rejoin,
    Pauses,
    Starts,
    Undeletion,
}

/// A seed that broke a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub seed: u64,
    pub violation: Violation,
}

/// What many seeds came to.
#[derive(Clone, Debug, Default)]
pub struct Report {
    pub seeds: u64,
    pub counts: Counts,
    pub failures: Vec<Failure>,
}

/// Runs one seed. A panic in a machine is a violation, too.
///
/// # Errors
/// The first rule that broke.
pub fn run_seed(seed: u64) -> (Counts, Result<(), Violation>) {
    run_quietly(seed, None)
}

fn run_quietly(seed: u64, only: Option<Scenario>) -> (Counts, Result<(), Violation>) {
    let mut world = World::new(seed, false);
    let result = catch_unwind(AssertUnwindSafe(|| run_scenarios(seed, only, &mut world)));
    (world.counts, result.unwrap_or_else(|panic| Err(panicked(&*panic))))
}

/// Runs one seed and tells its story.
pub fn trace_seed(seed: u64) -> (Vec<String>, Result<(), Violation>) {
    trace_selected(seed, None)
}

/// As [`trace_seed`], with all scenarios or `only` one.
pub fn trace_selected(seed: u64, only: Option<Scenario>) -> (Vec<String>, Result<(), Violation>) {
    let mut world = World::new(seed, true);
    let result = catch_unwind(AssertUnwindSafe(|| run_scenarios(seed, only, &mut world)));
    (world.story.take().unwrap_or_default(), result.unwrap_or_else(|panic| Err(panicked(&*panic))))
}

/// Runs seeds on `jobs` threads, each of which does `begin` first; stops after `failures_max` failures.
pub fn run_seeds(seeds: &[u64], jobs: usize, failures_max: usize, begin: impl Fn() + Sync) -> Report {
    run_selected(seeds, None, jobs, failures_max, begin)
}

/// As [`run_seeds`], with all scenarios or `only` one.
pub fn run_selected(
    seeds: &[u64],
    only: Option<Scenario>,
    jobs: usize,
    failures_max: usize,
    begin: impl Fn() + Sync,
) -> Report {
    let (next, failed) = (AtomicUsize::new(0), AtomicUsize::new(0));
    let work = || {
        begin();
        let mut report = Report::default();
        while failed.load(Ordering::Relaxed) < failures_max
            && let Some(seed) = seeds.get(next.fetch_add(1, Ordering::Relaxed))
        {
            let (counts, result) = run_quietly(*seed, only);
            report.seeds += 1;
            report.counts.add(counts);
            if let Err(violation) = result {
                failed.fetch_add(1, Ordering::Relaxed);
                report.failures.push(Failure { seed: *seed, violation });
            }
        }
        report
    };
    let mut sum = Report::default();
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..jobs.max(1)).map(|_| scope.spawn(work)).collect();
        for worker in workers {
            let report = worker.join().expect("a panic in a seed is caught where the seed runs");
            sum.seeds += report.seeds;
            sum.counts.add(report.counts);
            sum.failures.extend(report.failures);
        }
    });
    sum.failures.sort_by_key(|failure| failure.seed);
    sum
}

fn run_scenarios(seed: u64, only: Option<Scenario>, world: &mut World) -> Result<(), Violation> {
    let scenarios = if only.is_some() { only.as_slice() } else { Scenario::value_variants() };
    scenarios.iter().try_for_each(|scenario| match scenario {
        Scenario::Replication => world.run(),
        Scenario::Clocks => clocks::run(seed, world.story.as_mut()).map(drop),
        Scenario::Assignment => assignment::run(seed, world.story.as_mut()).map(drop),
        Scenario::Compaction => compaction::run(seed, world.story.as_mut()).map(drop),
        Scenario::Handover => handover::run(seed, world.story.as_mut()).map(drop),
        Scenario::Links => links::run(seed, world.story.as_mut()).map(drop),
        Scenario::Liveness => liveness::run(seed, world.story.as_mut()).map(drop),
        Scenario::Outage => outage::run(seed, &mut world.counts.outages, world.story.as_mut()),
        Scenario::Pauses => assignment::run_with_operator(seed, world.story.as_mut()).map(drop),
        Scenario::Producers => producers::run(seed, world.story.as_mut()).map(drop),
        Scenario::Schemas => schemas::run(seed, world.story.as_mut()).map(drop),
        Scenario::Rejoin => rejoin::run(seed, world.story.as_mut()).map(drop),
        Scenario::Retention => retention::run(seed, world.story.as_mut()).map(drop),
        Scenario::Shares => shares::run(seed, world.story.as_mut()).map(drop),
        Scenario::Starts => starts::run(seed, world.story.as_mut()).map(drop),
        Scenario::Streams => assignment::streams::run(seed, world.story.as_mut()).map(drop),
        Scenario::Tiering => tiering::run(seed, world.story.as_mut()).map(drop),
        Scenario::Transactions => transactions::run(seed, world.story.as_mut()).map(drop),
        Scenario::Undeletion => undeletion::run(seed, world.story.as_mut()).map(drop),
    })
}

pub(crate) fn panicked(panic: &(dyn std::any::Any + Send)) -> Violation {
    let text = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref::<&str>().copied());
    Violation { invariant: 0, message: format!("panic: {}", text.unwrap_or("without words")) }
}
