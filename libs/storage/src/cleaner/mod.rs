//! Log compaction: removes records whose key was written again, aborted data, and expired tombstones and markers.
//!
//! The log's writer makes a [`CleaningJob`]. Another thread runs it until one new segment is ready, the writer installs that
//! segment, and so on from the oldest segment to the newest. One job is one pass: it maps as many keys as fit into its memory,
//! and cleans the log up to the last of them. [`rules`] decides what is kept.

mod filter;
pub(crate) mod job;
mod key_map;
mod mapping;
pub(crate) mod output;
mod producers;
pub mod rules;
mod source;
pub(crate) mod status;

use std::io;
use std::ops::ControlFlow;

use thalweg_model::{Offset, Timestamp, TopicConfig};
use thalweg_world::Shortage;

pub use self::job::{CleanedStep, CleaningJob};
pub use self::status::{CleanLimit, CleanerStatus, Due, Tombstones};
use crate::error::LogError;
use crate::view::scrub::LogDamage;

/// A topic's compaction settings.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CleanerConfig {
    /// `min.cleanable.dirty.ratio`
    pub min_dirty_ratio: f64,
    /// `min.compaction.lag.ms`
    pub min_lag_ms: i64,
    /// `max.compaction.lag.ms`
    pub max_lag_ms: i64,
    pub delete_retention_ms: i64,
}

impl CleanerConfig {
    pub fn from_topic(topic: &TopicConfig) -> CleanerConfig {
        CleanerConfig {
            min_dirty_ratio: topic.min_cleanable_dirty_ratio,
            min_lag_ms: topic.min_compaction_lag_ms,
            max_lag_ms: topic.max_compaction_lag_ms,
            delete_retention_ms: topic.delete_retention_ms,
        }
    }
}

/// What the cleaner needs from the broker.
#[derive(Clone, Copy, Debug)]
pub struct CleanerInput {
    pub config: CleanerConfig,
    pub now: Timestamp,
    pub high_watermark: Offset,
    /// Exclusive: tombstones and markers are removed only below it, because a replica may still need the others.
    pub removal_offset: Offset,
    /// Ignores the dirty ratio. `min.compaction.lag.ms` still applies.
    pub is_forced: bool,
}

/// The state of a job after [`crate::PartitionLog::install_cleaned`].
#[derive(Debug)]
#[must_use = "dropping a job cancels it"]
pub enum Progress {
    More(CleaningJob),
    Done(CleanStats),
}

/// The result of one job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanStats {
    /// The dirty part of the log counts twice: it is read to map its keys and to clean it.
    pub read_bytes: u64,
    pub written_bytes: u64,
    pub freed_bytes: u64,
    pub removed_record_count: u64,
    /// Distinct keys in the map.
    pub key_count: u64,
    pub map_bytes: u64,
    /// See [`crate::ReadView::cleaned_offset`].
    pub cleaned_offset: Offset,
    /// `false`: the map was full, and another job is due.
    pub is_complete: bool,
}

/// Why a job ended early. Segments that were installed before stay, and no record is lost.
#[derive(Debug, thiserror::Error)]
pub enum CleanError {
    #[error("cleaning was cancelled")]
    Cancelled,
    /// A new job may start at once.
    #[error("the log was truncated, trimmed, closed or reconfigured during cleaning")]
    Stale,
    #[error("{0}")]
    Shortage(Shortage),
    /// Counts only after [`crate::PartitionLog::confirms`].
    #[error("{0}")]
    Damaged(LogDamage),
    /// The batch has a valid checksum, but cleaning it would not be safe.
    #[error("the batch at offset {offset} cannot be cleaned: {detail}")]
    Uncleanable { offset: Offset, detail: String },
    #[error("the log dir is offline after an i/o error")]
    LogDirOffline,
}

impl From<LogError> for CleanError {
    fn from(error: LogError) -> CleanError {
        error.shortage().map_or(CleanError::LogDirOffline, CleanError::Shortage)
    }
}

/// An error inside a job. [`CleaningJob::run`] classifies the I/O errors.
#[derive(Debug, thiserror::Error)]
enum JobError {
    #[error(transparent)]
    Clean(#[from] CleanError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

fn uncleanable(offset: Offset, detail: impl ToString) -> JobError {
    CleanError::Uncleanable { offset, detail: detail.to_string() }.into()
}

/// Counts a job's I/O and reports it to the caller's throttle.
struct Meter<'a> {
    pace: &'a mut dyn FnMut(u64) -> ControlFlow<()>,
    stats: CleanStats,
}

impl Meter<'_> {
    fn read(&mut self, bytes: usize) -> Result<(), JobError> {
        self.stats.read_bytes += bytes as u64;
        self.report(bytes)
    }

    fn wrote(&mut self, bytes: usize) -> Result<(), JobError> {
        self.stats.written_bytes += bytes as u64;
        self.report(bytes)
    }

    fn report(&mut self, bytes: usize) -> Result<(), JobError> {
        if (self.pace)(bytes as u64).is_break() { Err(CleanError::Cancelled.into()) } else { Ok(()) }
    }
}

/// The size of one read or write.
const BUFFER_BYTES: usize = 256 << 10;
