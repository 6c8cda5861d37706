//! Verifies the files of an open log against the writer's state, on any thread (REPLICATION G7).

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::{fmt, io};

use thalweg_model::Offset;
use thalweg_wire::batch::BatchHeader;

use super::ReadView;
use super::intact::check_header;
use crate::epochs::LeaderEpochs;
use crate::partition_dir::{self, LOG, PartitionDir};
use crate::segment::batch_reader::BatchReader;
use crate::segment::gaps::Gaps;
use crate::segment::{Segment, SegmentEnd};

/// The extent of a log at one moment. Truncation and retention go on meanwhile, so a finding counts only after
/// [`crate::PartitionLog::confirms`].
#[derive(Debug)]
pub struct LogSnapshot {
    pub(crate) partition_dir: Arc<PartitionDir>,
    pub(crate) segments: Vec<(Arc<Segment>, SegmentEnd)>,
    pub(crate) epochs: LeaderEpochs,
    offsets: Range<Offset>,
    gaps: Gaps,
    /// See [`PartitionDir::check_not_replaced`].
    version: u64,
    generation: u64,
}

/// A segment that does not hold what was written to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDamage {
    path: PathBuf,
    base_offset: Offset,
    offset: Offset,
    detail: &'static str,
    generation: u64,
}

/// Why a check did not pass.
#[derive(Debug, thiserror::Error)]
pub enum ScrubError {
    #[error("{0}")]
    Damaged(LogDamage),
    /// Says nothing about the log, for example when no file descriptor is free or the cleaner has replaced a segment.
    #[error(transparent)]
    Io(io::Error),
}

/// A run of intact batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verified {
    /// Where the next step begins.
    pub next_offset: Offset,
    pub bytes: u64,
    /// Over the offset, leader epoch and CRC of each batch. It does not depend on segment boundaries.
    pub checksum: u32,
}

impl fmt::Display for LogDamage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is corrupt at offset {}: {}", self.path.display(), self.offset, self.detail)
    }
}

impl LogDamage {
    /// Whether the finding still holds for a log in this generation whose first segment begins at `first_base`.
    pub(crate) fn applies_to(&self, generation: u64, first_base: Offset) -> bool {
        self.generation == generation && self.base_offset >= first_base
    }
}

impl LogSnapshot {
    /// `segments` must not be empty.
    pub(crate) fn new(
        view: &ReadView,
        segments: &[Arc<Segment>],
        epochs: LeaderEpochs,
        version: u64,
        generation: u64,
    ) -> LogSnapshot {
        LogSnapshot {
            partition_dir: Arc::clone(&segments[0].partition_dir),
            segments: segments.iter().map(|segment| (Arc::clone(segment), segment.end())).collect(),
            epochs,
            offsets: view.log_start_offset()..view.log_end_offset(),
            gaps: view.gaps(),
            version,
            generation,
        }
    }

    /// From the log start to the log end.
    pub fn offsets(&self) -> Range<Offset> {
        self.offsets.clone()
    }

    /// Checks, with one directory listing, that no segment file was removed or shortened. Returns whether an index was; the next
    /// [`crate::PartitionLog::prepare_checkpoint`] rebuilds it.
    ///
    /// # Errors
    /// See [`ScrubError`].
    pub fn check_files(&self) -> Result<bool, ScrubError> {
        // Taken before the listing: indexes grow meanwhile.
        let index_lens: Vec<_> = self.segments.iter().map(|(segment, _)| segment.index_lens()).collect();
        let lens: BTreeMap<String, u64> = match self.partition_dir.disk.list(&self.partition_dir.path) {
            Ok(entries) => entries.into_iter().map(|entry| (entry.name, entry.len)).collect(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => BTreeMap::new(),
            Err(error) => return Err(ScrubError::Io(error)),
        };
        let mut has_short_index = false;
        for ((segment, end), indexes) in self.segments.iter().zip(index_lens) {
            let base = segment.base_offset;
            let len = |suffix| lens.get(&partition_dir::file_name(base, suffix)).copied();
            match len(LOG) {
                None => return Err(self.damaged(base, base, MISSING)),
                Some(len) if len < u64::from(end.size) => {
                    return Err(self.damaged(base, base, "the file was shortened"));
                }
                Some(_) => {}
            }
            if indexes.into_iter().any(|(suffix, known)| len(suffix).unwrap_or(0) < known) {
                segment.mark_index_damaged();
                has_short_index = true;
            }
        }
        Ok(has_short_index)
    }

    /// Checks that each sealed segment ends where the next one begins. Reads only the last batch headers of each. Recovery trusts
    /// sealed segments, so this finds one that was removed or shortened while the log was closed.
    ///
    /// # Errors
    /// See [`ScrubError`].
    pub fn check_segment_ends(&self) -> Result<(), ScrubError> {
        let sealed = &self.segments[..self.segments.len() - 1];
        for (segment, end) in sealed
            .iter()
            .filter(|(_, end)| !self.gaps.may_end_before(end.next_offset) && end.next_offset > self.offsets.start)
        {
            let (base, last) = (segment.base_offset, end.next_offset.plus(-1));
            let found = Segment::new(&self.partition_dir, base, *end).find(last, *end);
            if found.map_err(|error| self.unreadable(base, last, error))?.is_none() {
                return Err(self.damaged(base, last, RECORDS_MISSING));
            }
        }
        Ok(())
    }

    /// Verifies the batches that hold `offsets`, as far as the log has them. Stops after the batch that reaches `bytes_max`.
    ///
    /// # Errors
    /// See [`ScrubError`].
    pub fn verify(&self, offsets: Range<Offset>, bytes_max: u64) -> Result<Verified, ScrubError> {
        let to = offsets.end.min(self.offsets.end);
        let mut done = Verified { next_offset: offsets.start.max(self.offsets.start), bytes: 0, checksum: 0 };
        for (segment, end) in &self.segments {
            if done.next_offset >= end.next_offset.min(to) || done.bytes >= bytes_max {
                continue;
            }
            // A handle of its own, so that the files are opened by name and closed afterwards.
            let segment = Segment::new(&self.partition_dir, segment.base_offset, *end);
            match self.verify_segment(&segment, to, bytes_max, &mut done) {
                Ok(Ok(())) => {}
                Ok(Err(detail)) => return Err(self.damaged(segment.base_offset, done.next_offset, detail)),
                Err(error) => return Err(self.unreadable(segment.base_offset, done.next_offset, error)),
            }
        }
        Ok(done)
    }

    fn verify_segment(
        &self,
        segment: &Segment,
        to: Offset,
        bytes_max: u64,
        done: &mut Verified,
    ) -> io::Result<Result<(), &'static str>> {
        let end = segment.end();
        let (mut position, mut expected) = segment.boundary_before(done.next_offset, end)?;
        let mut reader = BatchReader::new(&**segment.log()?, u64::from(end.size));
        while position < u64::from(end.size) {
            let header = match reader.verified(position)? {
                Ok(header) => header,
                Err(detail) => return Ok(Err(detail)),
            };
            if let Err(detail) = self.check_header(&header, expected, end) {
                return Ok(Err(detail));
            }
            // A gap is either left by compaction or a raised offset. Only the next batch tells which.
            let follows_gap = header.base_offset > expected;
            position += header.size_bytes() as u64;
            expected = header.next_offset();
            if expected > done.next_offset && done.next_offset < to {
                done.add(&header);
            }
            if (done.next_offset >= to || done.bytes >= bytes_max)
                && (!follows_gap || reader.header(position)?.is_some_and(|next| next.base_offset >= expected))
            {
                return Ok(Ok(()));
            }
        }
        if let Err(detail) = self.check_end(expected, end) {
            return Ok(Err(detail));
        }
        done.next_offset = done.next_offset.max(end.next_offset.min(to));
        Ok(Ok(()))
    }

    /// Checks the fields that no CRC covers. `expected` is the offset after the batch before.
    pub(crate) fn check_header(
        &self,
        header: &BatchHeader,
        expected: Offset,
        end: SegmentEnd,
    ) -> Result<(), &'static str> {
        check_header(header, expected..end.next_offset, &self.epochs, self.offsets.start)
    }

    /// Checks a segment whose batches end at `reached`.
    pub(crate) fn check_end(&self, reached: Offset, end: SegmentEnd) -> Result<(), &'static str> {
        if reached < end.next_offset && !self.gaps.may_end_before(end.next_offset) {
            Err(RECORDS_MISSING)
        } else {
            Ok(())
        }
    }

    pub(crate) fn unreadable(&self, base_offset: Offset, offset: Offset, error: io::Error) -> ScrubError {
        match error.kind() {
            io::ErrorKind::NotFound => self.damaged(base_offset, offset, MISSING),
            _ if error.raw_os_error() == Some(EIO) => self.damaged(base_offset, offset, "the disk cannot read it"),
            _ => ScrubError::Io(error),
        }
    }

    pub(crate) fn damaged(&self, base_offset: Offset, offset: Offset, detail: &'static str) -> ScrubError {
        if let Err(error) = self.partition_dir.check_not_replaced(base_offset, self.version) {
            return ScrubError::Io(error);
        }
        let path = self.partition_dir.file_path(base_offset, LOG);
        ScrubError::Damaged(LogDamage { path, base_offset, offset, detail, generation: self.generation })
    }
}

impl Verified {
    fn add(&mut self, header: &BatchHeader) {
        for field in [header.base_offset.0, i64::from(header.leader_epoch.0), i64::from(header.crc)] {
            self.checksum = crc32c::crc32c_append(self.checksum, &field.to_be_bytes());
        }
        self.bytes += header.size_bytes() as u64;
        self.next_offset = header.next_offset();
    }
}

const MISSING: &str = "the file is missing";
const RECORDS_MISSING: &str = "records are missing before the next segment";
pub(crate) const EIO: i32 = 5;
