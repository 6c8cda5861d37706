//! Reads batches for a queue, and finds the offsets that hold deliverable records.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use thalweg_model::{ErrorCode, Offset};
use thalweg_storage::{AbortedTxn, ReadError};
use thalweg_wire::batch::{BatchHeader, Batches, verify_crc};
use thalweg_wire::records::UnpackedBatch;
use thalweg_world::disk;
use tracing::error;

use crate::machine::share_partition::Scan;
use crate::partition::error_map;
use crate::partition::manager::ReplicaManager;
use crate::partition::partitions::Partition;

#[derive(Clone)]
pub struct ReadRequest {
    /// The batch that holds the last offset is read whole.
    pub offsets: Range<Offset>,
    pub bytes_max: usize,
    /// The first batch may exceed `bytes_max`.
    pub at_least_one: bool,
    pub committed_only: bool,
}

pub struct LogRead {
    pub scan: Scan,
    /// Those with deliverable records.
    pub batches: Vec<(BatchHeader, Bytes)>,
}

pub fn readable_end(partition: &Partition, committed_only: bool) -> Offset {
    let visible = partition.visible();
    if committed_only { visible.last_stable_offset } else { visible.high_watermark }
}

/// Waits for the disk, and unpacks compacted batches, on another thread.
pub async fn read(
    manager: &ReplicaManager,
    partition: &Arc<Partition>,
    request: ReadRequest,
) -> Result<LogRead, ErrorCode> {
    let offset = request.offsets.start;
    let result = match disk::without_waiting(|| read_stable(partition, &request, false)) {
        Err(error) if error.would_wait() => {
            let partition = Arc::clone(partition);
            let result = manager.warmer.run(move || read_stable(&partition, &request, true)).await;
            result.ok_or(ErrorCode::NotLeaderOrFollower)?
        }
        result => result,
    };
    result.map_err(|error| {
        let code = error_map::read(&error);
        if code == ErrorCode::KafkaStorageError {
            error!(tp = %partition.tp(), %offset, %error, "a log cannot be read");
            partition.integrity().suspect(partition.tp(), offset);
        }
        if code == ErrorCode::OffsetOutOfRange { ErrorCode::NotLeaderOrFollower } else { code }
    })
}

/// Repeats a read that overlapped with retention or the cleaner, which remove the index entries of aborted transactions.
fn read_stable(partition: &Partition, request: &ReadRequest, may_block: bool) -> Result<LogRead, ReadError> {
    let removals = || (partition.compaction.mark(), partition.view().log_start_offset());
    loop {
        let before = removals();
        let result = read_once(partition, request, may_block);
        if removals() == before {
            return result;
        }
    }
}

fn read_once(partition: &Partition, request: &ReadRequest, may_block: bool) -> Result<LogRead, ReadError> {
    let (view, end) = (partition.view(), readable_end(partition, request.committed_only));
    let (first, target) = (request.offsets.start, request.offsets.end.min(end));
    let scan = Scan { offsets: first..first.max(view.log_start_offset()), records: Vec::new() };
    let mut read = LogRead { scan, batches: Vec::new() };
    let (mut bytes_left, mut at_least_one) = (request.bytes_max, request.at_least_one);
    while read.scan.offsets.end < target {
        let from = read.scan.offsets.end;
        let mut slice = view.read(from, target, bytes_left, at_least_one)?;
        if slice.is_empty() {
            slice = view.read(from, end, 0, true)?;
        }
        if slice.is_empty() || (slice.len > bytes_left && !at_least_one) {
            break;
        }
        (bytes_left, at_least_one) = (bytes_left.saturating_sub(slice.len), false);
        let bytes = Bytes::from(slice.read()?);
        let aborted = match request.committed_only {
            true => view.aborted_transactions(slice.first_offset.min(from), slice.next_offset)?,
            false => Vec::new(),
        };
        for batch in Batches::new(&bytes) {
            let next = read.scan.offsets.end;
            let corrupt = |_| ReadError::Corrupt { offset: next };
            let (header, batch) = batch.map_err(corrupt)?;
            // Damage must not finish records: clients reject a damaged batch, and a wrong header would skip offsets.
            verify_crc(batch).map_err(corrupt)?;
            let is_in_order = next < header.next_offset() && header.next_offset() <= end;
            if !is_in_order || (header.base_offset > next && !view.has_gaps()) {
                return Err(ReadError::Corrupt { offset: next });
            }
            read.scan.offsets.end = header.next_offset();
            if header.is_control() || header.record_count == 0 || is_aborted(&header, &aborted) {
                continue;
            }
            if header.record_count > header.last_offset_delta {
                add(&mut read.scan, header.base_offset..header.next_offset());
            } else if may_block {
                for record in UnpackedBatch::open(batch).map_err(corrupt)?.records() {
                    let offset = record.map_err(corrupt)?.offset;
                    add(&mut read.scan, offset..offset.plus(1));
                }
            } else {
                return Err(ReadError::Io(io::ErrorKind::WouldBlock.into()));
            }
            read.batches.push((header, bytes.slice_ref(batch)));
        }
        if read.scan.offsets.end == from {
            return Err(ReadError::Corrupt { offset: from });
        }
    }
    Ok(read)
}

fn is_aborted(header: &BatchHeader, aborted: &[AbortedTxn]) -> bool {
    let covers = |one: &AbortedTxn| (one.first_offset..=one.last_offset).contains(&header.last_offset());
    header.is_transactional() && aborted.iter().any(|one| one.producer_id == header.producer_id && covers(one))
}

fn add(scan: &mut Scan, offsets: Range<Offset>) {
    match scan.records.last_mut() {
        Some(last) if last.end == offsets.start => last.end = offsets.end,
        _ => scan.records.push(offsets),
    }
}
