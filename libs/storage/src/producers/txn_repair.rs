//! Rebuilds transaction indexes that differ from the digests in a producer snapshot.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use thalweg_model::Offset;

use crate::config::LogConfig;
use crate::index::txn_index::Digests;
use crate::producers::replay::{self, Loaded, Unverified};
use crate::segment::Segment;

pub(crate) enum Repair {
    Done {
        rebuilt_count: u32,
    },
    /// An index is wrong, and the records of this segment are too damaged to rebuild it.
    Damaged {
        base_offset: Offset,
    },
}

pub(crate) fn digests(segments: &[Arc<Segment>]) -> io::Result<Digests> {
    let mut digests = Digests::new();
    for segment in segments {
        let digest = segment.txn_index.digest(Offset::MAX)?;
        if digest != 0 {
            digests.insert(segment.base_offset, digest);
        }
    }
    Ok(digests)
}

/// Verifies the entries below the snapshot `newest`. The replay that follows derives the others.
pub(crate) fn repair(
    segments: &[Arc<Segment>],
    config: &LogConfig,
    snapshots: &mut BTreeSet<Offset>,
    newest: &Loaded,
) -> io::Result<Repair> {
    let mut suspects = Vec::new();
    for segment in segments.iter().take_while(|segment| segment.base_offset < newest.offset) {
        let stored = newest.digests.range(segment.base_offset..segment.end().next_offset);
        if segment.txn_index.digest(newest.offset)? != stored.map(|(_, digest)| *digest).fold(0, u64::wrapping_add) {
            suspects.push(segment.base_offset);
        }
    }

    let mut rebuilt_count = 0;
    let Some((&first, &last)) = suspects.first().zip(suspects.last()) else {
        return Ok(Repair::Done { rebuilt_count });
    };

    let older = replay::load_snapshot(&segments[0].partition_dir, config, snapshots, first)?;
    let (from, mut state) = replay::starting_point(older);
    let mut unverified = Unverified::new(from);
    for segment in segments.iter().filter(|segment| segment.end().next_offset > from && segment.base_offset <= last) {
        let mut aborted = Vec::new();
        if !replay::apply_segment(segment, from, config, &mut state, &mut aborted)? {
            return Ok(Repair::Damaged { base_offset: segment.base_offset });
        }
        // Committed transactions are not needed here, and would fill the memory.
        state.advance_high_watermark(Offset::MAX);
        unverified.push(segment);
        if suspects.binary_search(&segment.base_offset).is_ok() {
            if let Some(base_offset) = unverified.damage_behind(segment, &aborted)? {
                return Ok(Repair::Damaged { base_offset });
            }
            rebuilt_count += u32::from(segment.txn_index.replace(aborted)?);
        }
    }
    Ok(Repair::Done { rebuilt_count })
}
