//! Writes and prunes a log's producer snapshots. Every roll writes one, so that must not visit every segment.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use thalweg_model::Offset;
use thalweg_world::Shortage;
use thalweg_world::disk::{DiskFile, OpenMode};

use crate::index::txn_index::Digests;
use crate::log::PartitionLog;
use crate::partition_dir::SNAPSHOT;
use crate::producers::snapshot;
use crate::producers::txn_repair;
use crate::segment::Segment;

/// The digests of the transaction indexes of a log's first `count` segments.
#[derive(Debug, Default)]
pub(crate) struct SealedDigests {
    digests: Digests,
    count: usize,
}

impl SealedDigests {
    /// The digests of all segments. Reads only those that were not sealed at the last call.
    fn with_active(&mut self, segments: &[Arc<Segment>]) -> io::Result<Digests> {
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

impl PartitionLog {
    /// A snapshot inside the active segment.
    pub(crate) fn take_snapshot(&mut self) -> io::Result<()> {
        self.may_have_extra_snapshots = true;
        let file = self.write_snapshot()?;
        self.unsynced.push(file);
        Ok(())
    }

    /// Writes the producer state at the log's end; verified by its checksum when it is read, so not synced here.
    pub(crate) fn write_snapshot(&mut self) -> io::Result<Arc<dyn DiskFile>> {
        self.finish_rollback()?;
        let offset = self.active.next_offset;
        // Release 0.1.0 cannot read digests. The start marker shows that it can no longer return.
        let digests = self.start_marker.map(|_| self.sealed_digests.with_active(&self.segments)).transpose()?;
        let bytes = snapshot::encode(&self.producers, &digests.unwrap_or_default());
        let file = self.partition_dir.open(offset, SNAPSHOT, OpenMode::CreateOrWrite)?;
        // Not truncated first: on a full disk an existing snapshot would not get its space back.
        if let Err(error) = file.write_at(&bytes, 0).and_then(|()| file.set_len(bytes.len() as u64)) {
            if Shortage::of(&error).is_some() && !self.snapshots.contains(&offset) {
                self.partition_dir.remove(offset, SNAPSHOT)?;
            }
            return Err(error);
        }
        self.names_unsynced = true;
        self.snapshots.insert(offset);
        self.bytes_at_snapshot = u64::from(self.active.size);
        if self.may_have_extra_snapshots {
            // Those at segment starts stay with their segments; of the others the last two are enough.
            let is_inner =
                |offset: &&Offset| self.segments.binary_search_by_key(*offset, |one| one.base_offset).is_err();
            let extra: BTreeSet<Offset> = self.snapshots.iter().rev().filter(is_inner).skip(2).copied().collect();
            self.remove_snapshots(|snapshot| extra.contains(&snapshot))?;
        }
        Ok(file)
    }

    pub(crate) fn remove_snapshots(&mut self, gone: impl Fn(Offset) -> bool) -> io::Result<()> {
        for offset in self.snapshots.iter().copied().filter(|offset| gone(*offset)).collect::<Vec<_>>() {
            self.partition_dir.remove(offset, SNAPSHOT)?;
            self.snapshots.remove(&offset);
        }
        Ok(())
    }
}
