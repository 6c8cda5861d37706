//! Producers' latency while a consumer replays a log that is not in memory.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use rustix::fs::Advice;
use thalweg_model::Durability;

use super::pair::Pair;
use super::{Bench, FIXED_RATE, FIXED_RATE_BYTES, series};
use crate::aims::Aim;
use crate::load::{Batch, Limits, ProduceLoad, StockLoad, Target, Topic, Wanted, produce, read_once};
use crate::report::{Report, Table};

pub fn run(bench: &Bench, pair: &Pair, report: &mut Report) -> Result<()> {
    let (load, targets) = (bench.stock_load("beside-replay", FIXED_RATE)?, pair.targets());
    let logs = targets.iter().map(|target| OldLog::fill(bench, target)).collect::<Result<Vec<_>>>()?;
    let (alone, beside) = load.with_topic(&targets, 12, || {
        let alone = bench.turns(FIXED_RATE_BYTES, &targets, |target| load.measure(target))?;
        Ok((alone, bench.turns(bench.top_rate_bytes(), &logs, |log| log.replay_beside(&load, pair.folder()))?))
    })?;
    logs.into_iter().try_for_each(|log| log.topic.delete(log.target))?;
    report.section("replay", "A replay from disk");
    report.paragraph(&format!(
        "The stock load at 10,000 records a second on one node with 12 partitions. Meanwhile one consumer reads {} MiB of \
         another topic as fast as it can, and that log is dropped from the page cache before each pass. Here latency ends at \
         the producer's acknowledgement.",
        bench.limits().bytes >> 20
    ));
    let mut table = Table::new(&["system", "p99 alone, ms", "p99 during the replay, ms", "read from disk, MB/s"]);
    let mut medians = Vec::new();
    for ((target, alone), beside) in targets.iter().zip(alone).zip(beside) {
        let (alone, during) = (series(&alone, |run| run.acknowledged_p99_ms), series(&beside, |run| run.p99_ms));
        table.row(vec![target.name.clone(), alone.show(), during.show(), series(&beside, |run| run.mb_per_s).show()]);
        medians.push((alone.median(), during.median()));
    }
    report.table(&table);
    if let [(alone, during), (_, kafka)] = medians[..] {
        report.judge(&Aim::REPLAY, "1 x 12", during / kafka);
        report.judge(&Aim::REPLAY_GOAL, "1 x 12", during / alone);
    }
    Ok(())
}

struct OldLog<'a> {
    target: &'a Target,
    topic: Topic,
    end_offset: i64,
}

struct Replayed {
    /// Of the producers.
    p99_ms: f64,
    /// The broker's reads from the disk, which show that the log was not in memory.
    mb_per_s: f64,
}

impl<'a> OldLog<'a> {
    fn fill(bench: &Bench, target: &'a Target) -> Result<OldLog<'a>> {
        let batch = Batch::of(1024, 128 << 10)?;
        let topic = Topic::create(target, TOPIC, Wanted::single(Durability::Replicated), &batch)?;
        let limits = Limits { duration: Duration::from_secs(60), ..bench.limits() };
        produce(target, &topic, &ProduceLoad { in_flight: 16, limits, ..ProduceLoad::one_request_each(&batch, 1) })?;
        Ok(OldLog { target, end_offset: topic.end_offset()?, topic })
    }

    fn replay_beside(&self, load: &StockLoad, folder: &Path) -> Result<Replayed> {
        let broker = self.target.processes.0[0];
        evict(folder)?;
        let (sample, mb_per_s) = load.measure_beside(self.target, || {
            let (began, before) = (Instant::now(), broker.disk_read_bytes()?);
            loop {
                read_once(&self.topic, self.end_offset, began + load.duration)?;
                if began.elapsed() >= load.duration {
                    return Ok((broker.disk_read_bytes()? - before) as f64 / 1e6 / began.elapsed().as_secs_f64());
                }
                evict(folder)?;
            }
        })?;
        Ok(Replayed { p99_ms: sample.acknowledged_p99_ms, mb_per_s })
    }
}

/// Drops the old log of both systems from the page cache. Its pages must have been written back.
fn evict(folder: &Path) -> Result<()> {
    let is_log = folder.ends_with(format!("{TOPIC}-0"));
    // A broker may remove the folder of a deleted topic meanwhile.
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let path = entry.path();
        if is_log && path.extension().is_some_and(|extension| extension == "log") {
            rustix::fs::fadvise(fs::File::open(&path)?, 0, None, Advice::DontNeed)?;
        } else if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            evict(&path)?;
        }
    }
    Ok(())
}

const TOPIC: &str = "replayed";
