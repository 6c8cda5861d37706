//! One verified chunk of an object, which is read like a segment.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use thalweg_model::Offset;
use thalweg_model::late::LateRange;
use thalweg_storage::{LogSlice, ReadError};
use thalweg_wire::batch::{BATCH_HEADER_BYTES, BatchHeader, Batches, checksum_append};
use thalweg_world::disk::DiskFile;

use super::footers::Footer;
use super::spool::{MemoryFile, Spool};

#[derive(Debug)]
pub(crate) struct Chunk {
    pub(super) object: Arc<Footer>,
    pub(super) index: usize,
    pub(super) extent: Extent,
    pub(super) is_in_memory: bool,
    /// Compaction has emptied some batches.
    pub has_empty_batches: bool,
    file: Arc<dyn DiskFile>,
    /// The start, the end, and between them the first boundary after each [`STRIDE_BYTES`].
    marks: Vec<Boundary>,
    /// Of all bytes before each multiple of [`BLOCK_BYTES`], and before the end. Unlike the CRCs of the batches, they cover offsets
    /// and leader epochs.
    prefix_crcs: Vec<u32>,
}

/// What the footer does not say of a chunk. Both offsets are exclusive.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extent {
    /// Of the last batch. A gap may follow.
    pub end: Offset,
    /// Of the last batch that is neither a marker nor empty.
    pub records_end: Offset,
}

/// A position between two batches, and the end of the earlier one.
#[derive(Clone, Copy, Debug)]
struct Boundary {
    position: u64,
    offset: Offset,
}

impl Boundary {
    fn after(self, header: &BatchHeader) -> Boundary {
        Boundary { position: self.position + header.size_bytes() as u64, offset: header.next_offset() }
    }
}

impl Chunk {
    /// Those of the whole object.
    pub(crate) fn late_ranges(&self) -> Vec<LateRange> {
        thalweg_bucket::footer::late_ranges(&self.object.content)
    }

    /// Verifies and stores the bytes. Blocks if it has a spool.
    pub(super) fn new(
        object: Arc<Footer>,
        index: usize,
        bytes: Bytes,
        spool: Option<&Spool>,
    ) -> Result<Chunk, &'static str> {
        let (mut crc, mut prefix_crcs) = (0, vec![0]);
        for block in bytes.chunks(BLOCK_BYTES) {
            crc = checksum_append(crc, block);
            prefix_crcs.push(crc);
        }
        if crc != object.content.chunks[index].crc {
            return Err("a chunk has a wrong checksum");
        }
        let mut end = Boundary { position: 0, offset: Offset::NONE };
        let (mut marks, mut records_end, mut has_empty_batches) = (Vec::<Boundary>::new(), Offset::NONE, false);
        for batch in Batches::new(&bytes) {
            let (header, _) = batch.map_err(|_| "a chunk does not consist of whole batches")?;
            if header.next_offset() <= end.offset || header.next_offset() > object.offsets_of(index).end {
                return Err("the offsets of a chunk do not match its footer");
            }
            if marks.last().is_none_or(|mark| end.position - mark.position >= STRIDE_BYTES) {
                marks.push(end);
            }
            end = end.after(&header);
            has_empty_batches |= header.record_count == 0;
            if header.record_count > 0 && !header.is_control() {
                records_end = end.offset;
            }
        }
        marks.push(end);
        let extent = *object.extents[index].get_or_init(|| Extent { end: end.offset, records_end });
        let file = spool.and_then(|spool| spool.write(&bytes));
        let is_in_memory = file.is_none();
        let file = file.unwrap_or_else(|| Arc::new(MemoryFile(bytes)));
        Ok(Chunk { object, index, extent, is_in_memory, has_empty_batches, file, marks, prefix_crcs })
    }

    /// As [`thalweg_storage::ReadView::read`]. Empty at the chunk's end.
    pub(crate) fn read(
        &self,
        from: Offset,
        bound: Offset,
        bytes_max: usize,
        at_least_one: bool,
    ) -> Result<LogSlice, ReadError> {
        let (start, first) = self.last_boundary(|at| at.offset <= from)?;
        let mut stop = Boundary { offset: from, ..start };
        if let Some(first) = first.filter(|first| first.next_offset() <= bound)
            && (at_least_one || first.size_bytes() <= bytes_max)
        {
            let limit = start.position.saturating_add(bytes_max.max(first.size_bytes()) as u64);
            (stop, _) = self.last_boundary(|at| at.position <= limit && at.offset <= bound)?;
        }
        // The headers that led to `start` and `stop` count too.
        let used = start.position.saturating_sub(STRIDE_BYTES)..stop.position + BATCH_HEADER_BYTES as u64;
        if (at_least_one || stop.position > start.position) && !self.is_intact(used)? {
            return Err(ReadError::Corrupt { offset: from });
        }
        Ok(LogSlice {
            file: Arc::clone(&self.file),
            position: start.position,
            len: (stop.position - start.position) as usize,
            first_offset: first.map_or(from, |first| first.base_offset),
            next_offset: stop.offset,
            to_segment_end: stop.position == self.size_bytes(),
        })
    }

    pub(super) fn size_bytes(&self) -> u64 {
        self.marks.last().map_or(0, |end| end.position)
    }

    /// Whether the file still has the downloaded bytes at `positions`.
    fn is_intact(&self, positions: Range<u64>) -> Result<bool, ReadError> {
        if self.is_in_memory || self.file.is_just_written(positions.start) {
            return Ok(true);
        }
        let mut block = vec![0; BLOCK_BYTES];
        let blocks = (0..positions.end).step_by(BLOCK_BYTES).zip(self.prefix_crcs.array_windows::<2>());
        for (position, [before, after]) in blocks.skip(positions.start as usize / BLOCK_BYTES) {
            let count = self.file.read_at(&mut block, position)?;
            if checksum_append(*before, &block[..count]) != *after {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The last boundary that `fits`, or else the start, and the batch after it. No boundary may fit after one that does not.
    fn last_boundary(&self, fits: impl Fn(Boundary) -> bool) -> Result<(Boundary, Option<BatchHeader>), ReadError> {
        let mark = self.marks[self.marks.partition_point(|mark| fits(*mark)).saturating_sub(1)];
        let mut window = [0; STRIDE_BYTES as usize + BATCH_HEADER_BYTES];
        let count = self.file.read_at(&mut window, mark.position)?;
        let mut at = mark;
        while at.position < self.size_bytes() {
            let rest = window[..count].get((at.position - mark.position) as usize..).unwrap_or_default();
            let header = BatchHeader::read_partial(rest).map_err(|_| ReadError::Corrupt { offset: at.offset })?;
            if !fits(at.after(&header)) {
                return Ok((at, Some(header)));
            }
            at = at.after(&header);
        }
        if at.position > self.size_bytes() { Err(ReadError::Corrupt { offset: mark.offset }) } else { Ok((at, None)) }
    }
}

const STRIDE_BYTES: u64 = 4096;
const BLOCK_BYTES: usize = 32 << 10;
