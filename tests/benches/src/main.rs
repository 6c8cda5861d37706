//! Measures a Thalweg node beside Apache Kafka and other peers, which it starts.

mod aims;
mod chart;
mod document;
mod experiments;
mod load;
mod machine;
mod process;
mod report;
mod servers;
mod stats;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use clap::{Parser, ValueEnum};

use aims::Judged;
use experiments::{Bench, Experiment, Pairs};
use report::{Report, print, progress};
use servers::Software;

/// Measures a Thalweg node beside Apache Kafka and other peers, which are started here.
///
/// Markdown and the aims go to standard output, progress to standard error. Only 127.0.0.1 is used.
#[derive(Debug, Parser)]
struct Options {
    /// The thalweg binary, a release build.
    #[arg(long)]
    binary: Option<PathBuf>,
    /// How the binary was built, such as "dist, with LTO", for the page. By default, its folder in Cargo's target.
    #[arg(long, requires = "binary")]
    build: Option<String>,
    /// Only loads whose description holds this, where an experiment has several.
    #[arg(long, conflicts_with = "write")]
    load: Option<String>,
    /// How often each figure is taken; the median is shown, with least and greatest.
    #[arg(long, default_value_t = 3)]
    runs: usize,
    /// The length of a measurement with stock clients or transactions. By default, 30 for `stock` and `replicas`, 5 for
    /// `pipelines`, else 2.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=600))]
    seconds: Option<u32>,
    /// Small sizes and almost no warm-up, to check that the experiments work.
    #[arg(long, conflicts_with = "write")]
    quick: bool,
    /// The folder tests/benches/peers, which provides the peers and the stock clients.
    #[arg(long)]
    peers: Option<PathBuf>,
    /// Only these experiments. May be repeated.
    #[arg(long)]
    only: Vec<Experiment>,
    /// Where data goes while measuring; must be on a disk.
    #[arg(long, default_value_os_t = std::env::temp_dir())]
    dir: PathBuf,
    /// Replaces the sections of this page, each as soon as it is measured.
    #[arg(long)]
    write: Option<PathBuf>,
    #[command(flatten)]
    metadata: experiments::MetadataSize,
}

fn main() -> Result<()> {
    let options = Options::parse();
    ensure!(
        !machine::is_memory_only(&options.dir)?,
        "{} is in memory, so syncing would measure nothing; name a directory on a disk with --dir",
        options.dir.display()
    );
    machine::raise_file_limit()?;
    let is_wanted = |one: &Experiment| options.only.is_empty() || options.only.contains(one);
    let wanted: Vec<Experiment> = Experiment::value_variants().iter().copied().filter(is_wanted).collect();
    let dir = tempfile::Builder::new().prefix("thalweg-bench-").tempdir_in(&options.dir)?;
    let software = match &options.peers {
        None => Software::default(),
        Some(folder) => Software::fetch(folder, &Experiment::software(&wanted)),
    };
    let write = |report: &Report| -> Result<()> {
        let Some(page) = &options.write else { return Ok(()) };
        ensure!(report.failed_rows.is_empty(), "a table with missing rows is not written");
        machine::await_idle()?;
        document::rewrite(page, report)
    };
    let binary = options.binary.as_deref();
    let build = options.build.clone().or_else(|| machine::cargo_profile(binary?));
    let built = binary.zip(build.as_deref());
    let mut report = Report::default();
    machine::describe(&mut report, binary, build.as_deref(), dir.path(), &software.versions(), options.runs)?;
    let mut bench = Bench::start(binary, software, dir.path(), options.runs, options.quick)?;
    if options.write.is_some() {
        ensure!(built.is_some(), "--write needs --binary, and --build unless it is in Cargo's target folder");
        check_fit_to_publish(&options, &wanted, dir.path())?;
    }
    // A partial run leaves the page's section about the machine alone, so each of its sections names its own machine.
    let origin = if options.only.is_empty() {
        write(&report)?;
        None
    } else {
        built.map(|(binary, build)| machine::origin(binary, build)).transpose()?
    };
    bench.turn = Duration::from_secs(options.seconds.unwrap_or(2).into());
    bench.long_turn = Duration::from_secs(options.seconds.unwrap_or(LONG_TURN_S).into());
    bench.pipeline_turn = Duration::from_secs(options.seconds.unwrap_or(5).into());
    bench.load = options.load;
    bench.metadata = options.metadata;

    let (mut pairs, mut judged, mut failed) = (Pairs::default(), Judged::default(), Vec::new());
    for (index, experiment) in wanted.iter().enumerate() {
        let (began, name, mut report) = (Instant::now(), experiment.name(), Report::default());
        let result = measure(*experiment, &mut bench, &mut pairs, &mut report);
        if let (Ok(()), Some(origin)) = (&result, &origin) {
            report.paragraph(origin);
        }
        if let Err(error) = result.and_then(|()| write(&report)) {
            progress(&format!("the experiment {name} failed: {error:?}"));
            failed.push(name.clone());
        }
        failed.extend(report.failed_rows.iter().map(|row| format!("{name} ({row})")));
        print(&report.judged.rows());
        judged.append(report.judged);
        pairs.keep_for(&wanted[index + 1..]);
        progress(&format!("the experiment {name} took {:.0?}", began.elapsed()));
    }
    print(&format!("## Aims\n\n| aim | figure | |\n|---|---|---|\n{}", judged.rows()));
    bench.stop()?;
    ensure!(failed.is_empty(), "not measured: {}; the reasons stand above", failed.join(", "));
    Ok(())
}

/// The node in `dir` has started.
fn check_fit_to_publish(options: &Options, wanted: &[Experiment], dir: &Path) -> Result<()> {
    ensure!(
        options.seconds.is_none_or(|seconds| seconds >= LONG_TURN_S),
        "--write needs --seconds {LONG_TURN_S} or more"
    );
    let greeting = std::fs::read_to_string(dir.join("thalweg/log")).context("--write needs --binary")?;
    ensure!(!greeting.contains("this is a development build"), "--write needs a release build of the node");
    ensure!(
        !cfg!(debug_assertions) || wanted.iter().all(|one| one.has_external_load()),
        "--write needs a release build of this program for these experiments: run `make bench`"
    );
    machine::await_idle()
}

/// A panic becomes an error, so that the later experiments still run.
fn measure(experiment: Experiment, bench: &mut Bench, pairs: &mut Pairs, report: &mut Report) -> Result<()> {
    if experiment == Experiment::Paper {
        bench.prepare_targets()?;
    }
    catch_unwind(AssertUnwindSafe(|| experiment.run(bench, pairs, report))).map_err(|_| anyhow!("it panicked"))?
}

const LONG_TURN_S: u32 = 30;
