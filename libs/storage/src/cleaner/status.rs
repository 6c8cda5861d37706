//! A log's compaction status: its dirty part, its limits and its tombstones.

use thalweg_model::{Offset, Timestamp};

use super::CleanerInput;

/// Sizes count whole segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanerStatus {
    /// See [`crate::ReadView::cleaned_offset`].
    pub cleaned_offset: Offset,
    /// Exclusive: a job may clean up to here now. At least `cleaned_offset`.
    pub cleanable_offset: Offset,
    pub limit: CleanLimit,
    pub clean_bytes: u64,
    /// Between the two offsets.
    pub dirty_bytes: u64,
    pub uncleanable_bytes: u64,
    /// By how much the oldest dirty segment exceeds `max.compaction.lag.ms`; 0 if it does not.
    pub overdue_ms: i64,
    pub due: Option<Due>,
    pub tombstones: Tombstones,
}

/// Why the segment at [`CleanerStatus::cleanable_offset`] cannot be cleaned yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CleanLimit {
    ActiveSegment,
    HighWatermark,
    OpenTransaction,
    Unflushed,
    /// `min.compaction.lag.ms`
    MinLag,
}

/// Why a job is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Due {
    Forced,
    /// The key map of the last job was full.
    Unfinished,
    MaxLag,
    DirtyRatio,
    Tombstones,
}

/// The tombstones and markers in the cleaned part of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tombstones {
    /// No job has finished since the log was opened.
    Unknown,
    None,
    Removable,
    /// The earliest delete horizon is still ahead.
    Retained {
        until: Timestamp,
    },
    /// One has expired, and is kept until [`CleanerInput::removal_offset`] reaches `offset`.
    AwaitReplicas {
        offset: Offset,
    },
}

impl CleanerStatus {
    /// From 0 to 1.
    pub fn dirty_ratio(&self) -> f64 {
        self.dirty_bytes as f64 / (self.clean_bytes + self.dirty_bytes).max(1) as f64
    }
}

/// End offsets and delete horizons of the batches that can expire first. Invariant: offsets ascend and horizons descend.
#[derive(Debug, Default)]
pub(crate) struct Horizons(Vec<(Offset, Timestamp)>);

impl Horizons {
    /// Batches come in the order of their offsets.
    pub(crate) fn add(&mut self, end: Offset, horizon: Timestamp) {
        if self.0.last().is_none_or(|(_, earliest)| horizon < *earliest) {
            self.0.truncate(HORIZON_COUNT_MAX - 1);
            self.0.push((end, horizon));
        }
    }

    pub(crate) fn status(&self, input: &CleanerInput) -> Tombstones {
        match self.0.iter().find(|(_, horizon)| *horizon <= input.now) {
            Some((end, _)) if *end <= input.removal_offset => Tombstones::Removable,
            Some((end, _)) => Tombstones::AwaitReplicas { offset: *end },
            None => self.0.last().map_or(Tombstones::None, |(_, until)| Tombstones::Retained { until: *until }),
        }
    }
}

const HORIZON_COUNT_MAX: usize = 16;
