//! Recovers a log's leader epochs from `leader-epoch-checkpoint` and the batches.

use std::io;
use std::sync::Arc;

use thalweg_model::{LeaderEpoch, Offset};
use tracing::warn;

use super::scan::Scanned;
use super::{Recovery, RecoveryPoint};
use crate::epochs::{self, EpochEntry, LeaderEpochs};
use crate::error::OpenError;
use crate::segment::Segment;
use crate::segment::batch_walk::{BatchWalk, FoundBatch};

impl Recovery<'_> {
    /// Takes the flushed epochs from the epoch file, and the later ones from the records. If the two conflict, reads
    /// the epochs from the whole log.
    pub(super) fn recover_epochs(
        &mut self,
        segments: &[Arc<Segment>],
        scanned: &[Scanned],
        log_start_offset: Offset,
    ) -> Result<LeaderEpochs, OpenError> {
        let path = self.partition_dir.path.join(epochs::FILE_NAME);
        let log_end_offset = segments.last().map_or(Offset::ZERO, |segment| segment.end().next_offset);
        let stored = LeaderEpochs::read(&*self.partition_dir.disk, &path).ok().flatten();
        let starts = scanned.iter().flat_map(|found| &found.epoch_starts).filter(|entry| entry.epoch >= LeaderEpoch(0));
        let starts: Vec<EpochEntry> = starts.copied().collect();
        let whole = stored.clone().filter(|epochs| epochs.reaches(log_start_offset));
        let (mut epochs, mut changed) = match whole.and_then(|stored| self.with_scanned(stored, &starts)) {
            Some(found) => found,
            None => (self.epochs_of_log(segments, scanned).map_err(|error| self.io(error))?, true),
        };
        if !matches_batches(&epochs, segments, log_start_offset).map_err(|error| self.io(error))?
            && let Some(rebuilt) = consistent_epochs(segments).map_err(|error| self.io(error))?
        {
            warn!(path = %path.display(), "rebuilding leader epochs that differ from the batches");
            (epochs, changed) = (rebuilt, true);
        }
        if changed && epochs.entries().is_empty() {
            return Ok(epochs);
        }
        changed |= self.gaps.are_allowed() && epochs.extend_to(log_start_offset);
        changed |= epochs.truncate_from_start(log_start_offset);
        // This step comes last, because the line above may move an epoch's start to the log's end, where it has no
        // records either.
        changed |= epochs.truncate_from_end(log_end_offset);
        // A log that starts with a batch without an epoch is rebuilt at each open, with the same result.
        if changed && stored.as_ref() != Some(&epochs) {
            self.report.rebuilt_count += 1;
            self.synced(epochs.write(&*self.partition_dir.disk, &path))?;
        }
        epochs.shrink();
        Ok(epochs)
    }

    /// The saved epochs, corrected to agree with those of the scanned batches (`starts`), and whether they changed.
    /// `None` if even the epochs of flushed records disagree.
    fn with_scanned(&self, stored: LeaderEpochs, starts: &[EpochEntry]) -> Option<(LeaderEpochs, bool)> {
        let Some(first) = starts.first() else { return Some((stored, false)) };
        let is_known = |entry: &EpochEntry| stored.epoch_for(entry.start_offset) == Some(entry.epoch);
        // An epoch without records, which was dropped after the file was written.
        let is_empty = |entry: &EpochEntry| {
            entry.start_offset > first.start_offset && starts.iter().all(|start| start.epoch != entry.epoch)
        };
        if starts.iter().all(is_known) && !stored.entries().iter().any(is_empty) {
            return Some((stored, false));
        }
        let mut epochs = stored;
        let is_unflushed = matches!(self.recovery_point, RecoveryPoint::Known(point) if first.start_offset >= point);
        epochs.truncate_from_end(first.start_offset.plus(i64::from(!is_unflushed)));
        let before = epochs.latest().map_or(LeaderEpoch::NONE, |last| last.epoch);
        if before != first.epoch && (before > first.epoch || !is_unflushed) {
            return None;
        }
        for start in starts {
            epochs.assign(start.epoch, start.start_offset);
        }
        Some((epochs, true))
    }

    /// The epochs in the log's batches. The scanned batches are verified, and earlier headers must not contradict them.
    fn epochs_of_log(&self, segments: &[Arc<Segment>], scanned: &[Scanned]) -> io::Result<LeaderEpochs> {
        let mut epochs = LeaderEpochs::default();
        let proven = || scanned.iter().flat_map(|found| &found.epoch_starts);
        let first = proven().next().copied();
        for segment in segments {
            let mut walk = BatchWalk::new(&**segment.log()?, 0, u64::from(segment.end().size));
            while let Some(found) = walk.next_batch()? {
                let (epoch, start_offset) = (found.header.leader_epoch, found.header.base_offset);
                if first.is_none_or(|first| start_offset < first.start_offset && epoch <= first.epoch) {
                    epochs.assign(epoch, start_offset);
                }
            }
        }
        for entry in proven() {
            epochs.assign(entry.epoch, entry.start_offset);
        }
        Ok(epochs)
    }
}

/// Compares `epochs` with the batches on both sides of each epoch start, and with the last batch. The file has no checksum.
fn matches_batches(epochs: &LeaderEpochs, segments: &[Arc<Segment>], log_start_offset: Offset) -> io::Result<bool> {
    let Some(active) = segments.last() else { return Ok(true) };
    // The first entry is covered by the batch before the second one, or by the last batch.
    let starts = epochs.entries().iter().skip(1).map(|entry| entry.start_offset);
    let mut probes: Vec<Offset> = starts.flat_map(|start| [start.plus(-1), start]).collect();
    probes.push(active.end().next_offset.plus(-1));
    probes.sort_unstable();
    let mut probes = probes.into_iter().filter(|offset| *offset >= log_start_offset).peekable();
    for segment in segments {
        let end = segment.end();
        // A temporary handle, so that the files are closed afterwards.
        let segment = Segment::new(&segment.partition_dir, segment.base_offset, end);
        while let Some(offset) = probes.next_if(|offset| *offset < end.next_offset) {
            let Some(FoundBatch { header, .. }) = segment.find(offset, end)? else { continue };
            let offsets = [header.base_offset.max(log_start_offset), header.last_offset()];
            if header.leader_epoch >= LeaderEpoch(0)
                && offsets.into_iter().any(|offset| epochs.epoch_for(offset) != Some(header.leader_epoch))
            {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

/// Reads the epochs from all batch headers. `None` if the headers contradict each other: then a segment is damaged, which the
/// scrub reports.
fn consistent_epochs(segments: &[Arc<Segment>]) -> io::Result<Option<LeaderEpochs>> {
    let mut epochs = LeaderEpochs::default();
    let (mut epoch, mut next_offset) = (LeaderEpoch::NONE, Offset::ZERO);
    for segment in segments {
        let size = u64::from(segment.end().size);
        let mut walk = BatchWalk::new(&**segment.log()?, 0, size);
        let mut position = 0;
        while let Some(found) = walk.next_batch()? {
            if found.header.leader_epoch < epoch || found.header.base_offset < next_offset {
                return Ok(None);
            }
            (epoch, next_offset, position) = (found.header.leader_epoch, found.header.next_offset(), found.end());
            epochs.assign(epoch, found.header.base_offset);
        }
        if position < size {
            return Ok(None);
        }
    }
    Ok(Some(epochs))
}
