//! Rebuilds the producer state and the transaction indexes from a snapshot and the batches after it.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use thalweg_model::{LeaderEpoch, Offset};
use thalweg_wire::batch::BatchHeader;
use thalweg_wire::records::{ControlRecord, Records};
use thalweg_world::disk::DiskFile;
use tracing::warn;

use crate::checkpoint;
use crate::config::LogConfig;
use crate::index::txn_index::{AbortedTxn, Digests};
use crate::partition_dir::{PartitionDir, SNAPSHOT};
use crate::producers::snapshot;
use crate::producers::{Marker, ProducedBatch, ProducerState};
use crate::segment::Segment;
use crate::segment::batch_walk::{BatchWalk, FoundBatch, Step};
use crate::segment::damage::{self, Expected};

/// A producer state that covers the log below `offset`.
pub(crate) struct Loaded {
    pub offset: Offset,
    pub state: ProducerState,
    pub digests: Digests,
}

pub(crate) struct Replayed {
    pub state: ProducerState,
    pub txn_indexes_changed: u32,
    /// The base offset of a segment whose damage would have changed a transaction index. The replay stopped there.
    pub damaged: Option<Offset>,
}

/// The newest readable snapshot at or below `limit`. Unreadable ones are removed, from the disk and the set.
pub(crate) fn load_snapshot(
    partition_dir: &PartitionDir,
    config: &LogConfig,
    snapshots: &mut BTreeSet<Offset>,
    limit: Offset,
) -> io::Result<Option<Loaded>> {
    while let Some(offset) = snapshots.range(..=limit).next_back().copied() {
        let path = partition_dir.file_path(offset, SNAPSHOT);
        let bytes = match checkpoint::read_small(&*partition_dir.disk, &path) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => None,
            other => other?,
        };
        if let Some((state, digests)) = bytes.and_then(|bytes| snapshot::decode(&bytes, offset, config)) {
            return Ok(Some(Loaded { offset, state, digests }));
        }
        warn!(path = %path.display(), "removing a producer snapshot that cannot be read; its state comes from the log");
        partition_dir.remove(offset, SNAPSHOT)?;
        snapshots.remove(&offset);
    }
    Ok(None)
}

/// An empty state at the end of the segments below the log's start, if a replay from the first segment must leave them out.
///
/// The cleaner skips those segments, so they can hold a transaction whose marker it has removed. It removes the snapshot at their
/// end together with such a marker.
pub(crate) fn after_trimmed(
    segments: &[Arc<Segment>],
    snapshots: &BTreeSet<Offset>,
    log_start_offset: Offset,
) -> Option<Loaded> {
    let offset = segments.iter().skip(1).map(|segment| segment.base_offset).rfind(|base| *base <= log_start_offset)?;
    (!snapshots.contains(&offset)).then(|| Loaded { offset, state: ProducerState::default(), digests: Digests::new() })
}

/// Applies every batch from the snapshot's offset on, and makes the transaction indexes agree.
pub(crate) fn replay(segments: &[Arc<Segment>], config: &LogConfig, loaded: Option<Loaded>) -> io::Result<Replayed> {
    let (offset, state) = starting_point(loaded);
    let mut replayed = Replayed { state, txn_indexes_changed: 0, damaged: None };
    let begin = segments.partition_point(|segment| segment.base_offset <= offset).saturating_sub(1);
    let mut unverified = Unverified::new(offset);

    for segment in &segments[begin..] {
        let mut aborted = segment.txn_index.entries()?;
        aborted.retain(|entry| entry.last_offset < offset);
        if !apply_segment(segment, offset, config, &mut replayed.state, &mut aborted)? {
            replayed.damaged = Some(segment.base_offset);
            break;
        }
        unverified.push(segment);
        replayed.damaged = unverified.damage_behind(segment, &aborted)?;
        if replayed.damaged.is_some() {
            break;
        }
        replayed.txn_indexes_changed += u32::from(segment.txn_index.replace(aborted)?);
    }
    Ok(replayed)
}

/// Segments that were replayed from their batch headers, without checksums.
pub(crate) struct Unverified<'a> {
    from: Offset,
    segments: Vec<&'a Segment>,
}

impl<'a> Unverified<'a> {
    pub(crate) fn new(from: Offset) -> Unverified<'a> {
        Unverified { from, segments: Vec::new() }
    }

    pub(crate) fn push(&mut self, segment: &'a Segment) {
        self.segments.push(segment);
    }

    /// Verifies them if `aborted` differs from the index of `segment`, and returns the base offset of a damaged one. One changed bit
    /// would otherwise turn an abort into a commit.
    pub(crate) fn damage_behind(&mut self, segment: &Segment, aborted: &[AbortedTxn]) -> io::Result<Option<Offset>> {
        if segment.txn_index.entries()? != aborted {
            for segment in self.segments.drain(..) {
                if !is_intact(segment, self.from)? {
                    return Ok(Some(segment.base_offset));
                }
            }
        }
        Ok(None)
    }
}

fn is_intact(segment: &Segment, from: Offset) -> io::Result<bool> {
    let (end, base_offset) = (segment.end(), segment.base_offset);
    let mut position = segment.indexed_before(from, end)?.map_or(0, |found| found.position);
    let mut expected = Expected { base_offset, offset: base_offset, gaps: true, leader_epoch: LeaderEpoch::NONE };
    let (file, size, mut bytes) = (&**segment.log()?, u64::from(end.size), Vec::new());
    while position < size {
        let Ok(header) = damage::check_batch(file, position, size, &expected, &mut bytes)? else { return Ok(false) };
        position += header.size_bytes() as u64;
        expected.offset = header.next_offset();
    }
    Ok(expected.offset <= end.next_offset)
}

pub(crate) fn starting_point(loaded: Option<Loaded>) -> (Offset, ProducerState) {
    loaded.map_or_else(|| (Offset::ZERO, ProducerState::default()), |loaded| (loaded.offset, loaded.state))
}

/// Applies the segment's batches from `from` on. Returns `false` if damaged bytes ended the walk.
pub(crate) fn apply_segment(
    segment: &Segment,
    from: Offset,
    config: &LogConfig,
    state: &mut ProducerState,
    aborted: &mut Vec<AbortedTxn>,
) -> io::Result<bool> {
    let end = segment.end();
    let first = match segment.search(from, end)? {
        Step::Batch(first) => first,
        Step::End => return Ok(end.size == 0 || from > segment.base_offset),
        Step::Invalid => return Ok(from >= end.next_offset),
    };

    let file = &**segment.log()?;
    let mut walk = BatchWalk::new(file, first.position, u64::from(end.size));
    loop {
        match walk.next()? {
            Step::Batch(found) => {
                state.note_placeholder(&found.header);
                aborted.extend(state.apply(&produced(&found.header, marker_of(file, &found)?), config))
            }
            Step::End => return Ok(true),
            Step::Invalid => return Ok(false),
        }
    }
}

/// Extracts the fields that the producer state needs from a batch.
pub(crate) fn produced(header: &BatchHeader, marker: Option<Marker>) -> ProducedBatch {
    ProducedBatch {
        producer_id: header.producer_id,
        producer_epoch: header.producer_epoch,
        base_sequence: header.base_sequence,
        base_offset: header.base_offset,
        last_offset: header.last_offset(),
        max_timestamp: header.max_timestamp,
        // Compaction may leave a control batch without its record. It opens no transaction.
        transactional: header.is_transactional() && !header.is_control(),
        marker,
    }
}

pub(crate) fn marker_of(file: &dyn DiskFile, found: &FoundBatch) -> io::Result<Option<Marker>> {
    if !found.header.is_control() || found.header.size_bytes() > CONTROL_BATCH_MAX {
        return Ok(None);
    }
    let mut bytes = vec![0; found.header.size_bytes()];
    file.read_exact_at(&mut bytes, found.position)?;
    Ok(parse_marker(&bytes))
}

/// The commit or abort marker in a control batch; `None` for other control batches.
pub(crate) fn parse_marker(bytes: &[u8]) -> Option<Marker> {
    let record = Records::open(&Bytes::copy_from_slice(bytes), CONTROL_BATCH_MAX).ok()?.next()?.ok()?;
    match ControlRecord::read(&record)? {
        ControlRecord::Commit { coordinator_epoch } => Some(Marker { committed: true, coordinator_epoch }),
        ControlRecord::Abort { coordinator_epoch } => Some(Marker { committed: false, coordinator_epoch }),
        ControlRecord::Other { .. } => None,
    }
}

/// Far above the size of a marker. It keeps a damaged length field from causing a large read.
pub(crate) const CONTROL_BATCH_MAX: usize = 4096;
