//! Reads the content of one object from the local log. All calls block.

use bytes::Bytes;
use thalweg_bucket::object::{BadBatch, CHUNK_BYTES, ObjectData};
use thalweg_model::{LeaderEpoch, Offset, Timestamp};
use thalweg_proto::v1::AbortedRange;
use thalweg_storage::{AbortedTxn, ProducerReplay, ReadError, ReadView};
use thalweg_wire::batch::without_records;

/// The offsets of one object.
#[derive(Clone, Copy, Debug)]
pub(in crate::tier) struct Range {
    pub from: Offset,
    /// At most the last stable offset.
    pub until: Offset,
    /// The object ends with the batch that reaches this size.
    pub bytes: u64,
    /// If the log has no more batches below `until`, the object still covers the offsets up to here.
    pub covers: Offset,
}

pub(in crate::tier) struct Content {
    pub data: ObjectData,
    pub aborted: Vec<AbortedRange>,
    /// There is no further batch below the range's end.
    pub is_last: bool,
}

#[derive(Debug, thiserror::Error)]
pub(in crate::tier) enum SourceError {
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Batch(#[from] BadBatch),
}

/// Reads and verifies `range`, and applies its batches to `producers`.
pub(in crate::tier) fn read(
    view: &ReadView,
    range: Range,
    producers: &mut ProducerReplay,
) -> Result<Content, SourceError> {
    let mut data = ObjectData::new(range.from);
    let mut replayed = Vec::new();
    let mut push = |data: &mut ObjectData, batches: Bytes| {
        data.push(batches.clone(), view.has_gaps(), |offset| view.epoch_for(offset))
            .map(|()| producers.apply_noting_aborts(&batches, &mut replayed))
    };
    let mut is_last = range.from >= range.until;
    while !is_last && data.size_bytes() < range.bytes {
        let room = usize::try_from(range.bytes - data.size_bytes()).unwrap_or(usize::MAX);
        let slice = view.read(data.end_offset(), range.until, room.min(CHUNK_BYTES), true)?;
        push(&mut data, slice.read().map_err(ReadError::Io)?.into())?;
        is_last = slice.is_empty() || data.end_offset() >= range.until;
    }
    let (end, covers) = (data.end_offset(), range.covers.min(range.until));
    if is_last && end < covers {
        if !view.has_gaps() {
            return Err(ReadError::Corrupt { offset: end }.into());
        }
        // Compaction has removed the last batches.
        push(&mut data, empty_batch(end, covers, view.epoch_for(covers.plus(-1)).unwrap_or(LeaderEpoch::NONE)))?;
    }
    let aborted =
        if data.size_bytes() > 0 { aborted(view, range.from, data.end_offset(), &replayed)? } else { Vec::new() };
    Ok(Content { data, aborted, is_last })
}

/// Covers offsets whose records are lost. Their epoch is unknown.
pub(super) fn gap(from: Offset, to: Offset) -> Result<Content, SourceError> {
    let mut data = ObjectData::new(from);
    data.push(empty_batch(from, to, LeaderEpoch::NONE), true, |_| None)?;
    Ok(Content { data, aborted: Vec::new(), is_last: true })
}

/// It ends at `to`, and begins as near to `from` as a batch can.
fn empty_batch(from: Offset, to: Offset, epoch: LeaderEpoch) -> Bytes {
    let base = from.max(to.plus(-i64::from(i32::MAX)));
    let delta = i32::try_from(to.since(base) - 1).unwrap_or(i32::MAX);
    Bytes::copy_from_slice(&without_records(base, delta, epoch, Timestamp::NONE))
}

fn aborted(view: &ReadView, from: Offset, to: Offset, replayed: &[AbortedTxn]) -> Result<Vec<AbortedRange>, ReadError> {
    let mut aborted = view.aborted_transactions(from, to)?;
    // A replica that was copied without the bucket's producer state does not know where these began (S16).
    for earlier in replayed.iter().filter(|one| one.first_offset < from) {
        match aborted.binary_search_by_key(&earlier.last_offset, |one| one.last_offset) {
            Ok(position) => aborted[position] = *earlier,
            Err(position) => aborted.insert(position, *earlier),
        }
    }
    // A segment that was deleted since the records were read took its transaction index along.
    let log_start_offset = view.log_start_offset();
    if log_start_offset > from {
        return Err(ReadError::OutOfRange { offset: from, log_start_offset, log_end_offset: view.log_end_offset() });
    }
    let ranges = aborted.iter().map(|aborted| AbortedRange {
        producer_id: aborted.producer_id.0,
        first_offset: aborted.first_offset.0,
        last_offset: aborted.last_offset.0,
    });
    Ok(ranges.collect())
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use thalweg_model::{NodeId, PartitionIndex, ProducerEpoch, ProducerId, TopicId, TopicName, TopicPartition};
    use thalweg_storage::{AppendOrigin, DirIdentity, LogConfig, LogDir, LogDirConfig, PartitionLog};
    use thalweg_wire::compression::Compression;
    use thalweg_wire::records::{ControlRecord, RecordBatchBuilder};
    use thalweg_world::disk::SimDisk;

    use super::*;

    /// Ten batches of two records in one transaction, over several segments, and its abort marker at offset 20.
    fn aborted_log() -> (LogDir, PartitionLog) {
        let identity = DirIdentity { cluster_id: "c".into(), node_id: NodeId(1), new_directory_id: TopicId([2; 16]) };
        let dir = LogDir::open(Arc::new(SimDisk::new()), Path::new("/d"), &identity, LogDirConfig::default()).unwrap();
        let tp = TopicPartition::new(TopicName::new("t").unwrap(), PartitionIndex(0));
        let config = LogConfig { segment_bytes: 300, ..LogConfig::default() };
        let mut log = dir.create_partition(&tp, TopicId([1; 16]), config).unwrap();
        log.begin_epoch(LeaderEpoch(0)).unwrap();
        let (id, epoch, now) = (ProducerId(7), ProducerEpoch(0), Timestamp(1));
        for sequence in 0..10 {
            let mut batch =
                RecordBatchBuilder::new(Compression::None).producer(id, epoch, 2 * sequence).transactional();
            (0..2).for_each(|_| batch.append(now, None, Some(b"v"), &[]));
            log.append(&batch.build().unwrap(), now, LeaderEpoch(0), AppendOrigin::Client).unwrap();
        }
        let marker = RecordBatchBuilder::marker(ControlRecord::Abort { coordinator_epoch: 1 }, id, epoch, now).unwrap();
        log.append(&marker.build().unwrap(), now, LeaderEpoch(0), AppendOrigin::Client).unwrap();
        (dir, log)
    }

    fn content(log: &PartitionLog, from: i64, until: i64, bytes: u64) -> Result<Content, SourceError> {
        let mut producers = log.producer_source(Offset(from)).start(None).unwrap();
        let range = Range { from: Offset(from), until: Offset(until), bytes, covers: Offset::ZERO };
        read(&log.view(), range, &mut producers)
    }

    #[test]
    fn each_object_names_an_aborted_transaction_whose_marker_lies_in_a_later_one() {
        let (_dir, log) = aborted_log();
        let (mut from, mut sizes) = (0, Vec::new());
        while from < 21 {
            let content = content(&log, from, 21, 200).unwrap();
            assert_eq!(content.aborted, [AbortedRange { producer_id: 7, first_offset: 0, last_offset: 20 }]);
            from = content.data.end_offset().0;
            assert_eq!(content.is_last, from == 21);
            sizes.push(content.data.size_bytes());
        }
        assert_eq!((sizes.len(), sizes.iter().sum()), (4, log.view().size_bytes()));
    }

    #[test]
    fn an_object_may_begin_within_a_batch_but_not_below_the_local_start() {
        let (_dir, mut log) = aborted_log();
        log.advance_log_start(Offset(5)).unwrap();
        assert_eq!(content(&log, 5, 9, u64::MAX).unwrap().data.end_offset(), Offset(8));
        assert!(matches!(content(&log, 4, 9, u64::MAX), Err(SourceError::Read(ReadError::OutOfRange { .. }))));
    }
}
