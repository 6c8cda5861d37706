//! Reads the batches of a segment for the cleaner, with the checks of the scrub: cleaning would make damage undetectable.

use std::io;
use std::sync::Arc;

use thalweg_model::Offset;
use thalweg_wire::batch::{self, BATCH_HEADER_BYTES};
use thalweg_world::disk::{DiskFile, OpenMode};

use super::{BUFFER_BYTES, CleanError, JobError, Meter};
use crate::partition_dir::LOG;
use crate::segment::SegmentEnd;
use crate::segment::batch_reader::BatchReader;
use crate::segment::batch_walk::{FoundBatch, parse_header};
use crate::view::scrub::{LogSnapshot, ScrubError};

pub(super) struct Source<'a> {
    log: &'a LogSnapshot,
    base_offset: Offset,
    end: SegmentEnd,
    pub file: Arc<dyn DiskFile>,
    position: u64,
    next_offset: Offset,
    buffer: Vec<u8>,
    buffer_position: u64,
}

impl<'a> Source<'a> {
    /// Opens segment `number` at a batch that begins at or before `from`.
    pub(super) fn open(log: &'a LogSnapshot, number: usize, from: Offset) -> Result<Source<'a>, JobError> {
        let (segment, end) = &log.segments[number];
        let base_offset = segment.base_offset;
        let unreadable = |error| log.unreadable(base_offset, base_offset, error);
        let file = log.partition_dir.open(base_offset, LOG, OpenMode::Read).map_err(unreadable)?;
        let indexed = if from > base_offset { segment.indexed_before(from, *end)? } else { None };
        let position = indexed.map_or(0, |found| found.position);
        let (end, next_offset) = (*end, base_offset);
        Ok(Source { log, base_offset, end, file, position, next_offset, buffer: Vec::new(), buffer_position: position })
    }

    /// The next batch with its bytes, verified.
    pub(super) fn next(&mut self, meter: &mut Meter<'_>) -> Result<Option<(FoundBatch, &[u8])>, JobError> {
        let (position, size) = (self.position, u64::from(self.end.size));
        if position == size {
            self.log.check_end(self.next_offset, self.end).map_err(|detail| self.damaged(detail))?;
            return Ok(None);
        }
        self.fill(BATCH_HEADER_BYTES, meter)?;
        let header = parse_header(self.buffered(position)).ok_or_else(|| self.damaged("no batch begins here"))?;
        self.log.check_header(&header, self.next_offset, self.end).map_err(|detail| self.damaged(detail))?;
        let len = header.size_bytes();
        if len > UNVERIFIED_BYTES_MAX {
            let verified = BatchReader::new(&*self.file, size).verified(position);
            verified.map_err(|error| self.unreadable(error))?.map_err(|detail| self.damaged(detail))?;
        }
        self.fill(len, meter)?;
        if batch::verify_crc(&self.buffered(position)[..len]).is_err() {
            return Err(self.damaged("the batch's checksum is wrong"));
        }
        (self.position, self.next_offset) = (position + len as u64, header.next_offset());
        Ok(Some((FoundBatch { position, header }, &self.buffered(position)[..len])))
    }

    fn buffered(&self, position: u64) -> &[u8] {
        &self.buffer[(position - self.buffer_position) as usize..]
    }

    /// Makes the buffer hold `wanted` bytes from the current position on.
    fn fill(&mut self, wanted: usize, meter: &mut Meter<'_>) -> Result<(), JobError> {
        let held = self.buffered(self.position).len();
        if held >= wanted {
            return Ok(());
        }
        let left = (u64::from(self.end.size) - self.position) as usize;
        let consumed = self.buffer.len() - held;
        self.buffer.copy_within(consumed.., 0);
        self.buffer.resize(wanted.max(BUFFER_BYTES).min(left), 0);
        self.buffer_position = self.position;
        let read = self.file.read_at(&mut self.buffer[held..], self.position + held as u64);
        let count = read.map_err(|error| self.unreadable(error))?;
        self.buffer.truncate(held + count);
        if self.buffer.len() < wanted {
            return Err(self.damaged("the file ends within a batch"));
        }
        meter.read(count)
    }

    fn damaged(&self, detail: &'static str) -> JobError {
        self.log.damaged(self.base_offset, self.next_offset, detail).into()
    }

    fn unreadable(&self, error: io::Error) -> JobError {
        self.log.unreadable(self.base_offset, self.next_offset, error).into()
    }
}

impl From<ScrubError> for JobError {
    fn from(error: ScrubError) -> JobError {
        match error {
            ScrubError::Damaged(damage) => CleanError::Damaged(damage).into(),
            ScrubError::Io(error) => error.into(),
        }
    }
}

/// A larger length field sizes the buffer only after the checksum has confirmed it.
const UNVERIFIED_BYTES_MAX: usize = 4 << 20;
