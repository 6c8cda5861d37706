//! One segment: a `.log` file, its end and its indexes. Shared by the writer and all readers.

pub(crate) mod batch_reader;
pub(crate) mod batch_walk;
pub(crate) mod damage;
pub(crate) mod gaps;
pub(crate) mod record_time;
pub(crate) mod swap;

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use thalweg_model::{Offset, Timestamp};
use thalweg_world::disk::{DiskFile, OpenMode};

use crate::error::ReadError;
use crate::index::offset_index::{OffsetIndex, OffsetPosition};
use crate::index::time_index::TimeIndex;
use crate::index::txn_index::TxnIndex;
use crate::partition_dir::segment_file::SegmentFile;
use crate::partition_dir::{LOG, PartitionDir};
use crate::segment::batch_walk::{BatchWalk, FoundBatch, Step};

/// The writer alone changes files; readers lock only the transaction index.
#[derive(Debug)]
pub(crate) struct Segment {
    pub partition_dir: Arc<PartitionDir>,
    pub base_offset: Offset,
    pub offset_index: OffsetIndex,
    pub time_index: TimeIndex,
    pub txn_index: TxnIndex,
    log: SegmentFile,
    /// [`SegmentEnd`] in one word, so that no reader sees a size of one append with an offset of another.
    end: AtomicU64,
    /// Where recent reads ended, by offset: a consumer goes on there without a search. Packed as `end` is.
    recent: [AtomicU64; RECENT],
    /// The ends before the last appends, oldest overwritten first. Consumers at the tail begin and stop at these.
    earlier_ends: [AtomicU64; EARLIER_ENDS],
    append_count: AtomicUsize,
    /// A reader has found a wrong index entry.
    index_damaged: AtomicBool,
}

/// The readable part of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentEnd {
    pub next_offset: Offset,
    pub size: u32,
}

impl Segment {
    pub(crate) fn new(partition_dir: &Arc<PartitionDir>, base_offset: Offset, end: SegmentEnd) -> Segment {
        Segment {
            partition_dir: Arc::clone(partition_dir),
            base_offset,
            offset_index: OffsetIndex::unopened(partition_dir, base_offset),
            time_index: TimeIndex::unopened(partition_dir, base_offset),
            txn_index: TxnIndex::unopened(partition_dir, base_offset),
            log: SegmentFile::unopened(partition_dir),
            end: AtomicU64::new(pack(relative(base_offset, end.next_offset), end.size)),
            recent: Default::default(),
            earlier_ends: Default::default(),
            append_count: AtomicUsize::new(0),
            index_damaged: AtomicBool::new(false),
        }
    }

    /// Takes the open files of a cleaned segment by their suffix. No file is opened by name until [`Segment::release`].
    pub(crate) fn adopt(&self, file_of: impl Fn(&str) -> Option<Arc<dyn DiskFile>>) -> io::Result<()> {
        self.log.adopt(&self.partition_dir, self.base_offset, LOG, file_of(LOG).ok_or(io::ErrorKind::NotFound)?);
        let indexes = [self.offset_index.file(), self.time_index.file(), self.txn_index.file()];
        indexes.into_iter().try_for_each(|index| index.adopt(&file_of))?;
        self.txn_index.load()
    }

    /// The same segment with its files closed.
    pub(crate) fn reopened(&self) -> Segment {
        self.reopened_in(&self.partition_dir)
    }

    /// The same segment in a folder that has the same files.
    pub(crate) fn reopened_in(&self, partition_dir: &Arc<PartitionDir>) -> Segment {
        let mut segment = Segment::new(partition_dir, self.base_offset, self.end());
        segment.txn_index.share_entries(&self.txn_index);
        segment
    }

    /// The `.log` file, opened at its first use.
    pub(crate) fn log(&self) -> io::Result<&Arc<dyn DiskFile>> {
        self.log.handle(&self.partition_dir, self.base_offset, LOG, OpenMode::Write)
    }

    /// The `.log` file with a descriptor that stays open as long as it is held: for sendfile and for syncs.
    pub(crate) fn pinned_log(&self) -> io::Result<Arc<dyn DiskFile>> {
        self.log()?;
        self.log.pinned()
    }

    /// Lets the files be closed, after the segment was sealed.
    pub(crate) fn release(&self) {
        self.log.release();
        for index in [self.offset_index.file(), self.time_index.file(), self.txn_index.file()] {
            index.release();
        }
    }

    /// Whether any of its files is open.
    pub(crate) fn is_open(&self) -> bool {
        let indexes = [self.offset_index.file(), self.time_index.file(), self.txn_index.file()];
        self.log.opened().is_some() || indexes.iter().any(|file| file.opened().is_some())
    }

    /// Makes the `.log` file of a segment that begins now.
    ///
    /// # Errors
    /// `AlreadyExists`: the file exists, and may hold another log's bytes.
    pub(crate) fn create_log(&self) -> io::Result<()> {
        self.log.handle(&self.partition_dir, self.base_offset, LOG, OpenMode::CreateNew).map(drop)
    }

    pub(crate) fn end(&self) -> SegmentEnd {
        let (relative, size) = unpack(self.end.load(Ordering::Acquire));
        SegmentEnd { next_offset: self.base_offset.plus(i64::from(relative)), size }
    }

    /// Shows readers what the writer has appended.
    pub(crate) fn publish_end(&self, end: SegmentEnd) {
        let slot = self.append_count.fetch_add(1, Ordering::Relaxed) % EARLIER_ENDS;
        self.earlier_ends[slot].store(self.end.load(Ordering::Relaxed), Ordering::Relaxed);
        self.end.store(pack(relative(self.base_offset, end.next_offset), end.size), Ordering::Release);
    }

    /// `offset` relative to the base offset, clamped to the range of an index entry.
    pub(crate) fn relative(&self, offset: Offset) -> u32 {
        relative(self.base_offset, offset)
    }

    /// As [`Segment::search`]. `None` may be damage, so it is no reason to go on in the next segment.
    pub(crate) fn find(&self, offset: Offset, end: SegmentEnd) -> io::Result<Option<FoundBatch>> {
        Ok(self.search(offset, end)?.batch())
    }

    /// The first batch whose last offset is at least `offset`, within `end`.
    pub(crate) fn search(&self, offset: Offset, end: SegmentEnd) -> io::Result<Step> {
        let file = &**self.log()?;
        if let Some(position) = self.recent_end(offset, end)
            && let Some(found) = BatchWalk::one(file, position, u64::from(end.size))?
            && found.header.base_offset == offset
            && found.header.last_offset() < end.next_offset
        {
            return Ok(Step::Batch(found));
        }

        let indexed = self.indexed_before(offset, end)?;
        let mut walk = BatchWalk::new(file, indexed.map_or(0, |found| found.position), u64::from(end.size));
        loop {
            match walk.next()? {
                Step::Batch(found) if found.header.last_offset() < offset => {}
                // No batch reaches beyond the segment's end, but a flipped bit could send a reader there.
                Step::Batch(found) if found.header.last_offset() >= end.next_offset => return Ok(Step::Invalid),
                step => return Ok(step),
            }
        }
    }

    /// The position and the offset after the last batch that lies wholly below `offset`.
    pub(crate) fn end_below(&self, offset: Offset, end: SegmentEnd) -> io::Result<(u64, Offset)> {
        let indexed = self.indexed_before(offset.plus(-1), end)?;
        let mut walk = BatchWalk::new(&**self.log()?, indexed.map_or(0, |found| found.position), u64::from(end.size));
        let mut below = (0, self.base_offset);
        while let Some(found) = walk.next_batch()?.filter(|found| found.header.last_offset() < offset) {
            below = (found.end(), found.header.next_offset());
        }
        Ok(below)
    }

    /// The batch of the last index entry at or below `offset`. A wrong entry is ignored.
    pub(crate) fn indexed_before(&self, offset: Offset, end: SegmentEnd) -> io::Result<Option<FoundBatch>> {
        let Some(entry) = self.index_entry_before(offset, end)? else { return Ok(None) };
        self.verify(entry.relative_offset, entry.position, end)
    }

    /// A position and the offset there, from which a verification of the batch that holds `offset` begins. It may lie some batches
    /// earlier: a search by offset would skip a batch whose offsets are damaged.
    pub(crate) fn boundary_before(&self, offset: Offset, end: SegmentEnd) -> io::Result<(u64, Offset)> {
        let before = self.indexed_before(offset.plus(-1), end)?.filter(|before| before.header.next_offset() <= offset);
        let Some(before) = before else { return Ok((0, self.base_offset)) };
        // The index confirms that batch's offsets, but only its successor or its CRC confirms its length.
        Ok(match BatchWalk::one(&**self.log()?, before.end(), u64::from(end.size))? {
            Some(next) if next.header.base_offset == before.header.next_offset() => {
                (next.position, next.header.base_offset)
            }
            Some(_) | None => (before.position, before.header.base_offset),
        })
    }

    /// The last index entry at or below `offset`, unverified.
    pub(crate) fn index_entry_before(&self, offset: Offset, end: SegmentEnd) -> io::Result<Option<OffsetPosition>> {
        let relative = self.relative(offset);
        let near = self.offset_index.number_at(relative, self.relative(end.next_offset))?;
        Ok(self.offset_index.lookup(relative, near)?.map(|(_, entry)| entry))
    }

    /// The batch that an index entry points to; `None` if there is no such batch.
    pub(crate) fn verify(
        &self,
        relative_offset: u32,
        position: u32,
        end: SegmentEnd,
    ) -> io::Result<Option<FoundBatch>> {
        let found = BatchWalk::new(&**self.log()?, u64::from(position), u64::from(end.size)).next_batch()?;
        let true_entry = |found: &FoundBatch| self.relative(found.header.last_offset()) == relative_offset;
        let found = found.filter(true_entry);
        // The writer publishes entries after the bytes and before the end, so an entry beyond the end is not damage.
        if found.is_none() && position < end.size {
            self.index_damaged.store(true, Ordering::Relaxed);
        }
        Ok(found)
    }

    /// The largest timestamp of any batch within `end`; `None` if there is none.
    pub(crate) fn max_timestamp(&self, end: SegmentEnd) -> io::Result<Option<Timestamp>> {
        // The time index has the largest timestamp up to the last offset index entry. Read the batches after that.
        let indexed = self.indexed_before(Offset(end.next_offset.0 - 1), end)?;
        let mut largest = self.time_index.last()?.map(|entry| entry.timestamp);
        let mut walk = BatchWalk::new(&**self.log()?, indexed.map_or(0, |found| found.position), u64::from(end.size));
        while let Some(found) = walk.next_batch()? {
            largest = largest.max(Some(found.header.max_timestamp));
        }
        Ok(largest)
    }

    /// As [`Segment::max_timestamp`], for the records within `offsets` that consumers get.
    pub(crate) fn max_timestamp_within(
        &self,
        offsets: &Range<Offset>,
        end: SegmentEnd,
    ) -> Result<Option<Timestamp>, ReadError> {
        let (mut largest, file) = (None, &**self.log()?);
        let mut walk = BatchWalk::new(file, 0, u64::from(end.size));
        while let Some(found) = walk.next()?.intact(self.base_offset)?
            && found.header.base_offset < offsets.end
        {
            let header = &found.header;
            if header.last_offset() < offsets.start || header.record_count == 0 || header.is_control() {
                continue;
            }
            let is_whole = header.base_offset >= offsets.start && header.next_offset() <= offsets.end;
            largest = largest.max(match is_whole {
                true => Some(header.max_timestamp),
                false => record_time::largest_within(file, &found, offsets)?,
            });
        }
        Ok(largest)
    }

    /// Remembers that a read ended where the batch of `next_offset` begins.
    pub(crate) fn remember_end(&self, next_offset: Offset, position: u64) {
        let relative = self.relative(next_offset);
        let Ok(position) = u32::try_from(position) else { return };
        self.recent[relative as usize % RECENT].store(pack(relative, position), Ordering::Relaxed);
    }

    /// The suffix of each index, and the length that its file must have at least.
    pub(crate) fn index_lens(&self) -> [(&'static str, u64); 2] {
        [self.offset_index.file().known_len(), self.time_index.file().known_len()]
    }

    pub(crate) fn mark_index_damaged(&self) {
        self.index_damaged.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_index_damaged(&self) -> bool {
        self.index_damaged.load(Ordering::Relaxed)
    }

    /// The position at which a recent append began with `offset`.
    pub(crate) fn appended_at(&self, offset: Offset, end: SegmentEnd) -> Option<u64> {
        self.earlier_ends.iter().find_map(|word| position_in(word, self.relative(offset), end))
    }

    /// The position at which a recent read or append ended with the batch before `offset`.
    pub(crate) fn recent_end(&self, offset: Offset, end: SegmentEnd) -> Option<u64> {
        let wanted = self.relative(offset);
        position_in(&self.recent[wanted as usize % RECENT], wanted, end).or_else(|| self.appended_at(offset, end))
    }
}

fn position_in(word: &AtomicU64, wanted: u32, end: SegmentEnd) -> Option<u64> {
    let (relative, position) = unpack(word.load(Ordering::Relaxed));
    (relative == wanted && 0 < position && position < end.size).then_some(u64::from(position))
}

fn relative(base_offset: Offset, offset: Offset) -> u32 {
    u32::try_from(offset.since(base_offset).max(0)).unwrap_or(u32::MAX)
}

fn pack(relative: u32, size: u32) -> u64 {
    u64::from(relative) << 32 | u64::from(size)
}

fn unpack(word: u64) -> (u32, u32) {
    ((word >> 32) as u32, word as u32)
}

const RECENT: usize = 4;
const EARLIER_ENDS: usize = 8;
