//! Writes and prunes a log's producer snapshots. Every roll writes one, so that must not visit every segment.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use thalweg_model::Offset;
use thalweg_world::Shortage;
use thalweg_world::disk::{DiskFile, OpenMode};

use super::active::ActiveSegment;
use super::segments::SegmentList;
use crate::config::LogConfig;
use crate::index::txn_index::Digests;
use crate::partition_dir::{PartitionDir, SNAPSHOT};
use crate::producers::replay::{self, Replayed};
use crate::producers::{ProducerState, snapshot, txn_repair};

/// The `.snapshot` files of a log.
#[derive(Debug)]
pub(super) struct ProducerSnapshots {
    partition_dir: Arc<PartitionDir>,
    offsets: BTreeSet<Offset>,
    /// The revision of the segment list at the last roll, unless a snapshot was written since. While the revision lasts, there is
    /// nothing to prune.
    pruned_at: Option<u64>,
    sealed_digests: SealedDigests,
    /// The size of the active segment at its last snapshot.
    size_at_last: u32,
}

impl ProducerSnapshots {
    pub(super) fn new(offsets: BTreeSet<Offset>, partition_dir: &Arc<PartitionDir>) -> ProducerSnapshots {
        let (partition_dir, sealed_digests) = (Arc::clone(partition_dir), SealedDigests::default());
        ProducerSnapshots { partition_dir, offsets, pruned_at: None, sealed_digests, size_at_last: 0 }
    }

    /// For a synced copy of the folder.
    pub(super) fn relocate(&mut self, partition_dir: &Arc<PartitionDir>) {
        self.partition_dir = Arc::clone(partition_dir);
    }

    pub(super) fn contains(&self, offset: Offset) -> bool {
        self.offsets.contains(&offset)
    }

    /// Whether a restart would replay too much of the active segment.
    pub(super) fn is_due(&self, active: &ActiveSegment) -> bool {
        active.size.saturating_sub(self.size_at_last) >= INTERVAL_BYTES
    }

    /// Writes the producer state at the log's end. The caller syncs the file and the directory, and calls
    /// [`ProducerSnapshots::prune`].
    pub(super) fn write(
        &mut self,
        producers: &ProducerState,
        segments: &SegmentList,
        active: &ActiveSegment,
    ) -> io::Result<Arc<dyn DiskFile>> {
        let offset = active.next_offset;
        let digests = self.sealed_digests.with_active(segments)?;
        let bytes = snapshot::encode(producers, &digests);
        let file = self.partition_dir.open(offset, SNAPSHOT, OpenMode::CreateOrWrite)?;
        // Not truncated first: on a full disk an existing snapshot would not get its space back.
        if let Err(error) = file.write_at(&bytes, 0).and_then(|()| file.set_len(bytes.len() as u64)) {
            if Shortage::of(&error).is_some() && !self.contains(offset) {
                self.partition_dir.remove(offset, SNAPSHOT)?;
            }
            return Err(error);
        }
        self.offsets.insert(offset);
        self.size_at_last = active.size;
        Ok(file)
    }

    /// Keeps the snapshots at segment starts, and the last two of the others. `is_roll`: the newest is about to be a segment's start.
    pub(super) fn prune(&mut self, segments: &SegmentList, is_roll: bool) -> io::Result<()> {
        // Until a roll is complete, its snapshot lies inside the segment too.
        if self.pruned_at.take() == Some(segments.revision()) && is_roll {
            return Ok(());
        }
        let is_inner = |offset: &&Offset| segments.position_of(**offset).is_none();
        let extra: BTreeSet<Offset> = self.offsets.iter().rev().filter(is_inner).skip(2).copied().collect();
        self.remove(|offset| extra.contains(&offset))
    }

    /// A segment begins at the newest snapshot.
    pub(super) fn rolled(&mut self, segments: &SegmentList) {
        (self.pruned_at, self.size_at_last) = (Some(segments.revision()), 0);
    }

    pub(super) fn remove(&mut self, is_gone: impl Fn(Offset) -> bool) -> io::Result<()> {
        for offset in self.offsets.iter().copied().filter(|offset| is_gone(*offset)).collect::<Vec<_>>() {
            self.partition_dir.remove(offset, SNAPSHOT)?;
            self.offsets.remove(&offset);
        }
        Ok(())
    }

    /// Forgets the snapshots below `offset`. The caller removes their files.
    pub(super) fn take_below(&mut self, offset: Offset) -> BTreeSet<Offset> {
        let kept = self.offsets.split_off(&offset);
        std::mem::replace(&mut self.offsets, kept)
    }

    /// Rebuilds the producer state at `end` from the newest readable snapshot and the batches after it.
    pub(super) fn replay(&mut self, segments: &SegmentList, end: Offset, config: &LogConfig) -> io::Result<Replayed> {
        let loaded = replay::load_snapshot(&self.partition_dir, config, &mut self.offsets, end)?;
        // The replay may rebuild transaction indexes.
        self.sealed_digests = SealedDigests::default();
        replay::replay(segments, config, loaded)
    }
}

/// The digests of the transaction indexes of a log's first `count` segments.
#[derive(Debug, Default)]
struct SealedDigests {
    digests: Digests,
    count: usize,
    /// Of the segment list.
    revision: u64,
}

impl SealedDigests {
    /// The digests of all segments. Reads only those that were not sealed at the last call.
    fn with_active(&mut self, segments: &SegmentList) -> io::Result<Digests> {
        if self.revision != segments.revision() {
            *self = SealedDigests { revision: segments.revision(), ..SealedDigests::default() };
        }
        let (sealed, active) = segments.split_at(segments.len() - 1);
        self.digests.extend(txn_repair::digests(&sealed[self.count..])?);
        self.count = sealed.len();
        let mut digests = self.digests.clone();
        digests.extend(txn_repair::digests(active)?);
        debug_assert!(
            txn_repair::digests(segments).ok().is_none_or(|read| read == digests),
            "a sealed segment changed"
        );
        Ok(digests)
    }
}

/// Producers are replayed from at most about this many bytes of log before a checkpoint.
const INTERVAL_BYTES: u32 = 16 << 20;
