//! Measures the dirty part of a log and decides whether cleaning is due.

use std::io;

use thalweg_model::{Offset, Timestamp};

use super::PartitionLog;
use crate::cleaner::{CleanLimit, CleanerInput, CleanerStatus, Due, Tombstones};
use crate::error::{AppendError, LogError};
use crate::segment::Segment;

impl PartitionLog {
    /// Rolls the active segment if cleaning is forced or `max.compaction.lag.ms` has passed; returns whether it did.
    ///
    /// # Errors
    /// [`AppendError::LogDirOffline`], [`AppendError::DiskFull`].
    pub fn roll_for_cleaning(&mut self, input: &CleanerInput) -> Result<bool, AppendError> {
        let is_overdue = self.active.began.is_some_and(|began| input.now.ms_since(began) > input.config.max_lag_ms);
        let is_due = self.config.compact && self.active.size > 0 && (input.is_forced || is_overdue);
        if is_due {
            self.roll(input.now)?;
        }
        Ok(is_due)
    }

    /// Reads from the disk only if a compaction lag is configured.
    ///
    /// # Errors
    /// A [`LogError::shortage`], or [`LogError::LogDirOffline`].
    pub fn cleaner_status(&mut self, input: &CleanerInput) -> Result<CleanerStatus, LogError> {
        let status = self.change(|log| log.measure_dirty(input))?;
        let watched_ms = input.now.ms_since(*self.cleaner.watched_since.get_or_insert(input.now));
        let may_have_expired = match status.tombstones {
            Tombstones::Removable => true,
            Tombstones::Unknown => {
                input.is_forced || watched_ms >= input.config.delete_retention_ms.min(RESCAN_DELAY_MS)
            }
            Tombstones::None | Tombstones::Retained { .. } | Tombstones::AwaitReplicas { .. } => false,
        };
        let is_dirty = status.cleanable_offset > status.cleaned_offset;
        let reasons = [
            (Due::Forced, is_dirty && input.is_forced),
            (Due::Unfinished, is_dirty && self.cleaner.target_offset > Some(status.cleaned_offset)),
            (Due::MaxLag, is_dirty && status.overdue_ms > 0),
            (Due::DirtyRatio, is_dirty && status.dirty_ratio() > input.config.min_dirty_ratio),
            (Due::Tombstones, may_have_expired),
        ];
        let due = reasons.into_iter().find(|(_, applies)| *applies && self.config.compact).map(|(due, _)| due);
        Ok(CleanerStatus { due, ..status })
    }

    fn measure_dirty(&self, input: &CleanerInput) -> io::Result<CleanerStatus> {
        let cleaned_offset = self.view.cleaned_offset();
        let mut status = CleanerStatus {
            cleaned_offset,
            cleanable_offset: cleaned_offset,
            limit: CleanLimit::ActiveSegment,
            clean_bytes: 0,
            dirty_bytes: 0,
            uncleanable_bytes: 0,
            overdue_ms: 0,
            due: None,
            tombstones: match &self.cleaner.horizons {
                Some(horizons) => horizons.status(input),
                None if cleaned_offset > self.log_start_offset() => Tombstones::Unknown,
                None => Tombstones::None,
            },
        };
        for pair in self.segments.windows(2) {
            let (segment, end) = (&pair[0], pair[1].base_offset);
            if end <= cleaned_offset {
                status.clean_bytes += u64::from(segment.end().size);
                continue;
            }
            if input.config.max_lag_ms < i64::MAX
                && let Some(oldest) = oldest_of(segment)?
            {
                let overdue_ms = input.now.ms_since(oldest).saturating_sub(input.config.max_lag_ms);
                status.overdue_ms = status.overdue_ms.max(overdue_ms);
            }
            if let Some(limit) = self.limit_of(segment, end, input)? {
                status.limit = limit;
                break;
            }
            status.dirty_bytes += u64::from(segment.end().size);
            status.cleanable_offset = end;
        }
        status.uncleanable_bytes = self.view.size_bytes().saturating_sub(status.clean_bytes + status.dirty_bytes);
        Ok(status)
    }

    fn limit_of(&self, segment: &Segment, end: Offset, input: &CleanerInput) -> io::Result<Option<CleanLimit>> {
        let bounds = [
            (CleanLimit::HighWatermark, input.high_watermark),
            (CleanLimit::OpenTransaction, self.last_stable_offset()),
            (CleanLimit::Unflushed, self.flushed_offset()),
        ];
        if let Some((limit, _)) = bounds.into_iter().find(|(_, bound)| end > *bound) {
            return Ok(Some(limit));
        }
        let lag_ms = input.config.min_lag_ms;
        let is_young = lag_ms > 0
            && segment.end().size > 0
            && self.dated(segment, input.now)?.is_none_or(|newest| input.now.ms_since(newest) < lag_ms);
        Ok(is_young.then_some(CleanLimit::MinLag))
    }
}

/// The time of a segment's first batch, or of the last write if that is earlier.
fn oldest_of(segment: &Segment) -> io::Result<Option<Timestamp>> {
    let first = segment.find(segment.base_offset, segment.end())?.map(|found| found.header.max_timestamp);
    Ok(first.filter(|time| time.0 >= 0).into_iter().chain(segment.log()?.modified()?).min())
}

/// Finding the delete horizons of an idle log means reading all of it, which should not compete with a broker's startup.
const RESCAN_DELAY_MS: i64 = 3_600_000;
