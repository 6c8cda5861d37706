//! The log cleaner: its speed beside Kafka's, and its memory with more keys than its map holds.

use std::time::Duration;

use anyhow::{Result, anyhow};

use super::{Bench, Node, in_turn};
use crate::aims::Aim;
use crate::load::{FranzGo, Target};
use crate::machine::settle_disks;
use crate::report::{Report, Table, progress};
use crate::servers::{Cluster, Kafka, Thalweg};
use crate::stats::{Series, number};

pub fn speed(bench: &Bench, node: &Node, report: &mut Report) -> Result<()> {
    let client = bench.franz_go()?;
    let key_count = if bench.quick { 25_000 } else { 1_000_000 };
    let log = Log { key_count, record_count: 4 * key_count, value_bytes: 100 };
    report.section("cleaning", "Compaction speed");
    report.paragraph(&format!(
        "{} The time runs from setting `cleanup.policy=compact` until a client sees that the last superseded record is \
         gone. MB/s counts the log's size before cleaning; the log is in the page cache. Each system is one node with \
         its defaults and `{BACKOFF}`, and cleans one such log as a warm-up.",
        log.describe()
    ));
    let folder = tempfile::tempdir_in(&bench.dir)?;
    let mut clusters = vec![Thalweg::start_with(&node.binary, &folder.path().join("thalweg"), &[BACKOFF])?.0];
    if let Ok(kafka) = bench.software.get("kafka") {
        clusters.push(Kafka::start_with(kafka, &folder.path().join("kafka"), 1, &[BACKOFF])?);
    }
    for cluster in &clusters {
        clean_once(&client, &cluster.target(), &log.flags("warm-up"))?;
    }
    let mut all = vec![<[Series; 3]>::default(); clusters.len()];
    for run in 0..bench.runs {
        in_turn(run, clusters.iter().zip(&mut all), |(cluster, columns)| {
            let figures = clean_once(&client, &cluster.target(), &log.flags(&format!("run-{run}")))?;
            columns.iter_mut().zip(figures).for_each(|(series, figure)| series.push(figure));
            Ok(())
        })?;
    }
    let mut table = Table::new(&["system", "log, MB", "MB/s", "CPU s per GB"]);
    for (cluster, [size, rate, cpu]) in clusters.iter().zip(&all) {
        table.row(vec![cluster.target().name, number(size.median()), rate.show(), cpu.show()]);
    }
    report.table(&table);
    if let [[_, ours, _], [_, kafka, _]] = all.as_slice() {
        report.judge(&Aim::CLEANING, &format!("{key_count} keys"), ours.median() / kafka.median());
    }
    clusters.into_iter().try_for_each(Cluster::kill)
}

/// The log's size in MB, MB/s, and CPU seconds per GB.
fn clean_once(client: &FranzGo, target: &Target, flags: &str) -> Result<[f64; 3]> {
    progress(&format!("cleaning on {}: {flags}", target.name));
    let [bytes] = client.run(target, "fill", flags)?;
    settle_disks();
    let before = target.processes.cpu()?;
    let [seconds] = client.run(target, "clean", flags)?;
    let cpu = target.processes.cpu()?.since(before);
    let [] = client.run(target, "verify", flags)?;
    Ok([bytes / 1e6, bytes / 1e6 / seconds, cpu.as_secs_f64() / (bytes / 1e9)])
}

pub fn memory(bench: &Bench, node: &Node, report: &mut Report) -> Result<()> {
    let client = bench.franz_go()?;
    let key_count = if bench.quick { 200_000 } else { 50_000_000 };
    let log = Log { key_count, record_count: key_count + key_count / 10, value_bytes: 8 };
    report.section("keys", "Compaction memory");
    report.paragraph(&format!(
        "{} One run on one Thalweg node with its defaults and `{BACKOFF}`. The node restarts before it cleans, so that \
         the cleaner cannot reuse memory freed by producing. *Growth* is the peak of the whole process's anonymous \
         memory, sampled every {SAMPLE_INTERVAL:?}, minus its value before cleaning. *Peak resident* is the kernel's \
         `VmHWM`, which includes the program file.",
        log.describe()
    ));
    let (folder, flags) = (tempfile::tempdir_in(&bench.dir)?, log.flags("keys"));
    progress(&format!("writing {key_count} keys"));
    let (cluster, _) = Thalweg::start(&node.binary, folder.path())?;
    let [bytes] = client.run(&cluster.target(), "fill", &flags)?;
    cluster.stop()?;

    progress("cleaning");
    let (cluster, _) = Thalweg::start_with(&node.binary, folder.path(), &[BACKOFF])?;
    let target = cluster.target();
    settle_disks();
    let before = target.processes.memory()?.anonymous;
    let mut peak = before;
    let [seconds] = std::thread::scope(|scope| {
        let cleaning = scope.spawn(|| client.run(&target, "clean", &flags));
        while !cleaning.is_finished() {
            peak = peak.max(target.processes.memory()?.anonymous);
            std::thread::sleep(SAMPLE_INTERVAL);
        }
        cleaning.join().map_err(|_| anyhow!("the client's thread panicked"))?
    })?;
    let resident = target.processes.memory()?.peak;
    progress("checking the result");
    let [] = client.run(&target, "verify", &flags)?;

    let [before, growth, resident] = [before, peak - before, resident].map(|bytes| bytes as f64 / f64::from(1 << 20));
    let mut table = Table::new(&["log, MB", "seconds", "anonymous before, MiB", "growth, MiB", "peak resident, MiB"]);
    table.row([bytes / 1e6, seconds, before, growth, resident].map(number).to_vec());
    report.table(&table);
    if !bench.quick {
        report.judge(&Aim::CLEANER_MEMORY, "growth of the process", growth);
    }
    cluster.kill()
}

/// The contents of the partition to clean.
struct Log {
    key_count: u64,
    record_count: u64,
    value_bytes: u64,
}

impl Log {
    fn flags(&self, topic: &str) -> String {
        let Log { key_count, record_count, value_bytes } = self;
        format!("-topic={topic} -keys={key_count} -records={record_count} -value-bytes={value_bytes}")
    }

    fn describe(&self) -> String {
        let Log { key_count, record_count, value_bytes } = self;
        format!(
            "franz-go writes {record_count} records to one partition: each of {key_count} keys once, then random ones \
             among them. Keys have 8 bytes and values {value_bytes}, in uncompressed batches of up to 64 KiB. After \
             cleaning, a consumer checks that exactly the last record of each key remains."
        )
    }
}

/// An idle cleaner's default sleep would be most of the measured time.
const BACKOFF: &str = "log.cleaner.backoff.ms=20";
const SAMPLE_INTERVAL: Duration = Duration::from_millis(5);
