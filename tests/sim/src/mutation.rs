//! Runs a mutant of the [zoo](crate::zoo), and judges whether it is detected.

use std::collections::BTreeMap;
use std::panic::catch_unwind;
use std::path::Path;
use std::{fmt, fs};

use anyhow::{Context, Result};

use crate::run::{self, Failure, Scenario};
use crate::zoo::{self, Detector, Mutant};

/// The result of running one mutant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// This seed fails only with the mutant.
    BySeed(Failure),
    /// Its script fails only with the mutant, with this message.
    ByScript(String),
    /// No seed failed, because of this second rule.
    Covered(&'static str),
    Survived,
    /// The seed or script also fails without the mutant, and so proves nothing.
    Broken(String),
}

impl Finding {
    pub fn is_failure(&self) -> bool {
        matches!(self, Finding::Survived | Finding::Broken(_))
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Finding::BySeed(found) => write!(f, "seed {}, invariant {}", found.seed, found.violation.invariant),
            Finding::ByScript(message) => write!(f, "script, {}", message.lines().next().unwrap_or_default()),
            Finding::Covered(rule) => write!(f, "covered by {rule}"),
            Finding::Survived => f.write_str("SURVIVES"),
            Finding::Broken(message) => write!(f, "FAILS WITHOUT THE MUTANT: {message}"),
        }
    }
}

/// Runs the mutant's script, or `seeds` in their order on `jobs` threads until one detects it.
pub fn judge(mutant: &Mutant, seeds: &[u64], jobs: usize) -> Finding {
    match mutant.detector {
        Detector::Seed(scenario) => search(mutant, scenario, seeds, jobs).unwrap_or(Finding::Survived),
        Detector::Script(script) => run_script(mutant, script),
        Detector::SecondRule(scenario, rule) => {
            let seeds = &seeds[..seeds.len().min(COVERED_SEEDS_MAX)];
            search(mutant, scenario, seeds, jobs).unwrap_or(Finding::Covered(rule))
        }
    }
}

fn search(mutant: &Mutant, scenario: Scenario, seeds: &[u64], jobs: usize) -> Option<Finding> {
    let failures = |seeds: &[u64], chosen: Option<&Mutant>| {
        run::run_selected(seeds, Some(scenario), jobs, usize::MAX, || choose(chosen)).failures
    };
    let is_expected =
        |found: &Failure| mutant.invariants.is_empty() || mutant.invariants.contains(&found.violation.invariant);

    // The first seed is the recorded one, and usually the only one that has to run.
    let (first, rest) = seeds.split_at_checked(1)?;
    let batches = std::iter::once(first).chain(rest.chunks(jobs.max(1)));
    let found = batches.flat_map(|batch| failures(batch, Some(mutant))).find(is_expected)?;

    Some(match failures(&[found.seed], None).pop() {
        Some(Failure { seed, violation }) => Finding::Broken(format!("seed {seed}: {violation}")),
        None => Finding::BySeed(found),
    })
}

fn run_script(mutant: &Mutant, script: fn()) -> Finding {
    let [mutated, plain] = [Some(mutant), None].map(|chosen| {
        choose(chosen);
        catch_unwind(script).err().map(|panic| run::panicked(&*panic).message)
    });
    match plain {
        Some(message) => Finding::Broken(message),
        None => mutated.map_or(Finding::Survived, Finding::ByScript),
    }
}

/// Switches the mutant's rules off for this thread, and all others on.
#[cfg(feature = "mutants")]
pub fn choose(mutant: Option<&Mutant>) {
    thalweg_model::mutant::choose(mutant.map_or(&[], |mutant| mutant.switches));
}

/// This build has no switches.
#[cfg(not(feature = "mutants"))]
pub fn choose(_: Option<&Mutant>) {}

/// Reads the recorded seed of each mutant, by its name.
///
/// # Errors
/// The file is unreadable, or a line is not a mutant of the zoo with a seed.
pub fn read_seeds(path: &Path) -> Result<BTreeMap<String, u64>> {
    let text = fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    let parse = |line: &str| {
        let (name, seed) = line.split_once(' ')?;
        Some((zoo::find(name)?.name(), seed.parse::<u64>().ok()?))
    };
    text.lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .map(|line| parse(line).with_context(|| format!("{}: '{line}' is not a mutant and a seed", path.display())))
        .collect()
}

/// Replaces the file that [`read_seeds`] reads.
///
/// # Errors
/// The file cannot be written.
pub fn write_seeds(path: &Path, seeds: &BTreeMap<String, u64>) -> Result<()> {
    let lines: Vec<String> = seeds.iter().map(|(name, seed)| format!("{name} {seed}\n")).collect();
    fs::write(path, format!("{SEEDS_HEADER}\n{}", lines.concat()))
        .with_context(|| format!("cannot write {}", path.display()))
}

/// No seed is expected to detect a covered mutant, so its search would always run to the end.
const COVERED_SEEDS_MAX: usize = 20;
const SEEDS_HEADER: &str = "# A seed that detects each mutant. `thalweg-sim --mutants --record` writes this file.";
