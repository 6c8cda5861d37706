//! The input of `topic produce`, which a blocking thread turns into records.

pub(crate) mod encoding;
pub(crate) mod lines;
mod parquet_file;
pub(crate) mod saved;
pub(crate) mod sources;

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use thalweg_admin::failure::Failure;
use thalweg_client::ProducerRecord;
use tokio::sync::mpsc;

/// Where a record is in the input.
#[derive(Clone, Debug)]
pub(super) struct Place {
    file: Option<Arc<str>>,
    unit: &'static str,
    /// Counts from 1.
    number: u64,
}

impl Place {
    pub(super) fn line(number: u64) -> Place {
        Place { file: None, unit: "line", number }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(file) = &self.file {
            write!(f, "{file}, ")?;
        }
        write!(f, "{} {}", self.unit, self.number)
    }
}

type Chunk = Result<Vec<(Place, ProducerRecord)>, Failure>;

/// Records in order. An error comes last, after all records that precede it in the input.
pub(super) type Records = mpsc::Receiver<Chunk>;

/// Takes the records of the reading thread.
pub(super) struct Sink {
    sender: mpsc::Sender<Chunk>,
    pending: Vec<(Place, ProducerRecord)>,
}

impl Sink {
    pub(super) fn push(&mut self, place: Place, record: ProducerRecord) {
        self.pending.push((place, record));
    }

    /// Passes the pushed records on. Fails once the receiver has stopped.
    pub(super) fn flush(&mut self) -> Result<(), Failure> {
        self.sender.blocking_send(Ok(std::mem::take(&mut self.pending))).map_err(|_| Failure::interrupted(""))
    }
}

pub(super) fn spawn(read: impl FnOnce(&mut Sink) -> Result<(), Failure> + Send + 'static) -> Records {
    let (sender, records) = mpsc::channel(CHUNKS_MAX);
    tokio::task::spawn_blocking(move || {
        let mut sink = Sink { sender, pending: Vec::new() };
        // A panic in a decoder must not look like the end of the input.
        let result = catch_unwind(AssertUnwindSafe(|| read(&mut sink)))
            .unwrap_or_else(|_| Err(Failure::failed("the input is damaged and cannot be decoded")));
        if let Err(failure) = sink.flush().and(result) {
            // Without a receiver, the command is ending for another cause.
            let _ = sink.sender.blocking_send(Err(failure));
        }
    });
    records
}

/// A chunk is the records of one read, or of a row group of 32 MiB.
const CHUNKS_MAX: usize = 2;
