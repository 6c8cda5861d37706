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

use super::queue::Queue;
use crate::machine::share::partition::Scan;
use crate::partition::fetch::failure;
use crate::partition::manager::ReplicaManager;
use crate::partition::partitions::Partition;
use crate::partition::tier::read::{Chunk, Miss, Outcomes, Place, TierReader, client_id};

#[derive(Clone)]
pub(crate) struct ReadRequest {
    /// The batch that holds the last offset is read whole.
    pub offsets: Range<Offset>,
    pub bytes_max: usize,
    /// The first batch may exceed `bytes_max`.
    pub at_least_one: bool,
    pub committed_only: bool,
}

pub(crate) struct LogRead {
    pub scan: Scan,
    /// Those with deliverable records.
    pub batches: Vec<(BatchHeader, Bytes)>,
}

pub(crate) fn readable_end(partition: &Partition, committed_only: bool) -> Offset {
    let visible = partition.visible();
    if committed_only { visible.last_stable_offset } else { visible.high_watermark }
}

/// Waits for the disk, and unpacks compacted batches, on another thread.
///
/// The scan is empty while the records are downloaded from the bucket. The partition's waiters are signalled when they
/// have arrived.
pub(crate) async fn read(manager: &ReplicaManager, queue: &Queue, request: ReadRequest) -> Result<LogRead, ErrorCode> {
    let (partition, first) = (&queue.partition, request.offsets.start);
    let tier_reader = TierReader::new(manager, partition, client_id(&queue.group));
    loop {
        let source = match Source::find(tier_reader, first.max(partition.log_start_offset()), request.committed_only) {
            Ok(None) => continue,
            Ok(Some(source)) => source,
            Err(Miss::Damaged) => return Err(ErrorCode::KafkaStorageError),
            Err(Miss::Pending) => {
                return Ok(LogRead { scan: Scan { offsets: first..first, records: Vec::new() }, batches: Vec::new() });
            }
        };
        let result = match disk::without_waiting(|| read_stable(partition, &source, &request, false)) {
            Err(error) if error.would_wait() => {
                let (partition, source, request) = (Arc::clone(partition), source.clone(), request.clone());
                let result = manager.warmer.run(move || read_stable(&partition, &source, &request, true)).await;
                result.ok_or(ErrorCode::NotLeaderOrFollower)?
            }
            result => result,
        };
        return match (result, &source.chunk) {
            (Ok(read), None) => Ok(read),
            (Ok(read), Some(chunk)) => {
                tier_reader.served(chunk, read.scan.offsets.end);
                Ok(read)
            }
            (Err(ReadError::OutOfRange { .. }), Some(_)) => continue,
            (Err(error), Some(chunk)) => Err(tier_reader.discard(chunk, &error)),
            // Retention or eviction has overtaken the read.
            (Err(_), None) if source.start < partition.view().log_start_offset() => continue,
            (Err(error), None) => match failure::report(manager, partition, first, &error) {
                ErrorCode::OffsetOutOfRange => Err(ErrorCode::NotLeaderOrFollower),
                code => Err(code),
            },
        };
    }
}

#[derive(Clone)]
struct Source {
    /// The requested offsets below it no longer have records.
    start: Offset,
    /// `None` for the local log.
    chunk: Option<Arc<Chunk>>,
    /// Of the chunk, for a reader of committed records.
    outcomes: Option<Outcomes>,
}

impl Source {
    /// `None` if the offset has been deleted.
    fn find(tier_reader: TierReader<'_>, offset: Offset, committed_only: bool) -> Result<Option<Source>, Miss> {
        Ok(match tier_reader.place(offset)? {
            Place::Deleted => None,
            Place::Local(start) => Some(Source { start, chunk: None, outcomes: None }),
            Place::Cached(chunk, start) => {
                let outcomes = committed_only.then(|| tier_reader.outcomes(&chunk)).transpose()?;
                Some(Source { start, chunk: Some(chunk), outcomes })
            }
        })
    }
}

/// Repeats a read that overlapped with retention or the cleaner, which remove the index entries of aborted transactions.
fn read_stable(
    partition: &Partition,
    source: &Source,
    request: &ReadRequest,
    may_block: bool,
) -> Result<LogRead, ReadError> {
    let removals = || (partition.compaction.mark(), partition.view().log_start_offset());
    loop {
        let before = removals();
        let result = read_once(partition, source, request, may_block);
        if removals() == before {
            return result;
        }
    }
}

fn read_once(
    partition: &Partition,
    source: &Source,
    request: &ReadRequest,
    may_block: bool,
) -> Result<LogRead, ReadError> {
    let (view, end) = (partition.view(), readable_end(partition, request.committed_only));
    let slice_of = |from, bound, bytes_max, at_least_one| match &source.chunk {
        Some(chunk) => chunk.read(from, bound, bytes_max, at_least_one),
        None => view.read(from, bound, bytes_max, at_least_one),
    };
    let target = request.offsets.end.min(end);
    let scan = Scan { offsets: request.offsets.start..source.start, records: Vec::new() };
    let mut read = LogRead { scan, batches: Vec::new() };
    let (mut bytes_left, mut at_least_one) = (request.bytes_max, request.at_least_one);
    while read.scan.offsets.end < target {
        let from = read.scan.offsets.end;
        let slice = match slice_of(from, target, bytes_left, at_least_one) {
            Ok(slice) if slice.is_empty() => slice_of(from, end, 0, true),
            other => other,
        };
        let slice = match slice {
            // The batches before a damaged one are delivered, and the next read gets the error.
            Err(ReadError::Corrupt { .. }) if from > source.start => break,
            other => other?,
        };
        if slice.is_empty() || (slice.len > bytes_left && !at_least_one) {
            break;
        }
        (bytes_left, at_least_one) = (bytes_left.saturating_sub(slice.len), false);
        let bytes = Bytes::from(slice.read()?);
        let aborted = match &source.outcomes {
            _ if !request.committed_only => Vec::new(),
            Some(outcomes) => outcomes.aborted(view, from, slice.next_offset)?,
            None => view.aborted_transactions(slice.first_offset.min(from), slice.next_offset)?,
        };
        for batch in Batches::new(&bytes) {
            let next = read.scan.offsets.end;
            let corrupt = |_| ReadError::Corrupt { offset: next };
            let (header, batch) = batch.map_err(corrupt)?;
            // Damage must not finish records: clients reject a damaged batch, and a wrong header would skip offsets.
            verify_crc(batch).map_err(corrupt)?;
            let is_in_order = next < header.next_offset() && header.next_offset() <= end;
            if !is_in_order || (header.base_offset > next && source.chunk.is_none() && !view.has_gaps()) {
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

#[cfg(test)]
mod tests {
    use thalweg_model::LeaderEpoch;

    use super::*;
    use crate::partition::tier::read::testing::{Broker, mixed_batches, plain_batches};

    async fn scan_all(broker: &Broker, partition: &Arc<Partition>) -> Vec<i64> {
        let queue = Queue::new("g".into(), Arc::clone(partition), LeaderEpoch(0), Arc::default());
        let (mut offsets, mut next) = (Vec::new(), Offset::ZERO);
        while next < partition.high_watermark() {
            broker.load(partition, next).await.unwrap();
            let request =
                ReadRequest { offsets: next..next.plus(5), bytes_max: 400, at_least_one: true, committed_only: true };
            let scan = read(&broker.manager, &queue, request).await.unwrap().scan;
            offsets.extend(scan.records.iter().flat_map(|range| range.start.0..range.end.0));
            next = scan.offsets.end;
        }
        offsets
    }

    #[tokio::test]
    async fn a_queue_gets_the_batches_before_a_damaged_one_and_then_an_error() {
        let (broker, batches) = (Broker::new(&[]), plain_batches(0..4, 10));
        let log = broker.log(0, &batches);
        let epoch_position = 2 * batches[0].len() + 15;
        broker.disk.corrupt("/data/t-0/00000000000000000000.log".as_ref(), |bytes| bytes[epoch_position] ^= 1).unwrap();

        let queue = Queue::new("g".into(), Arc::clone(&log.partition), LeaderEpoch(0), Arc::default());
        let request = |from| ReadRequest {
            offsets: Offset(from)..Offset(4),
            bytes_max: 1 << 20,
            at_least_one: true,
            committed_only: false,
        };
        assert_eq!(read(&broker.manager, &queue, request(0)).await.unwrap().scan.offsets, Offset(0)..Offset(2));
        assert_eq!(read(&broker.manager, &queue, request(2)).await.err(), Some(ErrorCode::KafkaStorageError));
        assert_eq!(log.partition.integrity().state().suspects.get(&log.partition.tp()), Some(&Offset(2)));
    }

    #[tokio::test]
    async fn a_queue_skips_no_evicted_record() {
        let (broker, batches) = (Broker::new(&[]), mixed_batches());
        let (twin, mut tiered) = (broker.log(0, &batches), broker.log(1, &batches));
        tiered.upload(&broker, &batches[..60], 12, 4).await;
        tiered.evict(100);
        let queue = Queue::new("g".into(), Arc::clone(&tiered.partition), LeaderEpoch(0), Arc::default());
        let request =
            ReadRequest { offsets: Offset(0)..Offset(5), bytes_max: 400, at_least_one: true, committed_only: true };
        assert_eq!(read(&broker.manager, &queue, request).await.unwrap().scan.offsets, Offset(0)..Offset(0));
        assert_eq!(scan_all(&broker, &tiered.partition).await, scan_all(&broker, &twin.partition).await);
    }
}
