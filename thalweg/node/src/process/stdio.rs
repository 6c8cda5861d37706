//! Writes to standard output and standard error. In a node, neither can block its caller for long.

use std::io::{self, IsTerminal, Write};
use std::sync::{Arc, OnceLock};

use thalweg_common::redact::messages::presentable;
use thalweg_common::terminal::Escaping;
use thalweg_common::text::printable_lines;
use tracing::warn;

use super::output_queue::OutputQueue;

/// From now on both streams are written through queues. The process must call [`drain`] before it ends.
pub(super) fn start_queues() -> io::Result<()> {
    let report = |dropped_count: u64| warn!(dropped_count, "lines were dropped because this node's output was blocked");
    let (out, err) = (OutputQueue::start(io::stdout(), report)?, OutputQueue::start(io::stderr(), report)?);
    STDOUT.get_or_init(|| out);
    STDERR.get_or_init(|| err);
    Ok(())
}

/// Waits a few seconds at most for the output that is still queued.
pub fn drain() {
    STDOUT.get().into_iter().chain(STDERR.get()).for_each(|queue| queue.drain());
}

/// Standard error. Each write is one entry, and never fails.
pub(super) struct Stderr;

impl Write for Stderr {
    fn write(&mut self, entry: &[u8]) -> io::Result<usize> {
        write_entry(&STDERR, io::stderr(), entry);
        Ok(entry.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// One message to standard output, flushed, so that the parent process sees it at once.
pub fn say(text: &str) {
    write_escaped(&STDOUT, io::stdout(), format!("{text}\n").as_bytes());
}

/// A line on standard error, such as one of another process's log.
pub fn pass_on(line: &str) {
    write_escaped(&STDERR, io::stderr(), format!("{line}\n").as_bytes());
}

/// An error with its causes, on one line of standard error.
pub fn complain(error: &anyhow::Error) {
    pass_on(&format!("thalweg: {}", printable_lines(&presentable(&one_line(error)))));
}

/// Many errors quote their cause themselves; it is not said twice.
pub fn one_line(error: &anyhow::Error) -> String {
    let mut line = error.to_string();
    for cause in error.chain().skip(1).map(ToString::to_string) {
        if !line.contains(&cause) {
            line = format!("{line}: {cause}");
        }
    }
    line
}

fn write_escaped(queue: &OnceLock<Arc<OutputQueue>>, stream: impl Write + IsTerminal, text: &[u8]) {
    let mut entry = Vec::new();
    if Escaping::buffered(&mut entry, stream.is_terminal()).write_all(text).is_ok() {
        write_entry(queue, stream, &entry);
    }
}

fn write_entry(queue: &OnceLock<Arc<OutputQueue>>, mut stream: impl Write, entry: &[u8]) {
    match queue.get() {
        Some(queue) => queue.push(entry),
        // If the reader is gone, the failure cannot be reported anywhere.
        None => drop(stream.write_all(entry).and_then(|()| stream.flush())),
    }
}

static STDOUT: OnceLock<Arc<OutputQueue>> = OnceLock::new();
static STDERR: OnceLock<Arc<OutputQueue>> = OnceLock::new();

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_is_said_once() {
        let cause = io::Error::other("the disk is full");
        let error = anyhow::Error::new(cause).context("writing a: the disk is full").context("cannot start");
        assert_eq!(one_line(&error), "cannot start: writing a: the disk is full");
    }
}
