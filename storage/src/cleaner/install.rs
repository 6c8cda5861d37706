//! The writer's part of cleaning: puts a cleaned segment in the place of its sources.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::{io, mem};

use thalweg_model::{Offset, Timestamp};

use super::job::{CleanedStep, CleaningJob, Outcome};
use super::output::CleanedFiles;
use super::status::Horizons;
use super::{CleanError, CleanStats};
use crate::log::PartitionLog;
use crate::segment::swap::Swap;
use crate::segment::{Segment, SegmentEnd};

/// The state of a job after [`PartitionLog::install_cleaned`].
#[derive(Debug)]
#[must_use = "dropping a job cancels it"]
pub enum Progress {
    More(CleaningJob),
    Done(CleanStats),
}

/// What a log's writer keeps in memory about cleaning.
#[derive(Debug, Default)]
pub(crate) struct CleanerState {
    /// The flag that voids the running job.
    pub(crate) job: Weak<AtomicBool>,
    /// The offset that the last job would have reached in unlimited memory.
    pub(crate) target_offset: Option<Offset>,
    /// `None` until a job has finished.
    pub(crate) horizons: Option<Horizons>,
    /// The time of the first status request.
    pub(crate) watched_since: Option<Timestamp>,
    /// See [`crate::dir_state::cleaner_checkpoint`].
    pub(crate) clean_marker: Option<Offset>,
    /// A marker that was found at startup may not be durable yet.
    pub is_gap_marker_synced: bool,
    /// A swap that a shortage interrupted. Readers use its segment already, through descriptors that stay open.
    swap: Option<(Swap, Arc<Segment>)>,
}

impl CleanerState {
    pub fn void_job(&self) {
        if let Some(is_void) = self.job.upgrade() {
            is_void.store(true, Ordering::Release);
        }
    }

    /// Whether some file names do not match the log's segments yet.
    pub fn is_swapping(&self) -> bool {
        self.swap.is_some()
    }
}

impl PartitionLog {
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
                let first = self.segments.binary_search_by_key(&offsets.start, |segment| segment.base_offset).ok();
                let first =
                    first.filter(|_| offsets.start >= self.view.first_base_offset()).ok_or(CleanError::Stale)?;
                self.change(|log| {
                    log.mark_gaps()?;
                    // A replay from an earlier snapshot would leave the transaction of a removed marker open.
                    let from = if removed.has_marker { Offset::ZERO } else { offsets.start.plus(1) };
                    log.remove_snapshots(|snapshot| (from..offsets.end).contains(&snapshot))?;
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
        let version = self.partition_dir.next_version();
        let end = SegmentEnd { next_offset: offsets.end, size: cleaned.size };
        let segment = Arc::new(Segment::new(&self.partition_dir, offsets.start, end));
        segment.adopt(|suffix| {
            cleaned.files.iter().find(|file| file.suffix == suffix).map(|file| Arc::clone(&file.file))
        })?;
        let suffixes: Vec<_> = mem::take(&mut cleaned.files).iter().map(|file| file.suffix).collect();
        let replaced: Vec<_> =
            self.segments.splice(sources, [Arc::clone(&segment)]).map(|old| old.base_offset).collect();
        self.segments_changed();
        self.cleaner.swap = Some((Swap::of_cleaned(offsets.start, &suffixes, &replaced), segment));
        self.partition_dir.mark_replaced(offsets, version, self.segments[0].base_offset);
        self.finish_swap()
    }

    pub(crate) fn finish_swap(&mut self) -> io::Result<()> {
        if let Some((swap, segment)) = &mut self.cleaner.swap {
            swap.run(&self.partition_dir, &mut self.retired)?;
            segment.release();
            self.cleaner.swap = None;
        }
        Ok(())
    }
}
