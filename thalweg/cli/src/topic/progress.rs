//! A line on the terminal that says how far `thalweg topic consume` has come.

use std::fs::File;
use std::io::{self, IsTerminal};
use std::ops::Range;
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use thalweg_common::format::grouped;
use thalweg_common::time;
use thalweg_model::Offset;

use crate::shared::output::redraw;

pub(super) struct Progress {
    began: Instant,
    /// Of offsets.
    read_count: u64,
    destination: Destination,
    has_terminal: bool,
    /// The line would overwrite printed records.
    is_blocked: bool,
    is_drawn: bool,
}

/// Where the records go.
enum Destination {
    Terminal,
    File,
    /// Its reader may write to the terminal at any time after the first record.
    Pipe,
}

impl Progress {
    pub(super) fn new() -> Progress {
        let metadata = io::stdout().as_fd().try_clone_to_owned().and_then(|stdout| File::from(stdout).metadata());
        let destination = match metadata {
            _ if io::stdout().is_terminal() => Destination::Terminal,
            Ok(metadata) if metadata.is_file() => Destination::File,
            _ => Destination::Pipe,
        };
        let has_terminal = io::stderr().is_terminal() && std::env::var_os("TERM").is_none_or(|name| name != "dumb");
        Progress { began: Instant::now(), read_count: 0, destination, has_terminal, is_blocked: false, is_drawn: false }
    }

    pub(super) fn add(&mut self, read: Range<Offset>) {
        self.read_count = self.read_count.saturating_add(read.end.0.abs_diff(read.start.0));
    }

    pub(super) fn draw(&mut self, unread_count: u64, found_count: u64) {
        let elapsed = self.began.elapsed();
        if self.has_terminal && !self.is_blocked && elapsed >= DELAY {
            redraw(&line(self.read_count, unread_count, found_count, elapsed));
            self.is_drawn = true;
        }
    }

    pub(super) fn erase(&mut self) {
        if std::mem::take(&mut self.is_drawn) {
            redraw("");
        }
    }

    /// `text` is about to be written to stdout.
    pub(super) fn make_way_for(&mut self, text: &[u8]) {
        let Some(last) = text.last() else { return };
        self.is_blocked = match self.destination {
            Destination::File => return,
            Destination::Terminal => *last != b'\n',
            Destination::Pipe => true,
        };
        self.erase();
    }
}

fn line(read_count: u64, unread_count: u64, found_count: u64, elapsed: Duration) -> String {
    let (read, unread) = (u128::from(read_count), u128::from(unread_count));
    let left_seconds = (elapsed.as_millis() * unread).checked_div(read).map(|ms| ms.div_ceil(1_000));
    let left = left_seconds.and_then(|seconds| i64::try_from(seconds * 1_000).ok()).filter(|ms| *ms > 0);
    let left = left.map(|ms| format!(", about {} left", time::span(ms))).unwrap_or_default();
    format!("{}% read, {} found{left}", 100 * read / (read + unread).max(1), grouped(found_count))
}

/// A quick command shows no progress.
const DELAY: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_follows_from_the_rate_so_far() {
        let minute = Duration::from_secs(60);
        assert_eq!(line(250, 750, 1_200, minute), "25% read, 1,200 found, about 3 min 0 s left");
        assert_eq!(line(9, 0, 1, minute), "100% read, 1 found");
        assert_eq!(line(0, 0, 0, minute), "0% read, 0 found");
        assert_eq!(line(1, u64::MAX, 0, minute), "0% read, 0 found");
    }
}
