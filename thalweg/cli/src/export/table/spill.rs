//! Sorts records by day in a temporary file, so that shuffled timestamps cost neither memory nor a file per record.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use bytes::{Buf, Bytes};
use thalweg_client::Record;
use thalweg_model::{LeaderEpoch, PartitionIndex};
use thalweg_wire::compression::Compression;
use thalweg_wire::records::{RecordBatchBuilder, Records};

/// Since 1970. `None` without a timestamp, and in a table without partitions.
pub(super) type Day = Option<i32>;

/// Stores each record as its partition and a batch of its own.
pub(super) struct Spill {
    file: File,
    file_bytes: u64,
    days: BTreeMap<Day, Runs>,
    held_bytes: usize,
}

#[derive(Default)]
struct Runs {
    stored: Vec<Run>,
    held: Vec<u8>,
}

/// Records of one day in the file.
pub(super) struct Run {
    position: u64,
    length: usize,
}

impl Spill {
    pub(super) fn new() -> io::Result<Spill> {
        Ok(Spill { file: tempfile::tempfile()?, file_bytes: 0, days: BTreeMap::new(), held_bytes: 0 })
    }

    pub(super) fn day_count(&self) -> usize {
        self.days.len()
    }

    pub(super) fn push(&mut self, day: Day, partition: PartitionIndex, record: &Record) -> io::Result<()> {
        let headers =
            Vec::from_iter(record.headers.iter().map(|header| (header.key_text().into_owned(), header.value)));
        let headers = Vec::from_iter(headers.iter().map(|(key, value)| (key.as_str(), value.as_deref())));
        let mut batch = RecordBatchBuilder::new(Compression::None).at(record.offset, LeaderEpoch::NONE);
        batch.append(record.timestamp, record.key.as_deref(), record.value.as_deref(), &headers);
        let (batch, held) = (batch.build().map_err(io::Error::other)?, &mut self.days.entry(day).or_default().held);
        held.extend(partition.0.to_be_bytes());
        held.extend_from_slice(&batch);
        self.held_bytes += batch.len();
        if self.held_bytes >= HELD_BYTES_MAX { self.store() } else { Ok(()) }
    }

    /// Removes the runs of each day.
    pub(super) fn take_days(&mut self) -> io::Result<Vec<Vec<Run>>> {
        self.store()?;
        Ok(std::mem::take(&mut self.days).into_values().map(|runs| runs.stored).collect())
    }

    pub(super) fn read(&self, run: &Run) -> io::Result<Vec<(PartitionIndex, Record)>> {
        let mut bytes = vec![0; run.length];
        self.file.read_exact_at(&mut bytes, run.position)?;
        let (mut rest, mut records) = (Bytes::from(bytes), Vec::new());
        while let Ok(partition) = rest.try_get_i32() {
            let batch = Records::open(&rest, run.length).map_err(io::Error::other)?;
            rest.advance(batch.header().size_bytes());
            for record in batch {
                records.push((PartitionIndex(partition), record.map_err(io::Error::other)?));
            }
        }
        Ok(records)
    }

    fn store(&mut self) -> io::Result<()> {
        for runs in self.days.values_mut().filter(|runs| !runs.held.is_empty()) {
            let held = std::mem::take(&mut runs.held);
            self.file.write_all_at(&held, self.file_bytes)?;
            runs.stored.push(Run { position: self.file_bytes, length: held.len() });
            self.file_bytes += held.len() as u64;
        }
        self.held_bytes = 0;
        Ok(())
    }
}

const HELD_BYTES_MAX: usize = 8 << 20;
