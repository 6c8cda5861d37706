//! Shows an export's progress.

use std::io::{self, IsTerminal};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use thalweg_common::format::{bytes, grouped};
use thalweg_common::time::span;

use super::Format;
use crate::shared::output::{note, redraw};

/// Counts of one run; partitions add to them from their own tasks.
#[derive(Debug, Default)]
pub(super) struct Counts {
    /// Offsets that are to be covered.
    pub offsets_total: AtomicU64,
    /// Of them, those read.
    pub offsets: AtomicU64,
    pub records: AtomicU64,
    /// Of them, those whose key or value is decoded, but not in its typed column.
    pub as_json: AtomicU64,
    /// Of them, those whose key or value could not be decoded.
    pub raw: AtomicU64,
    /// Of finished files.
    pub bytes: AtomicU64,
    pub files: AtomicUsize,
}

/// A line that changes on a terminal, and one now and then elsewhere.
#[derive(Debug)]
pub(super) struct Progress {
    started: Instant,
    reported_at: Instant,
    is_terminal: bool,
}

impl Counts {
    pub(super) fn add(&self, what: &AtomicU64, count: u64) {
        what.fetch_add(count, Ordering::Relaxed);
    }

    /// A line for each kind of record that `--decode` left outside the typed columns.
    pub(super) fn exceptions(&self, format: Format) -> impl Iterator<Item = String> {
        let value = if format == Format::Json { "payload" } else { "value" };
        let kinds = [
            (&self.as_json, "do not fit the typed columns and are in value_json or key_json"),
            (&self.raw, "could not be decoded and are exported raw"),
        ];
        kinds.into_iter().filter_map(move |(count, what)| {
            let count = count.load(Ordering::Relaxed);
            (count > 0)
                .then(|| format!("{} record(s) {what}; {value}_error or key_error has the reason", grouped(count)))
        })
    }
}

impl Progress {
    pub(super) fn start() -> Progress {
        let now = Instant::now();
        Progress { started: now, reported_at: now, is_terminal: io::stderr().is_terminal() }
    }

    /// Shows how it stands, if it is time for that.
    pub(super) fn show(&mut self, counts: &Counts) {
        let elapsed = self.started.elapsed();
        if self.is_terminal {
            redraw(&line(counts, elapsed, true));
        } else if self.reported_at.elapsed() >= REPORT_INTERVAL {
            self.reported_at = Instant::now();
            note(&line(counts, elapsed, false));
        }
    }

    /// Makes room for the last words.
    pub(super) fn end(&self) {
        if self.is_terminal {
            redraw("");
        }
    }

    /// The last words.
    pub(super) fn sum(&self, counts: &Counts) -> String {
        let count = |what: &AtomicU64| what.load(Ordering::Relaxed);
        let files = counts.files.load(Ordering::Relaxed);
        let elapsed = i64::try_from(self.started.elapsed().as_millis()).unwrap_or(i64::MAX);
        let (records, size) = (grouped(count(&counts.records)), bytes(count(&counts.bytes)));
        format!("{records} record(s) in {files} file(s), {size}, in {}", span(elapsed))
    }
}

fn line(counts: &Counts, elapsed: Duration, with_bar: bool) -> String {
    let count = |what: &AtomicU64| what.load(Ordering::Relaxed);
    let (total, done) = (count(&counts.offsets_total), count(&counts.offsets));
    let share = done.saturating_mul(100).checked_div(total).unwrap_or(100).min(100);
    let filled = usize::try_from(share).unwrap_or(0) * BAR_WIDTH / 100;
    let bar = format!("[{}{}] ", "#".repeat(filled), ".".repeat(BAR_WIDTH - filled));
    let rate = done as f64 / elapsed.as_secs_f64().max(0.001);
    let left = if done == 0 {
        String::new()
    } else {
        format!(", {} left", span((total.saturating_sub(done) as f64 / rate * 1_000.0) as i64))
    };
    format!(
        "{}{share} %: {} of {} offsets, {} file(s), {}, {}/s{left}",
        if with_bar { bar.as_str() } else { "" },
        grouped(done),
        grouped(total),
        counts.files.load(Ordering::Relaxed),
        bytes(count(&counts.bytes)),
        grouped(rate as u64),
    )
}

const REPORT_INTERVAL: Duration = Duration::from_secs(10);
const BAR_WIDTH: usize = 24;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_tells_the_share_the_rate_and_what_is_left() {
        let counts = Counts::default();
        counts.add(&counts.offsets_total, 20_000);
        assert_eq!(line(&counts, Duration::ZERO, false), "0 %: 0 of 20,000 offsets, 0 file(s), 0 B, 0/s");
        counts.add(&counts.offsets, 5_000);
        let half_way = line(&counts, Duration::from_secs(5), true);
        let expected = "[######..................] 25 %: 5,000 of 20,000 offsets, 0 file(s), 0 B, 1,000/s, 15.0 s left";
        assert_eq!(half_way, expected);
    }
}
