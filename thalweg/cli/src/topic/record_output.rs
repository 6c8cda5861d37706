//! Writes records to stdout on another thread, so that a full pipe does not block signals.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use crate::shared::stop::Stop;

pub(super) struct RecordOutput {
    writer: Arc<Writer>,
    text: Vec<u8>,
    /// Where each buffered record ends in `text`.
    ends: Vec<usize>,
    buffer_bytes: usize,
}

struct Writer {
    /// Unbuffered, unlike [`io::Stdout`], so that a finished write has left the process.
    stdout: File,
    /// A write has whole records, and at most this size unless it has only one.
    write_bytes_max: usize,
    /// Records of the current flush.
    written_count: AtomicUsize,
    is_abandoned: AtomicBool,
}

impl RecordOutput {
    /// A group member buffers only one write. It then takes records at its reader's pace, which keeps it in the group.
    pub(super) fn open(is_member: bool) -> io::Result<RecordOutput> {
        let stdout = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        let write_bytes_max = if stdout.metadata()?.is_file() { BUFFER_BYTES } else { ATOMIC_PIPE_BYTES };
        let writer = Writer {
            stdout,
            write_bytes_max,
            written_count: AtomicUsize::new(0),
            is_abandoned: AtomicBool::new(false),
        };
        let buffer_bytes = if is_member { write_bytes_max } else { BUFFER_BYTES };
        Ok(RecordOutput { writer: Arc::new(writer), text: Vec::new(), ends: Vec::new(), buffer_bytes })
    }

    /// The size at which the buffer is full.
    pub(super) fn buffer_bytes(&self) -> usize {
        self.buffer_bytes
    }

    /// Where a view prints the next record, escaped if need be. [`RecordOutput::end_record`] completes it.
    pub(super) fn text(&mut self) -> &mut Vec<u8> {
        &mut self.text
    }

    pub(super) fn end_record(&mut self) {
        self.ends.push(self.text.len());
    }

    pub(super) fn is_full(&self) -> bool {
        self.text.len() >= self.buffer_bytes
    }

    /// Empties the buffer, and returns how many of its records are completely written.
    ///
    /// That is all of them, unless a write fails or is still blocked shortly after a signal. The verb must end then.
    pub(super) async fn flush(&mut self, stop: &mut Stop) -> (usize, io::Result<()>) {
        if self.ends.is_empty() {
            return (0, Ok(()));
        }
        let (mut text, ends) = (std::mem::take(&mut self.text), std::mem::take(&mut self.ends));
        let writer = Arc::clone(&self.writer);
        let writing = tokio::task::spawn_blocking(move || -> io::Result<Vec<u8>> {
            writer.write(&text, &ends)?;
            text.clear();
            Ok(text)
        });
        let stopped = async {
            if !stop.was_asked() {
                stop.asked().await;
            }
            tokio::time::sleep(WAIT_AFTER_SIGNAL).await;
        };

        let result = tokio::select! {
            biased;
            joined = writing => joined.unwrap_or_else(|error| Err(io::Error::other(error))).map(|text| self.text = text),
            () = stopped => {
                self.writer.is_abandoned.store(true, Ordering::Relaxed);
                Ok(())
            }
        };
        (self.writer.written_count.swap(0, Ordering::Relaxed), result)
    }
}

impl Writer {
    fn write(&self, text: &[u8], mut ends: &[usize]) -> io::Result<()> {
        let mut start = 0;
        while !ends.is_empty() && !self.is_abandoned.load(Ordering::Relaxed) {
            let count = ends.partition_point(|end| *end <= start + self.write_bytes_max).max(1);
            (&self.stdout).write_all(&text[start..ends[count - 1]])?;
            self.written_count.fetch_add(count, Ordering::Relaxed);
            (start, ends) = (ends[count - 1], &ends[count..]);
        }
        Ok(())
    }
}

const BUFFER_BYTES: usize = 256 << 10;
/// `PIPE_BUF`: a pipe takes a write up to this size completely or not at all.
const ATOMIC_PIPE_BYTES: usize = 4_096;
const WAIT_AFTER_SIGNAL: Duration = Duration::from_secs(1);
