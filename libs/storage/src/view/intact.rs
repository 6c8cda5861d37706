//! Verifies the batches of a read before they leave the broker (REPLICATION G13).
//!
//! The rules are those of the scrub, so the scrub confirms whatever stops a reader.

use std::io;
use std::ops::Range;

use thalweg_model::{LeaderEpoch, Offset};
use thalweg_wire::batch::{BATCH_HEADER_BYTES, BatchHeader};
use thalweg_world::disk::{self, DiskFile};

use super::{LogSlice, ReadView};
use crate::epochs::LeaderEpochs;
use crate::error::ReadError;
use crate::segment::batch_reader::BatchReader;
use crate::segment::{Segment, SegmentEnd};

/// The verified part of a segment ends here.
struct Progress {
    position: u64,
    next_offset: Offset,
}

impl ReadView {
    /// The batches of `slice` before the first damaged one; `None` if that leaves none.
    ///
    /// `from`: the offset that was asked for. `follows_known_batch`: the batch before the slice is known to end there.
    ///
    /// # Errors
    /// The first batch cannot be read. `WouldBlock` also for a slice that is too large for a thread that must not wait.
    pub(super) fn intact_part(
        &self,
        segment: &Segment,
        end: SegmentEnd,
        slice: LogSlice,
        from: Offset,
        follows_known_batch: bool,
    ) -> io::Result<Option<LogSlice>> {
        let stop = slice.position + slice.len as u64;
        if !disk::may_wait() && slice.len > INLINE_BYTES_MAX {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        if !disk::may_wait() && slice.len > UNPROBED_BYTES_MAX {
            // Fails before any work is done that another thread would repeat.
            slice.file.read_at(&mut [0], stop - 1)?;
        }

        let (position, next_offset) =
            if follows_known_batch { (slice.position, from) } else { segment.boundary_before(from, end)? };
        if position > slice.position {
            return Ok(None);
        }
        let mut progress = Progress { position, next_offset };
        if let Err(error) = self.advance(&mut progress, &*slice.file, stop, end)
            && (error.kind() == io::ErrorKind::WouldBlock || progress.position <= slice.position)
        {
            return Err(error);
        }

        let Progress { position, next_offset } = progress;
        let lacks_last_batches = next_offset < slice.next_offset && !self.gaps().may_end_before(end.next_offset);
        Ok(if position <= slice.position {
            None
        } else if position == stop && !(slice.to_segment_end && lacks_last_batches) {
            Some(slice)
        } else {
            Some(LogSlice { len: (position - slice.position) as usize, next_offset, to_segment_end: false, ..slice })
        })
    }

    /// Whether a segment in which a search found nothing from `from` on really ends earlier. A damaged offset looks the same.
    pub(super) fn ends_intact(&self, segment: &Segment, end: SegmentEnd, from: Offset) -> io::Result<bool> {
        let (position, next_offset) = segment.boundary_before(from, end)?;
        let mut progress = Progress { position, next_offset };
        self.advance(&mut progress, &**segment.log()?, u64::from(end.size), end)?;
        Ok(progress.position == u64::from(end.size))
    }

    /// Verifies the batches from the one that holds `from` up to position `stop`, for a search that has read only their headers.
    pub(super) fn verify_passed(
        &self,
        segment: &Segment,
        end: SegmentEnd,
        from: Offset,
        stop: u64,
    ) -> Result<(), ReadError> {
        let (position, next_offset) = segment.boundary_before(from, end)?;
        let mut progress = Progress { position, next_offset };
        self.advance(&mut progress, &**segment.log()?, stop, end)?;
        if progress.position < stop {
            return Err(ReadError::Corrupt { offset: progress.next_offset.max(self.log_start_offset()) });
        }
        Ok(())
    }

    /// Moves `progress` over intact batches, up to position `stop`.
    fn advance(&self, progress: &mut Progress, file: &dyn DiskFile, stop: u64, end: SegmentEnd) -> io::Result<()> {
        let (epochs, log_start_offset) = (self.epochs.load(), self.log_start_offset());
        let mut reader = BatchReader::new(file, (stop + BATCH_HEADER_BYTES as u64).min(u64::from(end.size)));
        while progress.position < stop {
            let Ok(header) = reader.verified(progress.position)? else { break };
            let position = progress.position + header.size_bytes() as u64;
            let offsets = progress.next_offset..end.next_offset;
            if position > stop || check_header(&header, offsets, &epochs, log_start_offset).is_err() {
                break;
            }
            // A gap is either left by compaction or a raised offset. Only the next batch tells which.
            if header.base_offset > progress.next_offset
                && reader.header(position)?.is_some_and(|next| next.base_offset < header.next_offset())
            {
                break;
            }
            *progress = Progress { position, next_offset: header.next_offset() };
        }
        Ok(())
    }
}

/// Checks the fields that no CRC covers. `offsets`: from the end of the batch before to the end of the segment.
pub(super) fn check_header(
    header: &BatchHeader,
    offsets: Range<Offset>,
    epochs: &LeaderEpochs,
    log_start_offset: Offset,
) -> Result<(), &'static str> {
    if header.base_offset < offsets.start || header.next_offset() > offsets.end {
        return Err("the batch's offset is out of order");
    }
    if header.base_offset >= log_start_offset
        && header.leader_epoch != LeaderEpoch::NONE
        && epochs.epoch_for(header.base_offset).is_some_and(|epoch| epoch != header.leader_epoch)
    {
        return Err("the batch's leader epoch differs from leader-epoch-checkpoint");
    }
    Ok(())
}

/// Twice a consumer's default limit for a partition.
const INLINE_BYTES_MAX: usize = 2 << 20;
const UNPROBED_BYTES_MAX: usize = 256 << 10;
