//! The work that every client does, and its measurement.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::time::{ClockId, clock_gettime};

pub struct Load {
    pub brokers: String,
    pub topic: String,
    pub group: String,
    pub value: &'static [u8],
    pub record_count_max: u64,
    pub duration_max: Duration,
}

impl Load {
    /// Sends records, awaits the acknowledgement of each, and prints the result.
    pub async fn produce<Delivery>(
        &self,
        send: impl AsyncFn() -> Result<Delivery>,
        wait: impl AsyncFn(Delivery) -> Result<()>,
    ) -> Result<()> {
        // The first record waits for connections, metadata and the producer id.
        wait(send().await?).await?;
        let mut meter = Meter::new(self);
        meter.count();

        let pending_count_max = PENDING_COUNT_MAX.min(PENDING_BYTES_MAX / self.value.len().max(1));
        let mut pending = VecDeque::with_capacity(pending_count_max);
        while !meter.is_done() {
            if pending.len() == pending_count_max
                && let Some(oldest) = pending.pop_front()
            {
                wait(oldest).await?;
            }
            pending.push_back(send().await?);
            meter.count();
        }

        for delivery in pending {
            wait(delivery).await?;
        }
        meter.report()
    }
}

/// Counts records, and measures from the first one.
pub struct Meter<'a> {
    load: &'a Load,
    record_count: u64,
    /// By partition.
    next_offsets: Vec<i64>,
    began: Instant,
    cpu_before: Duration,
    is_time_up: bool,
}

impl Meter<'_> {
    pub fn new(load: &Load) -> Meter<'_> {
        let (began, cpu_before) = (Instant::now(), process_cpu());
        Meter { load, record_count: 0, next_offsets: Vec::new(), began, cpu_before, is_time_up: false }
    }

    /// Counts a consumed record. Fails unless it is the next one of its partition and has the right size.
    pub fn receive(&mut self, partition: i32, offset: i64, value: Option<&[u8]>) -> Result<()> {
        let partition = usize::try_from(partition)?;
        if partition >= self.next_offsets.len() {
            self.next_offsets.resize(partition + 1, 0);
        }
        let next = &mut self.next_offsets[partition];
        ensure!(offset == *next, "partition {partition} gave offset {offset} in place of {next}");
        ensure!(value.map(<[u8]>::len) == Some(self.load.value.len()), "a value has the wrong size");

        *next += 1;
        self.count();
        Ok(())
    }

    fn count(&mut self) {
        if self.record_count == 0 {
            (self.began, self.cpu_before) = (Instant::now(), process_cpu());
        }
        self.record_count += 1;
        if self.record_count.is_multiple_of(RECORDS_PER_CLOCK_READ) {
            self.is_time_up = self.began.elapsed() >= self.load.duration_max;
        }
    }

    pub fn is_done(&self) -> bool {
        self.is_time_up || self.record_count >= self.load.record_count_max
    }

    pub fn report(self) -> Result<()> {
        let seconds = self.began.elapsed().as_secs_f64();
        let cpu_seconds = (process_cpu() - self.cpu_before).as_secs_f64();
        let status = std::fs::read_to_string("/proc/self/status")?;
        let peak_kib = status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1).context("no VmHWM")?;
        println!("records={} seconds={seconds} cpu_seconds={cpu_seconds} peak_kib={peak_kib}", self.record_count);
        Ok(())
    }
}

/// User and system time of all threads.
fn process_cpu() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().expect("CPU time is not negative")
}

/// Unacknowledged records stay within the default buffer of each client, because two of them refuse more.
const PENDING_COUNT_MAX: usize = 50_000;
const PENDING_BYTES_MAX: usize = 16 << 20;
const RECORDS_PER_CLOCK_READ: u64 = 1024;
