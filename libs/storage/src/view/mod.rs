//! Reads a log without locks while its writer appends.

mod by_time;
pub(crate) mod empty_batches;
pub(crate) mod extent;
mod intact;
mod late;
pub(crate) mod scrub;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use arc_swap::ArcSwap;
use rpds::VectorSync;
use thalweg_model::{LeaderEpoch, Offset};
use thalweg_world::disk::DiskFile;

use self::late::LateRanges;
use crate::epochs::LeaderEpochs;
use crate::error::ReadError;
use crate::index::txn_index::AbortedTxn;
use crate::segment::batch_walk::{BatchWalk, FoundBatch, Step};
use crate::segment::gaps::Gaps;
use crate::segment::{Segment, SegmentEnd};

/// The readers' view of a log. Cheap to share; never blocks the writer.
///
/// A slice stays readable after retention or the cleaner removed its segment. Only a slice above the high watermark can be
/// disturbed by truncation; see [`crate::PartitionLog::truncate_to`].
#[derive(Debug)]
pub struct ReadView {
    /// Never empty; ascending; the last is the active one.
    segments: ArcSwap<Segments>,
    epochs: ArcSwap<LeaderEpochs>,
    gaps: ArcSwap<Gaps>,
    cleaned_offset: AtomicI64,
    log_start_offset: AtomicI64,
    flushed_offset: AtomicI64,
    /// `i64::MAX` when no transaction is open.
    first_unstable_offset: AtomicI64,
    pub(crate) late: LateRanges,
}

/// Versions share their common part, so a roll does not copy the list.
type Segments = VectorSync<Arc<Segment>>;

/// Whole batches, as bytes of one file.
#[derive(Clone, Debug)]
pub struct LogSlice {
    pub file: Arc<dyn DiskFile>,
    /// Where the first batch begins.
    pub position: u64,
    /// 0 when there is nothing to read.
    pub len: usize,
    /// The base offset of the first batch; may be below the offset asked for, or above it after compaction.
    pub first_offset: Offset,
    /// Where to read on: the exclusive end of the last batch, or of a gap after it.
    pub next_offset: Offset,
    /// The slice ends at the end of its file. Only then may the next file have more within the same bounds.
    pub to_segment_end: bool,
}

impl LogSlice {
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Copies the slice out, for callers that cannot use sendfile.
    ///
    /// # Errors
    /// `UnexpectedEof` if the log was truncated meanwhile.
    pub fn read(&self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; self.len];
        self.file.read_exact_at(&mut bytes, self.position)?;
        Ok(bytes)
    }
}

impl ReadView {
    pub(crate) fn new(
        segments: Vec<Arc<Segment>>,
        epochs: LeaderEpochs,
        log_start_offset: Offset,
        gaps: Gaps,
    ) -> ReadView {
        ReadView {
            segments: ArcSwap::from_pointee(segments.into_iter().collect()),
            epochs: ArcSwap::from_pointee(epochs),
            gaps: ArcSwap::from_pointee(gaps),
            cleaned_offset: AtomicI64::new(0),
            log_start_offset: AtomicI64::new(log_start_offset.0),
            flushed_offset: AtomicI64::new(log_start_offset.0),
            first_unstable_offset: AtomicI64::new(i64::MAX),
            late: LateRanges::default(),
        }
    }

    /// First readable offset.
    pub fn log_start_offset(&self) -> Offset {
        Offset(self.log_start_offset.load(Ordering::Acquire))
    }

    /// Next offset to be assigned: everything below is with the kernel.
    pub fn log_end_offset(&self) -> Offset {
        active(&self.segments.load()).end().next_offset
    }

    /// Everything below is on stable storage (FLO).
    pub fn flushed_offset(&self) -> Offset {
        Offset(self.flushed_offset.load(Ordering::Acquire))
    }

    /// Below it no transaction is open. The caller takes the lesser of this and its high watermark.
    pub fn last_stable_offset(&self) -> Offset {
        // Read the end first. The writer publishes a transaction before the batch that opens it, so a reader that sees
        // the batch also sees the transaction.
        let log_end_offset = self.log_end_offset();
        log_end_offset.min(Offset(self.first_unstable_offset.load(Ordering::Acquire)))
    }

    /// Bytes of all `.log` files.
    pub fn size_bytes(&self) -> u64 {
        self.segments.load().iter().map(|segment| u64::from(segment.end().size)).sum()
    }

    /// The base offset of the oldest segment.
    pub fn first_base_offset(&self) -> Offset {
        self.segments.load().first().map_or(Offset::ZERO, |segment| segment.base_offset)
    }

    pub fn segment_count(&self) -> usize {
        self.segments.load().len()
    }

    /// Up to `max_bytes` of whole batches from the one that holds `from` on, all below `upper_bound`.
    ///
    /// Empty when `from` is at the log's end or at or above `upper_bound`, and when the first batch
    /// reaches over `upper_bound`, or over `max_bytes` unless `at_least_one` (KIP-74). A slice never
    /// spans two files, so it may be short.
    ///
    /// Batches that may have come from the disk are verified, and the slice ends before a damaged one (REPLICATION G13).
    ///
    /// # Errors
    /// [`ReadError::OutOfRange`]: below the log's start or beyond its end; the client's position is lost.
    /// [`ReadError::Corrupt`]: the first batch is damaged, or one that the search for it has passed.
    pub fn read(
        &self,
        from: Offset,
        upper_bound: Offset,
        max_bytes: usize,
        at_least_one: bool,
    ) -> Result<LogSlice, ReadError> {
        self.across_swaps(|| self.try_read(from, upper_bound, max_bytes, at_least_one, true))
    }

    /// As [`ReadView::read`], but verifies nothing. For callers that only measure the batches.
    ///
    /// # Errors
    /// As [`ReadView::read`], but only some damage is noticed.
    pub fn locate(
        &self,
        from: Offset,
        upper_bound: Offset,
        max_bytes: usize,
        at_least_one: bool,
    ) -> Result<LogSlice, ReadError> {
        self.across_swaps(|| self.try_read(from, upper_bound, max_bytes, at_least_one, false))
    }

    fn try_read(
        &self,
        from: Offset,
        upper_bound: Offset,
        max_bytes: usize,
        at_least_one: bool,
        verifies: bool,
    ) -> Result<LogSlice, ReadError> {
        let segments = self.segments.load();
        let log_end_offset = active(&segments).end().next_offset;
        self.in_range(from, log_end_offset)?;
        let upper_bound = upper_bound.min(log_end_offset);
        let mut index = holding(&segments, from);
        while from < upper_bound && index < segments.len() {
            let segment = &segments[index];
            let end = segment.end();
            match self.lost_race(from, self.search(segment, from, end))? {
                Step::Batch(first) if first.header.last_offset() >= upper_bound => break,
                Step::Batch(first) => {
                    // Before `slice` remembers another end in its place.
                    let follows_known_batch =
                        first.header.base_offset == from && segment.recent_end(from, end) == Some(first.position);
                    let slice = slice(segment, end, &first, upper_bound, max_bytes, at_least_one)?;
                    if !verifies || slice.is_empty() || slice.file.is_just_written(slice.position) {
                        return Ok(slice);
                    }
                    let intact = self.intact_part(segment, end, slice, from, follows_known_batch);
                    if let Some(intact) = self.lost_race(from, intact)? {
                        return Ok(intact);
                    }
                }
                Step::End => {
                    let is_short = verifies && from < end.next_offset;
                    if !is_short || self.lost_race(from, self.ends_intact(segment, end, from))? {
                        index += 1;
                        continue;
                    }
                }
                Step::Invalid => {}
            }
            // A truncation may have shortened the file, so the read is repeated with the new list of segments.
            if !Arc::ptr_eq(&segments, &self.segments.load()) {
                return Err(ReadError::Io(io::ErrorKind::Interrupted.into()));
            }
            return Err(ReadError::Corrupt { offset: from });
        }
        let file = active(&segments).pinned_log()?;
        Ok(LogSlice { file, position: 0, len: 0, first_offset: from, next_offset: from, to_segment_end: false })
    }

    /// As [`Segment::search`]; [`Step::End`] only if a reader misses nothing by going on in the next segment.
    fn search(&self, segment: &Segment, from: Offset, end: SegmentEnd) -> io::Result<Step> {
        // Kafka's cleaner may have emptied the rest of a segment; nothing else may.
        let may_end = || from >= end.next_offset || self.gaps().may_end_before(end.next_offset);
        Ok(match segment.search(from, end)? {
            Step::End if !may_end() => Step::Invalid,
            step => step,
        })
    }

    /// The largest epoch not above `epoch`, and its exclusive end (REPLICATION L3).
    pub fn epoch_end_offset(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        // Read the epochs first: they also apply to an end that is read later.
        let epochs = self.epochs.load();
        epochs.end_offset(epoch, self.log_end_offset())
    }

    /// The epoch of the batch at `offset`.
    pub fn epoch_for(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epochs.load().epoch_for(offset)
    }

    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.load().latest().map(|entry| entry.epoch)
    }

    /// Every aborted transaction that has records in `from..to`, in the order of their markers.
    ///
    /// # Errors
    /// An I/O error.
    pub fn aborted_transactions(&self, from: Offset, to: Offset) -> Result<Vec<AbortedTxn>, ReadError> {
        self.across_swaps(|| self.try_aborted_transactions(from, to))
    }

    fn try_aborted_transactions(&self, from: Offset, to: Offset) -> Result<Vec<AbortedTxn>, ReadError> {
        let segments = self.segments.load();
        let mut aborted = Vec::new();
        // The marker stands at or after the records, perhaps in a later segment.
        for segment in starting_at(&segments, from) {
            if segment.txn_index.collect(from, to, &mut aborted)? {
                break;
            }
        }
        Ok(aborted)
    }

    /// Exclusive, and at least the log start. Below it each key has one record at most, and no data is transactional.
    pub fn cleaned_offset(&self) -> Offset {
        Offset(self.cleaned_offset.load(Ordering::Acquire)).max(self.log_start_offset())
    }

    /// Whether compaction may have removed offsets, here or in the log that this one copies. Outlives `cleanup.policy`.
    pub fn has_gaps(&self) -> bool {
        self.gaps().are_allowed()
    }

    pub(crate) fn gaps(&self) -> Gaps {
        **self.gaps.load()
    }

    pub(crate) fn publish_gaps(&self, gaps: Gaps) {
        self.gaps.store(Arc::new(gaps));
    }

    pub(crate) fn publish_cleaned(&self, offset: Offset) {
        self.cleaned_offset.store(offset.0, Ordering::Release);
    }

    pub(crate) fn publish_segments(&self, segments: &[Arc<Segment>]) {
        self.segments.store(Arc::new(segments.iter().cloned().collect()));
    }

    pub(crate) fn publish_roll(&self, active: Arc<Segment>) {
        self.segments.store(Arc::new(self.segments.load().push_back(active)));
    }

    pub(crate) fn publish_epochs(&self, epochs: &LeaderEpochs) {
        self.epochs.store(Arc::new(epochs.clone()));
    }

    pub(crate) fn publish_log_start(&self, offset: Offset) {
        self.log_start_offset.store(offset.0, Ordering::Release);
    }

    pub(crate) fn publish_flushed(&self, offset: Offset) {
        self.flushed_offset.store(offset.0, Ordering::Release);
    }

    pub(crate) fn publish_first_unstable(&self, offset: Option<Offset>) {
        self.first_unstable_offset.store(offset.map_or(i64::MAX, |offset| offset.0), Ordering::Release);
    }

    /// Repeats a read whose file the cleaner had replaced, or a truncation had shortened. The new segment is published by then.
    fn across_swaps<T>(&self, read: impl Fn() -> Result<T, ReadError>) -> Result<T, ReadError> {
        loop {
            let segments = self.segments.load();
            match read() {
                Err(ReadError::Io(error))
                    if error.kind() == io::ErrorKind::Interrupted && !Arc::ptr_eq(&segments, &self.segments.load()) => {
                }
                other => return other,
            }
        }
    }

    fn in_range(&self, from: Offset, log_end_offset: Offset) -> Result<(), ReadError> {
        let log_start_offset = self.log_start_offset();
        if from < log_start_offset || from > log_end_offset {
            return Err(ReadError::OutOfRange { offset: from, log_start_offset, log_end_offset });
        }
        Ok(())
    }

    /// If retention deleted a segment before it was opened, the read counts as one below the log's start.
    fn lost_race<T>(&self, from: Offset, result: io::Result<T>) -> Result<T, ReadError> {
        match result {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.in_range(from, self.log_end_offset())?;
                Err(error.into())
            }
            other => Ok(other?),
        }
    }
}

/// The slice that begins with `first`, which is known to lie below `upper_bound`.
fn slice(
    segment: &Segment,
    end: SegmentEnd,
    first: &FoundBatch,
    upper_bound: Offset,
    max_bytes: usize,
    at_least_one: bool,
) -> Result<LogSlice, ReadError> {
    let limit = first.position.saturating_add(max_bytes as u64).min(u64::from(end.size));
    let (stop, next_offset) = if upper_bound >= end.next_offset && limit == u64::from(end.size) {
        (limit, end.next_offset)
    } else if let Some(stop) = segment.appended_at(upper_bound, end).filter(|stop| *stop <= limit) {
        (stop, upper_bound)
    } else {
        walk_to_stop(segment, end, first, upper_bound, limit)?
    };
    let (stop, next_offset) = match stop > first.position {
        true => (stop, next_offset),
        false if at_least_one => (first.end(), first.header.last_offset().plus(1)),
        false => (first.position, first.header.base_offset),
    };
    // The first batch's own offset is no evidence of where the batch before it ends.
    if stop > first.position {
        segment.remember_end(next_offset, stop);
    }
    Ok(LogSlice {
        file: segment.pinned_log()?,
        position: first.position,
        len: usize::try_from(stop - first.position).unwrap_or(0),
        first_offset: first.header.base_offset,
        next_offset,
        to_segment_end: stop == u64::from(end.size),
    })
}

/// The last batch boundary not beyond `limit` or `upper_bound`, with the offset that begins there.
fn walk_to_stop(
    segment: &Segment,
    end: SegmentEnd,
    first: &FoundBatch,
    upper_bound: Offset,
    limit: u64,
) -> io::Result<(u64, Offset)> {
    let limit_position = u32::try_from(limit).unwrap_or(u32::MAX).min(end.size.saturating_sub(1));
    let near = segment.offset_index.number_at(limit_position, end.size)?;
    let by_position = segment.offset_index.lookup_position(limit_position, near)?;
    let nearest = if upper_bound >= end.next_offset {
        // Every offset is wanted: only the limit stops the walk.
        by_position
    } else {
        let by_offset = segment.index_entry_before(Offset(upper_bound.0 - 1), end)?;
        by_offset.zip(by_position).map(|(a, b)| if a.position < b.position { a } else { b })
    };
    // Begin at the index entry, if it is correct and beyond the first batch.
    let begin = match nearest.filter(|entry| u64::from(entry.position) > first.position) {
        Some(entry) => segment.verify(entry.relative_offset, entry.position, end)?,
        None => None,
    };
    let begin = begin.filter(|begin| begin.header.base_offset > first.header.last_offset()).unwrap_or(*first);
    let mut stop = (begin.position, begin.header.base_offset);
    let mut walk = BatchWalk::new(&**segment.log()?, begin.end(), u64::from(end.size));
    let mut step = Step::Batch(begin);
    while let Step::Batch(found) = step {
        // No checksum covers the base offset. If offsets fell, a reader that continued would repeat the same batches
        // for ever.
        let falls = found.header.base_offset < stop.1;
        if falls || found.end() > limit || found.header.last_offset() >= upper_bound {
            break;
        }
        stop = (found.end(), found.header.last_offset().plus(1));
        step = walk.next()?;
    }
    Ok(stop)
}

fn active(segments: &Segments) -> &Arc<Segment> {
    segments.last().expect("a log has at least one segment")
}

/// The number of the segment that holds `offset`, or the first.
fn holding(segments: &Segments, offset: Offset) -> usize {
    let (mut low, mut high) = (0, segments.len());
    while high - low > 1 {
        let middle = low + (high - low) / 2;
        if segments[middle].base_offset <= offset { low = middle } else { high = middle }
    }
    low
}

/// The segments from [`holding`] on.
fn starting_at(segments: &Segments, offset: Offset) -> impl Iterator<Item = &Arc<Segment>> {
    (holding(segments, offset)..segments.len()).map(|number| &segments[number])
}

#[cfg(test)]
mod tests {
    use thalweg_world::disk::SimDisk;

    use super::*;
    use crate::partition_dir::PartitionDir;

    #[test]
    fn a_roll_does_not_touch_the_earlier_segments() {
        let partition_dir = Arc::new(PartitionDir::new(Arc::new(SimDisk::new()), "/t-0".into()));
        let segment = |base| {
            Arc::new(Segment::new(&partition_dir, Offset(base), SegmentEnd { next_offset: Offset(base), size: 0 }))
        };
        let first = segment(10);
        let view = ReadView::new(
            vec![Arc::clone(&first)],
            LeaderEpochs::default(),
            Offset(10),
            Gaps::unmarked(false, Offset::ZERO),
        );
        let mut versions = Vec::new();
        for number in 2..100 {
            versions.push(view.segments.load_full());
            view.publish_roll(segment(10 * number));
        }
        assert_eq!(Arc::strong_count(&first), 2);
        let numbers = [0, 10, 19, 20, 555, 990, 5_000].map(|offset| holding(&view.segments.load(), Offset(offset)));
        assert_eq!(numbers, [0, 0, 0, 1, 54, 98, 98]);
    }
}
