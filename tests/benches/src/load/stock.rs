//! The stock load: four producers with default settings, keyed records of 1 KiB, and a consumer at the tail.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::{FranzGo, Target};
use crate::machine::disk_flushes;
use crate::report::progress;

#[derive(Clone, Debug)]
pub(crate) struct StockLoad {
    pub client: FranzGo,
    pub topic: String,
    /// Of the topic, each `key=value`.
    pub settings: Vec<String>,
    /// Records a second of all producers; 0 for no limit.
    pub rate: u32,
    /// How long records flow before the measurement.
    pub lead: Duration,
    pub duration: Duration,
    /// Flags of the franz-go program that change the producers or their records, separated by spaces.
    pub producer_flags: String,
}

/// The figures of one run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample {
    pub records_per_s: f64,
    pub worst_second_records: f64,
    /// From the time a record was due until a consumer has it.
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub p999_ms: f64,
    /// Of one core, for all nodes.
    pub cpu_percent: f64,
}

impl StockLoad {
    /// Creates the topic, with a replica on each node.
    pub(crate) fn create(&self, target: &Target, partition_count: u32) -> Result<()> {
        let flags =
            format!("-topic={} -partitions={partition_count} -replicas={}", self.topic, target.processes.0.len());
        let flags = self.settings.iter().fold(flags, |flags, setting| format!("{flags} -set={setting}"));
        self.client.run::<0>(target, "create", &flags).map(drop)
    }

    pub(crate) fn remove(&self, target: &Target) -> Result<()> {
        self.client.run::<0>(target, "remove", &format!("-topic={}", self.topic)).map(drop)
    }

    /// Creates the topic on each target for the time of `measure`, and removes it even after a failure.
    pub(crate) fn with_topic<T>(
        &self,
        targets: &[Target],
        partition_count: u32,
        measure: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        let result =
            targets.iter().try_for_each(|target| self.create(target, partition_count)).and_then(|()| measure());
        for target in targets {
            if let Err(error) = self.remove(target) {
                progress(&format!("{} was not removed: {error}", self.topic));
            }
        }
        result
    }

    pub(crate) fn measure(&self, target: &Target) -> Result<Sample> {
        let StockLoad { topic, rate, producer_flags, .. } = self;
        let (lead, duration) = (self.lead.as_millis(), self.duration.as_millis());
        let flags = format!("-topic={topic} -rate={rate} -lead={lead}ms -duration={duration}ms {producer_flags}");
        let (figures, (cpu_percent, flushes_per_s)) = self.client.watch(
            (target, "stock", &flags),
            |_| Ok((Instant::now(), target.processes.cpu()?, disk_flushes())),
            |(began, cpu, flushes)| {
                let (cpu, took) = (target.processes.cpu()?.since(cpu), began.elapsed());
                Ok((100.0 * cpu.div_duration_f64(took), (disk_flushes() - flushes) as f64 / took.as_secs_f64()))
            },
        )?;

        let [records_per_s, p50_ms, p99_ms, _acknowledged_p99_ms, _batches_per_s, p999_ms, worst_second_records] =
            figures;
        progress(&format!(
            "{topic} on {}: {records_per_s} records/s, p99 {p99_ms} ms, CPU {cpu_percent:.1} %, {flushes_per_s:.0} disk flushes/s",
            target.name
        ));
        Ok(Sample { records_per_s, worst_second_records, p50_ms, p99_ms, p999_ms, cpu_percent })
    }
}
