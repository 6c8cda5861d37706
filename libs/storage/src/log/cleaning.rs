//! The writer's part of compaction: starts jobs, installs cleaned segments and keeps the markers.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::{io, mem};

use thalweg_model::{Offset, Timestamp};
use thalweg_world::disk::OpenMode;

use super::PartitionLog;
use crate::cleaner::job::{CleanedStep, CleaningJob, Outcome};
use crate::cleaner::output::CleanedFiles;
use crate::cleaner::rules::CleaningRules;
use crate::cleaner::status::{Due, Horizons};
use crate::cleaner::{CleanError, CleanerInput, Progress};
use crate::error::LogError;
use crate::partition_dir::{CLEAN_MARKER, GAPS};
use crate::segment::batch_walk::Step;
use crate::segment::gaps::Gaps;
use crate::segment::swap::Swap;
use crate::segment::{Segment, SegmentEnd};

/// What a log's writer keeps in memory about cleaning.
#[derive(Debug, Default)]
pub(super) struct CleanerState {
    /// The flag that voids the running job.
    job: Weak<AtomicBool>,
    /// The offset that the last job would have reached in unlimited memory.
    pub(super) target_offset: Option<Offset>,
    /// `None` until a job has finished.
    pub(super) horizons: Option<Horizons>,
    /// The time of the first status request.
    pub(super) watched_since: Option<Timestamp>,
    /// See [`crate::dir_state::cleaner_checkpoint`].
    clean_marker: Option<Offset>,
    /// A marker that was found at startup may not be durable yet.
    is_gap_marker_synced: bool,
    /// A swap that a shortage interrupted. Readers use its segment already, through descriptors that stay open.
    swap: Option<(Swap, Arc<Segment>)>,
}

impl CleanerState {
    pub(super) fn void_job(&self) {
        if let Some(is_void) = self.job.upgrade() {
            is_void.store(true, Ordering::Release);
        }
    }

    /// Whether some file names do not match the log's segments yet.
    pub(super) fn is_swapping(&self) -> bool {
        self.swap.is_some()
    }
}

impl PartitionLog {
    /// A job, if cleaning is due and this log has no other job.
    ///
    /// # Errors
    /// A [`LogError::shortage`], or [`LogError::LogDirOffline`].
    pub fn cleaning_job(&mut self, input: &CleanerInput) -> Result<Option<CleaningJob>, LogError> {
        let CleanerInput { now, removal_offset, config, .. } = *input;
        let status = self.cleaner_status(input)?;
        // Each pass makes a move to another log dir copy the log again, so only promised passes run meanwhile.
        let is_postponed = status.due == Some(Due::DirtyRatio) && self.is_being_copied();
        if status.due.is_none() || is_postponed || self.cleaner.job.strong_count() > 0 {
            return Ok(None);
        }
        self.change(PartitionLog::finish_rollback)?;
        let dirty = status.cleaned_offset..status.cleanable_offset;
        let job = CleaningJob::new(
            CleaningRules { now, delete_retention_ms: config.delete_retention_ms, dirty, removal_offset },
            self.tp.clone(),
            self.snapshot(),
            self.view(),
            Arc::clone(&self.dir),
            self.config.clone(),
            &self.producers,
            input.high_watermark,
        );
        self.cleaner.job = Arc::downgrade(&job.0.is_void);
        Ok(Some(job))
    }

    /// Takes over the result of [`CleaningJob::run`]. Durable on return. Slices of the replaced segments stay readable; their
    /// files are left to [`PartitionLog::take_retired`].
    ///
    /// # Errors
    /// [`CleanError::Stale`], [`CleanError::LogDirOffline`], or [`CleanError::Shortage`]. A swap that a shortage interrupts is
    /// completed before the next change of the log.
    pub fn install_cleaned(&mut self, step: CleanedStep) -> Result<Progress, CleanError> {
        let is_void = &step.job.0.is_void;
        if is_void.load(Ordering::Acquire) || !Weak::ptr_eq(&self.cleaner.job, &Arc::downgrade(is_void)) {
            return Err(CleanError::Stale);
        }
        match step.outcome {
            Outcome::Segment { files, offsets, source_count, removed } => {
                let first = self.segments.position_of(offsets.start);
                let first =
                    first.filter(|_| offsets.start >= self.view.first_base_offset()).ok_or(CleanError::Stale)?;
                self.change(|log| {
                    log.finish_eviction()?;
                    log.mark_gaps()?;
                    // A replay from an earlier snapshot would leave the transaction of a removed marker open.
                    let from = if removed.has_marker { Offset::ZERO } else { offsets.start.plus(1) };
                    log.snapshots.remove(|snapshot| (from..offsets.end).contains(&snapshot))?;
                    if removed.has_marker {
                        log.partition_dir.sync_dir()?;
                    }
                    log.replace_segments(first..first + source_count, files)
                })?;
                Ok(Progress::More(step.job))
            }
            Outcome::Finished(horizons) => {
                let pass = &step.job.0;
                self.change(|log| log.move_clean_marker(pass.stats.cleaned_offset))?;
                self.view.publish_cleaned(pass.stats.cleaned_offset);
                (self.cleaner.horizons, self.cleaner.target_offset) = (Some(horizons), Some(pass.rules.dirty.end));
                Ok(Progress::Done(pass.stats))
            }
        }
    }

    /// Readers get the new segment before any name changes, so a reader that fails to reopen an old file can retry at once.
    fn replace_segments(&mut self, sources: Range<usize>, mut cleaned: CleanedFiles) -> io::Result<()> {
        let offsets = cleaned.base_offset..self.segments[sources.end].base_offset;
        self.note_rewrite(offsets.start);
        let version = self.partition_dir.next_version();
        let end = SegmentEnd { next_offset: offsets.end, size: cleaned.size };
        let segment = Arc::new(Segment::new(&self.partition_dir, offsets.start, end));
        segment.adopt(|suffix| {
            cleaned.files.iter().find(|file| file.suffix == suffix).map(|file| Arc::clone(&file.file))
        })?;
        let suffixes: Vec<_> = mem::take(&mut cleaned.files).iter().map(|file| file.suffix).collect();
        let replaced = self.segments.replace(sources, Arc::clone(&segment));
        self.cleaner.swap = Some((Swap::of_cleaned(offsets.start, &suffixes, &replaced), segment));
        self.partition_dir.mark_replaced(offsets, version, self.segments.first_base());
        self.finish_swap()
    }

    pub(super) fn finish_swap(&mut self) -> io::Result<()> {
        if let Some((swap, segment)) = &mut self.cleaner.swap {
            self.segments.run_swap(swap, &self.partition_dir)?;
            segment.release();
            self.cleaner.swap = None;
        }
        Ok(())
    }

    pub(super) fn load_cleaned(&mut self, marker: Option<Offset>) -> io::Result<()> {
        self.cleaner.clean_marker = marker;
        if marker > Some(self.log_end_offset()) {
            return self.lower_cleaned(Offset::ZERO);
        }
        self.view.publish_cleaned(self.dir.cleaned.offset(&self.tp).min(marker.unwrap_or(Offset::ZERO)));
        Ok(())
    }

    /// Before a truncation: the records that are appended from `end` on are dirty. Durable on return.
    pub(super) fn lower_cleaned(&mut self, end: Offset) -> io::Result<()> {
        self.cleaner.void_job();
        self.cleaner.target_offset = None;
        if end < self.view.cleaned_offset() {
            self.view.publish_cleaned(end);
            self.cleaner.horizons = None;
        }
        self.dir.cleaned.lower(&self.tp, end)?;
        if self.cleaner.clean_marker > Some(end) {
            self.move_clean_marker(end)?;
            self.partition_dir.sync_dir()?;
        }
        Ok(())
    }

    /// Durable with the next sync of the directory.
    fn move_clean_marker(&mut self, to: Offset) -> io::Result<()> {
        let path = |offset| self.partition_dir.file_path(offset, CLEAN_MARKER);
        let moved = match self.cleaner.clean_marker {
            Some(from) if from == to => Ok(()),
            Some(from) => self.partition_dir.disk.rename(&path(from), &path(to)),
            None => Err(io::ErrorKind::NotFound.into()),
        };
        match moved {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                drop(self.partition_dir.disk.open(&path(to), OpenMode::CreateOrWrite)?)
            }
            other => other?,
        }
        self.cleaner.clean_marker = Some(to);
        Ok(())
    }

    /// Creates the marker if there is none. Durable on return.
    pub(super) fn mark_gaps(&mut self) -> io::Result<()> {
        if self.cleaner.is_gap_marker_synced {
            return Ok(());
        }
        let offset = match self.view.gaps() {
            Gaps::Marked(offset) => offset,
            gaps @ (Gaps::None | Gaps::Possible(_)) => self.last_short_end(gaps)?,
        };
        self.partition_dir.open(offset, GAPS, OpenMode::CreateOrWrite)?;
        self.partition_dir.sync_dir()?;
        self.view.publish_gaps(Gaps::Marked(offset));
        self.cleaner.is_gap_marker_synced = true;
        Ok(())
    }

    fn last_short_end(&self, gaps: Gaps) -> io::Result<Offset> {
        for pair in self.segments.windows(2).rev().filter(|pair| gaps.may_end_before(pair[1].base_offset)) {
            // A temporary handle, so that the files are closed afterwards.
            let segment = Segment::new(&self.partition_dir, pair[0].base_offset, pair[0].end());
            if matches!(segment.search(pair[1].base_offset.plus(-1), segment.end())?, Step::End) {
                return Ok(pair[1].base_offset);
            }
        }
        Ok(Offset::ZERO)
    }
}
