//! Verifies and compares the batches of another cluster.

use std::cmp::Ordering;
use std::ops::Range;

use bytes::Bytes;
use thalweg_model::{LeaderEpoch, Offset, Timestamp};
use thalweg_wire::batch::{self, BatchError, BatchHeader, HeaderBytes};
use thalweg_wire::records::{Records, stored_unpacked_bytes_max};

/// Why a batch of the source cannot be copied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Flaw {
    /// Another read may give other bytes.
    Damaged(String),
    Unsupported(String),
}

/// Verified batches that one append can take.
#[derive(Clone, Copy, Debug)]
pub(super) struct Run {
    pub size_bytes: usize,
    pub last: BatchHeader,
    /// Compaction has removed records before or in them.
    pub has_removals: bool,
}

/// The first batch, verified. `None` if it is cut short, or reaches beyond `end`: Kafka takes its high watermark before it reads.
pub(super) fn first(records: &[u8], end: Offset) -> Result<Option<BatchHeader>, Flaw> {
    let header = match BatchHeader::read(records) {
        Ok(header) => header,
        Err(BatchError::Truncated { .. }) => return Ok(None),
        Err(BatchError::OldMagic { magic }) => {
            return Err(Flaw::Unsupported(format!(
                "has message format {magic}, which is older than Kafka 0.11; move this topic with MirrorMaker, or delete the \
                 old records at the source"
            )));
        }
        Err(error) => return Err(Flaw::Damaged(error.to_string())),
    };
    let size = header.size_bytes();
    if size > BATCH_BYTES_MAX {
        let mib = BATCH_BYTES_MAX >> 20;
        return Err(Flaw::Unsupported(format!("has {size} bytes, and a link copies batches of up to {mib} MiB")));
    }
    batch::verify_crc(&records[..size]).map_err(|error| Flaw::Damaged(error.to_string()))?;
    let is_counted =
        header.last_offset_delta >= 0 && (0..=offset_count(&header)).contains(&i64::from(header.record_count));
    if header.base_offset < Offset::ZERO || !is_counted || header.compression().is_none() {
        return Err(Flaw::Damaged("its header is not valid".to_owned()));
    }
    Ok((header.last_offset() < end).then_some(header))
}

/// The batches from `first` on that follow each other in a log which ends at `position`. The next fetch begins with the batch
/// that ends the run, and so finds its flaw.
pub(super) fn run(records: &[u8], first_batch: BatchHeader, position: Offset, end: Offset) -> Run {
    let lacks_records = |header: &BatchHeader, position: Offset| {
        header.base_offset > position || i64::from(header.record_count) < offset_count(header)
    };
    let has_removals = lacks_records(&first_batch, position);
    let mut run = Run { size_bytes: first_batch.size_bytes(), last: first_batch, has_removals };
    while let Ok(Some(header)) = first(&records[run.size_bytes..], end) {
        let position = run.last.next_offset();
        if header.base_offset < position || is_too_far(&header, position) {
            break;
        }
        run.has_removals |= lacks_records(&header, position);
        (run.size_bytes, run.last) = (run.size_bytes + header.size_bytes(), header);
    }
    run
}

/// Whether no segment can hold the batch after a log that ends at `position`.
pub(super) fn is_too_far(header: &BatchHeader, position: Offset) -> bool {
    header.last_offset().since(position) > SPAN
}

/// Empty batches that cover `offsets`.
pub fn fillers(offsets: Range<Offset>, timestamp: Timestamp) -> impl Iterator<Item = HeaderBytes> {
    let bases = std::iter::successors(Some(offsets.start), |base| Some(base.plus(SPAN)));
    bases.take_while(move |base| *base < offsets.end).map(move |base| {
        let last_offset_delta = (offsets.end.since(base).min(SPAN) - 1) as i32;
        batch::without_records(base, last_offset_delta, LeaderEpoch::NONE, timestamp)
    })
}

/// Whether two verified batches can be the same one, after compaction on either side.
pub fn agree(local: &Bytes, source: &Bytes) -> bool {
    let (Ok(ours), Ok(theirs)) = (BatchHeader::read(local), BatchHeader::read(source)) else { return false };
    if (ours.base_offset, ours.last_offset_delta) != (theirs.base_offset, theirs.last_offset_delta) {
        return false;
    }
    if ours.record_count == 0 || theirs.record_count == 0 {
        return true;
    }
    let origin = |of: &BatchHeader| (of.producer_id, of.producer_epoch, of.base_sequence, of.is_control());
    let open = |batch, header| Records::open(batch, stored_unpacked_bytes_max(header));
    let (Ok(mut our_records), Ok(mut their_records)) = (open(local, &ours), open(source, &theirs)) else {
        return false;
    };
    let (mut our_next, mut their_next) = (our_records.next(), their_records.next());
    while let (Some(one), Some(other)) = (&our_next, &their_next) {
        let (Ok(one), Ok(other)) = (one, other) else { return false };
        match one.offset.cmp(&other.offset) {
            Ordering::Equal if one != other => return false,
            Ordering::Less | Ordering::Equal => our_next = our_records.next(),
            Ordering::Greater => their_next = their_records.next(),
        }
    }
    origin(&ours) == origin(&theirs)
}

fn offset_count(header: &BatchHeader) -> i64 {
    i64::from(header.last_offset_delta) + 1
}

/// The offsets that one empty batch covers at most.
pub(super) const SPAN: i64 = i32::MAX as i64;
/// Kafka's default limit for a request. Followers accept twice as much.
const BATCH_BYTES_MAX: usize = 100 << 20;
