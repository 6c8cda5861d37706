//! Runs seeds; tells the story of one.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

use anyhow::{Context, Result};
use clap::Parser;
use thalweg_sim::mutation::{self, Finding};
use thalweg_sim::run::{self, Report, Scenario};
use thalweg_sim::zoo::{self, Mutant, ZOO};

/// Simulates whole clusters, one a seed, and checks every invariant of replication at every step.
#[derive(Debug, Parser)]
struct Arguments {
    /// How many seeds to run. With --mutants: how many to search for each mutant, by default 20000.
    #[arg(long, default_value_t = 1_000, default_value_if("mutants", "true", "20000"))]
    seeds: u64,
    /// The first seed; without it the kept seeds run first, then those from 1 on.
    #[arg(long)]
    from: Option<u64>,
    /// Runs only this scenario of each seed, or only its mutants.
    #[arg(long)]
    only: Option<Scenario>,
    /// Threads.
    #[arg(long, default_value_t = 2)]
    jobs: usize,
    /// Runs this seed alone and tells its story.
    #[arg(long)]
    replay: Option<u64>,
    /// Of the story, only the last so many lines.
    #[arg(long)]
    tail: Option<usize>,
    /// Checks that every mutant is detected by a seed or a script, or covered by a second rule.
    #[arg(long, conflicts_with = "replay")]
    mutants: bool,
    /// The file with the seed to try first for each mutant.
    #[arg(long, value_name = "FILE", default_value = "tests/sim/seeds/mutants.txt")]
    mutant_seeds: PathBuf,
    /// Saves the detecting seeds in that file.
    #[arg(long, requires = "mutants")]
    record: bool,
    /// Runs with this mutant. With --mutants: checks only this one.
    #[arg(long)]
    mutant: Option<String>,
    /// Stops after so many failures.
    #[arg(long, default_value_t = 10)]
    failures: usize,
}

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    // A panic in a machine is reported with its seed, below.
    std::panic::set_hook(Box::new(|_| {}));
    let chosen = arguments.mutant.as_deref().map(chosen).transpose()?;
    let begin = || mutation::choose(chosen);
    begin();
    if let Some(seed) = arguments.replay {
        let (story, result) = run::trace_selected(seed, arguments.only);
        let skipped = arguments.tail.map_or(0, |tail| story.len().saturating_sub(tail));
        for line in story.iter().skip(skipped) {
            println!("{line}");
        }
        return Ok(verdict(result.is_ok()));
    }
    let mut seeds = if arguments.from.is_none() { thalweg_sim::kept_seeds() } else { Vec::new() };
    let first = arguments.from.unwrap_or(1);
    let end = first.checked_add(arguments.seeds).context("there are not so many seeds")?;
    seeds.extend(first..end);
    if arguments.mutants {
        return Ok(verdict(run_mutants(&arguments, chosen, &seeds)?));
    }
    let started = Instant::now();
    let report = run::run_selected(&seeds, arguments.only, arguments.jobs, arguments.failures, begin);
    print_report(&report, started.elapsed().as_secs_f64());
    Ok(verdict(report.failures.is_empty()))
}

/// Prints a line for each selected mutant; returns whether all are detected or covered.
fn run_mutants(arguments: &Arguments, chosen: Option<&Mutant>, seeds: &[u64]) -> Result<bool> {
    anyhow::ensure!(cfg!(feature = "mutants"), "{NO_MUTANTS}");
    let mut recorded = mutation::read_seeds(&arguments.mutant_seeds)?;
    let mut mutants = chosen.map_or(ZOO, std::slice::from_ref).to_vec();
    mutants.retain(|mutant| arguments.only.is_none() || mutant.scenario() == arguments.only);
    anyhow::ensure!(!mutants.is_empty(), "no selected mutant runs in this scenario");

    let (mut failed, mut covered_count, mut searched_count) = (Vec::new(), 0, 0);
    for mutant in &mutants {
        let name = mutant.name();
        let seeds: Vec<u64> = recorded.get(&name).into_iter().chain(seeds).copied().collect();
        let finding = mutation::judge(mutant, &seeds, arguments.jobs);
        println!("{name:<48} {finding}");

        covered_count += usize::from(matches!(finding, Finding::Covered(_)));
        if finding.is_failure() {
            failed.push(mutant);
        } else if let Finding::BySeed(found) = finding
            && recorded.insert(name, found.seed) != Some(found.seed)
        {
            searched_count += 1;
            // An interrupted search keeps what it has found.
            if arguments.record {
                mutation::write_seeds(&arguments.mutant_seeds, &recorded)?;
            }
        }
    }

    let detected_count = mutants.len() - covered_count - failed.len();
    println!("{} mutants: {detected_count} detected, {covered_count} covered, {} failed", mutants.len(), failed.len());
    for mutant in &failed {
        println!("    {}: {}", mutant.name(), mutant.deletes);
    }
    if searched_count > 0 && !arguments.record {
        println!("{searched_count} needed a search; --record saves their seeds");
    }
    Ok(failed.is_empty())
}

fn chosen(name: &str) -> Result<&'static Mutant> {
    anyhow::ensure!(cfg!(feature = "mutants"), "{NO_MUTANTS}");
    zoo::find(name).with_context(|| format!("there is no mutant '{name}'"))
}

fn print_report(report: &Report, seconds: f64) {
    for failure in &report.failures {
        println!("seed {}: {}", failure.seed, failure.violation);
        println!("    cargo run -p thalweg-sim -- --replay {}", failure.seed);
    }
    let counts = &report.counts;
    if counts.outages.acked > 0 {
        println!("by followers' grants: {:?}", counts.outages);
    }
    // Only the scenario of replication has these counts.
    if counts.events == 0 {
        return println!("{} seeds, {} violations; {seconds:.1} s", report.seeds, report.failures.len());
    }
    let simulated = counts.simulated_ns as f64 / 1e9;
    println!(
        "{} seeds, {} violations; {:.1} simulated hours, {} faults, {} elections, {} records committed, {} batches acknowledged",
        report.seeds,
        report.failures.len(),
        simulated / 3600.0,
        counts.faults,
        counts.elections,
        counts.committed,
        counts.acked,
    );
    println!(
        "{:.1} s; {:.1} seeds/s, {:.0} times real time, {:.1} million events/s",
        seconds,
        report.seeds as f64 / seconds,
        simulated / seconds,
        counts.events as f64 / seconds / 1e6,
    );
}

fn verdict(is_good: bool) -> ExitCode {
    if is_good { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

const NO_MUTANTS: &str = "this build has no mutants; build it with `make sim-build` or --features mutants";
