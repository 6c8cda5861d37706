//! Recovers a log after a shutdown of any kind (REPLICATION 3.7 G4, G5).
//!
//! The `.log` files are authoritative. All other files are derived, and are verified or rebuilt. The scan begins at the
//! recovery point, so it reads only the unflushed tail. Damage at or beyond that point with no valid batch after it is
//! a torn write, and is truncated. Any other damage is corruption, and is left unchanged. A second run finds nothing to
//! do.
//!
//! After a disk failure, the kernel may return bytes that it failed to write, and report them as synced. So in a
//! doubtful dir, the unflushed tail is written again before it is synced.

mod epochs;
pub(crate) mod salvage;
mod scan;

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use thalweg_model::Offset;
use thalweg_model::collect::CollectTree;
use tracing::{info, warn};

use self::scan::Scanned;
use crate::config::LogConfig;
use crate::dir_state::DirState;
use crate::dir_state::cleaner_checkpoint;
use crate::epochs::LeaderEpochs;
use crate::error::OpenError;
use crate::index::builder::IndexBuilder;
use crate::index::offset_index;
use crate::index::time_index;
use crate::journal::marker::Marker;
use crate::journal::{self, Journal};
use crate::partition_dir::start_marker;
use crate::partition_dir::{self, CLEANED, DELETED, DERIVED, LOG, PartitionDir, SNAPSHOT, SWAP};
use crate::producers::ProducerState;
use crate::producers::replay;
use crate::producers::txn_repair::{self, Repair};
use crate::segment::batch_reader;
use crate::segment::batch_walk::BatchWalk;
use crate::segment::gaps::Gaps;
use crate::segment::swap;
use crate::segment::{Segment, SegmentEnd};

/// The offset up to which a log is known to be synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecoveryPoint {
    Known(Offset),
    /// The checkpoint cannot be read, so every batch must be valid, and nothing may be truncated (G4).
    Unknown,
}

/// A recovered, consistent log.
#[derive(Debug)]
pub(crate) struct Recovered {
    pub segments: Vec<Arc<Segment>>,
    /// Of the last segment.
    pub builder: IndexBuilder,
    pub epochs: LeaderEpochs,
    pub has_epoch_file: bool,
    pub producers: ProducerState,
    /// Offsets that have a `.snapshot` file.
    pub snapshots: BTreeSet<Offset>,
    pub log_start_offset: Offset,
    pub start_marker: Option<Offset>,
    /// Files of segments that were deleted.
    pub retired: Vec<PathBuf>,
    pub gaps: Gaps,
    pub clean_marker: Option<Offset>,
    /// Of a first segment that was just created.
    pub journal_marker: Option<Marker>,
    pub report: RecoveryReport,
}

/// What recovery did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// Bytes whose checksums were verified: bounded by what was not flushed.
    pub scanned_bytes: u64,
    /// Bytes of torn writes that were removed.
    pub cut_bytes: u64,
    /// Derived files that were missing or wrong.
    pub rebuilt_count: u32,
}

/// Opens the log in `place`, and creates a first segment if there is none. That segment gets a marker of `journal`.
///
/// # Errors
/// [`OpenError::Corrupt`]: data that was flushed is damaged or missing; nothing was changed.
pub(crate) fn recover(
    partition_dir: &Arc<PartitionDir>,
    dir: &DirState,
    journal: Option<&Journal>,
    config: &LogConfig,
    gaps: Gaps,
    recovery_point: RecoveryPoint,
    log_start_checkpoint: Offset,
) -> Result<Recovered, OpenError> {
    let recovery = Recovery {
        partition_dir,
        dir,
        journal,
        config,
        gaps,
        recovery_point,
        retired: Vec::new(),
        report: RecoveryReport::default(),
    };
    recovery.run(log_start_checkpoint)
}

pub(crate) struct Recovery<'a> {
    partition_dir: &'a Arc<PartitionDir>,
    dir: &'a DirState,
    journal: Option<&'a Journal>,
    config: &'a LogConfig,
    gaps: Gaps,
    recovery_point: RecoveryPoint,
    retired: Vec<PathBuf>,
    report: RecoveryReport,
}

/// The files of a partition's directory.
pub(crate) struct Files {
    /// Base offset and size, ascending.
    logs: Vec<(Offset, u64)>,
    snapshots: BTreeSet<Offset>,
    names: BTreeSet<String>,
}

impl Recovery<'_> {
    fn run(mut self, log_start_checkpoint: Offset) -> Result<Recovered, OpenError> {
        let mut files = self.list()?;
        self.synced(journal::marker::remove_all(self.partition_dir, files.names.iter()))?;
        if files.names.iter().any(|name| name.ends_with(SWAP)) {
            self.synced(swap::recover(self.partition_dir, &files.names))?;
            files = self.list()?;
        }
        self.gaps = self.gaps.with_marker(files.names.iter());
        let start_marker = self.check_markers(&files)?;
        let log_start_checkpoint = start_marker.unwrap_or(log_start_checkpoint);
        self.remove_leftovers(&files, start_marker)?;
        let mut journal_marker = None;
        if files.logs.is_empty() {
            if let RecoveryPoint::Known(point) = self.recovery_point
                && point > log_start_checkpoint
            {
                return Err(self.corrupt(point, 0, point, "the segment files are missing"));
            }
            journal_marker = self.create_first(log_start_checkpoint, &mut files)?;
        }
        let first_base = files.logs[0].0;
        let point = match self.recovery_point {
            RecoveryPoint::Known(point) => point.max(first_base),
            RecoveryPoint::Unknown => first_base,
        };
        let begin = files.logs.partition_point(|(base, _)| *base <= point) - 1;
        let mut scanned = self.scan(&files, begin, point)?;
        let cut = self.resolve_damage(&files, begin, &mut scanned, point)?;
        if let Some(last) = scanned.last()
            && last.end.next_offset < point
        {
            let (base, end) = (last.base_offset, last.end);
            return Err(self.corrupt(base, u64::from(end.size), end.next_offset, "flushed records are missing"));
        }
        self.check_order(&scanned)?;

        // From here on the log's extent is final, and all other state is derived from it.
        if cut {
            self.cut(&files, begin, &scanned)?;
            files.logs.truncate(begin + scanned.len());
        }
        let segments = self.segments(&files, begin, &mut scanned)?;
        let log_end_offset = segments.last().map_or(Offset::ZERO, |segment| segment.end().next_offset);
        if log_start_checkpoint > log_end_offset {
            return self.restart_at(log_start_checkpoint, &segments);
        }
        let log_start_offset = log_start_checkpoint.max(first_base);
        let epochs = self.recover_epochs(&segments, &scanned, log_start_offset)?;
        // The rest of the scan is no longer needed. Dropping it frees memory for the producer state.
        let builder = scanned.into_iter().next_back().map_or_else(IndexBuilder::new, |last| last.builder);
        let (producers, snapshots) =
            self.recover_producers(&segments, files.snapshots, point, log_start_offset, start_marker.is_some())?;
        self.rebuild_sealed(&segments[..begin], &files.names)?;
        if self.dir.is_doubtful() {
            self.write_anew(&segments[begin..], point)?;
        }
        if cut || log_end_offset > point || self.report.rebuilt_count > 0 {
            self.sync(&segments[begin..])?;
        }
        if self.report.cut_bytes > 0 || self.report.rebuilt_count > 0 {
            let RecoveryReport { scanned_bytes, cut_bytes, rebuilt_count } = self.report;
            let dir = self.partition_dir.path.display();
            info!(%dir, scanned_bytes, cut_bytes, rebuilt_count, %log_end_offset, "log recovered");
        }
        let Recovery { report, retired, gaps, .. } = self;
        Ok(Recovered {
            segments,
            builder,
            has_epoch_file: files.names.contains(crate::epochs::FILE_NAME) || !epochs.entries().is_empty(),
            epochs,
            producers,
            snapshots,
            log_start_offset,
            start_marker,
            retired,
            gaps,
            clean_marker: cleaner_checkpoint::find_marker(files.names.iter()),
            journal_marker,
            report,
        })
    }

    /// Returns the offset of the log start marker, which overrides the checkpoint.
    fn check_markers(&self, files: &Files) -> Result<Option<Offset>, OpenError> {
        if files.names.contains(partition_dir::DAMAGE_MARKER) {
            let (path, detail) =
                (self.partition_dir.path.clone(), "damage was found in this log and has not been repaired");
            return Err(OpenError::Corrupt { path, position: 0, offset: Offset::ZERO, detail });
        }
        match (start_marker::find(files.names.iter()), files.logs.first()) {
            (Some(start), Some((first_base, _))) if start < *first_base => {
                Err(self.corrupt(*first_base, 0, start, "the segments before this one are missing"))
            }
            (marker, _) => Ok(marker),
        }
    }

    fn list(&self) -> Result<Files, OpenError> {
        let entries = self.partition_dir.disk.list(&self.partition_dir.path).map_err(|error| self.io(error))?;
        let mut files = Files { logs: Vec::new(), snapshots: BTreeSet::new(), names: BTreeSet::new() };
        for entry in entries.into_iter().filter(|entry| !entry.is_dir) {
            if let Some(base) = partition_dir::offset_of(&entry.name, LOG) {
                files.logs.push((base, entry.len));
            } else if let Some(offset) = partition_dir::offset_of(&entry.name, SNAPSHOT) {
                files.snapshots.insert(offset);
            }
            files.names.insert(entry.name);
        }
        files.logs.sort_unstable();
        Ok(files)
    }

    /// Removes the unneeded files of operations that a crash interrupted.
    fn remove_leftovers(&mut self, files: &Files, start_marker: Option<Offset>) -> Result<(), OpenError> {
        let bases: BTreeSet<Offset> = files.logs.iter().map(|(base, _)| *base).collect_tree();
        let orphan = |name: &str| {
            DERIVED
                .iter()
                .any(|suffix| partition_dir::offset_of(name, suffix).is_some_and(|base| !bases.contains(&base)))
        };
        let clean_marker = cleaner_checkpoint::find_marker(files.names.iter());
        for name in &files.names {
            if name.ends_with(DELETED) {
                self.retired.push(self.partition_dir.path.join(name));
                continue;
            }
            let unfinished = [CLEANED, crate::checkpoint::TEMPORARY_SUFFIX].iter().any(|s| name.ends_with(s));
            let is_old_marker = partition_dir::offset_of(name, partition_dir::LOG_START)
                .is_some_and(|at| Some(at) != start_marker)
                || partition_dir::offset_of(name, partition_dir::CLEAN_MARKER) > clean_marker;
            if unfinished || is_old_marker || orphan(name) {
                self.partition_dir.remove_named(name).map_err(|error| self.io(error))?;
            }
        }
        Ok(())
    }

    fn create_first(&self, base_offset: Offset, files: &mut Files) -> Result<Option<Marker>, OpenError> {
        let segment = Segment::new(self.partition_dir, base_offset, SegmentEnd { next_offset: base_offset, size: 0 });
        segment.create_log().map_err(|error| self.io(error))?;
        // Durable with the segment, so that the first flush can go through the journal (J2).
        let marker = self.journal.and_then(|journal| Marker::create(journal, self.partition_dir, base_offset));
        self.synced(self.partition_dir.sync_dir())?;
        // After the sync: if the process is killed before it, the next opening misses the indexes, and so syncs the directory.
        for index in [segment.offset_index.file(), segment.time_index.file()] {
            index.replace_from(0, &[]).map_err(|error| self.io(error))?;
        }
        files.logs.push((base_offset, 0));
        Ok(marker)
    }

    /// Removes a torn tail: first the later segments, newest first, and then the rest of this one. Truncating in place
    /// is safe, because a torn batch was never served.
    fn cut(&mut self, files: &Files, begin: usize, scanned: &[Scanned]) -> Result<(), OpenError> {
        let keep = begin + scanned.len();
        for (base, len) in files.logs[keep..].iter().rev() {
            self.report.cut_bytes += len;
            self.synced(self.partition_dir.remove_segment(*base))?;
        }
        let Some(last) = scanned.last() else { return Ok(()) };
        let dropped = last.file_len - u64::from(last.end.size);
        self.report.cut_bytes += dropped;
        warn!(
            dir = %self.partition_dir.path.display(), offset = %last.end.next_offset, bytes = dropped,
            "cut a torn write that was never acknowledged as flushed"
        );
        let file = self.partition_dir.open(last.base_offset, LOG, thalweg_world::disk::OpenMode::Write);
        self.synced(file.and_then(|file| file.set_len(u64::from(last.end.size)).and_then(|()| file.sync_data())))
    }

    /// The segments with their ends. Repairs the indexes of the scanned ones.
    fn segments(
        &mut self,
        files: &Files,
        begin: usize,
        scanned: &mut [Scanned],
    ) -> Result<Vec<Arc<Segment>>, OpenError> {
        let mut segments = Vec::with_capacity(files.logs.len());
        for pair in files.logs[..=begin].windows(2) {
            let ((base, len), (next, _)) = (pair[0], pair[1]);
            let Ok(size) = u32::try_from(len) else {
                return Err(self.corrupt(base, len, base, "the segment is larger than 4 GiB"));
            };
            segments.push(Arc::new(Segment::new(self.partition_dir, base, SegmentEnd { next_offset: next, size })));
        }
        let count = scanned.len();
        for (index, found) in scanned.iter_mut().enumerate() {
            let segment = Segment::new(self.partition_dir, found.base_offset, found.end);
            if index + 1 < count {
                found.builder.seal();
            }
            let (offsets, times) = found.builder.take_entries();
            let changed = segment
                .offset_index
                .file()
                .replace_from(found.kept.0, &offset_index::encode(&offsets))
                .and_then(|a| {
                    let b = segment.time_index.file().replace_from(found.kept.1, &time_index::encode(&times))?;
                    Ok(u32::from(a) + u32::from(b))
                })
                .map_err(|error| self.io(error))?;
            self.report.rebuilt_count += changed;
            segments.push(Arc::new(segment));
        }
        Ok(segments)
    }

    fn recover_producers(
        &mut self,
        segments: &[Arc<Segment>],
        mut snapshots: BTreeSet<Offset>,
        point: Offset,
        log_start_offset: Offset,
        writes_digests: bool,
    ) -> Result<(ProducerState, BTreeSet<Offset>), OpenError> {
        let log_end_offset = segments.last().map_or(Offset::ZERO, |segment| segment.end().next_offset);
        let beyond = snapshots.split_off(&log_end_offset.plus(1));
        for offset in beyond {
            self.partition_dir.remove(offset, SNAPSHOT).map_err(|error| self.io(error))?;
            self.report.rebuilt_count += 1;
        }
        let limit = point.min(log_end_offset);
        let loaded = replay::load_snapshot(self.partition_dir, self.config, &mut snapshots, limit)
            .map_err(|error| self.io(error))?;
        if let Some(loaded) = loaded.as_ref().filter(|loaded| writes_digests || !loaded.digests.is_empty()) {
            match txn_repair::repair(segments, self.config, &mut snapshots, loaded).map_err(|error| self.io(error))? {
                Repair::Done { rebuilt_count } => self.report.rebuilt_count += rebuilt_count,
                Repair::Damaged { base_offset } => {
                    return Err(self.corrupt(base_offset, 0, base_offset, "a transaction index cannot be rebuilt"));
                }
            }
        }
        let loaded = loaded.or_else(|| replay::after_trimmed(segments, &snapshots, log_start_offset));
        let replayed = replay::replay(segments, self.config, loaded).map_err(|error| self.io(error))?;
        if let Some(base_offset) = replayed.damaged {
            return Err(self.corrupt(base_offset, 0, base_offset, "the producer state cannot be rebuilt"));
        }
        self.report.rebuilt_count += replayed.txn_indexes_changed;
        Ok((replayed.state, snapshots))
    }

    /// Sealed segments below the recovery point are trusted, but a missing index is rebuilt.
    fn rebuild_sealed(&mut self, segments: &[Arc<Segment>], names: &BTreeSet<String>) -> Result<(), OpenError> {
        for segment in segments {
            let there = |suffix| names.contains(&partition_dir::file_name(segment.base_offset, suffix));
            if there(partition_dir::OFFSET_INDEX) && there(partition_dir::TIME_INDEX) {
                continue;
            }
            self.report.rebuilt_count += 1;
            rebuild_indexes(segment, self.config, true).map_err(|error| self.io(error))?;
        }
        Ok(())
    }

    /// Everything that will be advertised is made durable first (G5).
    fn sync(&self, scanned: &[Arc<Segment>]) -> Result<(), OpenError> {
        let sync_all = || -> io::Result<()> {
            for segment in scanned {
                segment.log()?.sync_data()?;
            }
            self.partition_dir.sync_dir()
        };
        self.synced(sync_all())
    }

    /// Rewrites the unflushed tail with the same bytes, so that the kernel marks its pages as dirty again.
    fn write_anew(&self, scanned: &[Arc<Segment>], point: Offset) -> Result<(), OpenError> {
        let write = |segment: &Segment| -> io::Result<()> {
            let end = segment.end();
            let first = segment.find(point.max(segment.base_offset), end)?;
            let Some(first) = first else { return Ok(()) };
            let file = self.partition_dir.open(segment.base_offset, LOG, thalweg_world::disk::OpenMode::Write)?;
            batch_reader::copy(&*file, first.position..u64::from(end.size), &*file, first.position)
        };
        self.synced(scanned.iter().try_for_each(|segment| write(segment)))
    }

    /// A failed sync is not retried, now or by the next opening, because the retry would report success (G2).
    fn synced(&self, result: io::Result<()>) -> Result<(), OpenError> {
        result.map_err(|cause| self.dir.open_error("making a recovered log durable", cause))
    }

    /// All remaining records lie below the log's start, so none may be read or reused.
    fn restart_at(mut self, log_start_offset: Offset, segments: &[Arc<Segment>]) -> Result<Recovered, OpenError> {
        for segment in segments.iter().rev() {
            self.synced(self.partition_dir.remove_segment(segment.base_offset))?;
        }
        self.recovery_point = RecoveryPoint::Known(log_start_offset);
        self.run(log_start_offset)
    }

    fn corrupt(&self, base_offset: Offset, position: u64, offset: Offset, detail: &'static str) -> OpenError {
        OpenError::Corrupt { path: self.partition_dir.file_path(base_offset, LOG), position, offset, detail }
    }

    fn io(&self, source: io::Error) -> OpenError {
        OpenError::Io { path: self.partition_dir.path.clone(), source }
    }
}

/// Rebuilds both indexes of a segment from its batches, and seals them if `seal` is set.
pub(crate) fn rebuild_indexes(segment: &Segment, config: &LogConfig, seal: bool) -> io::Result<IndexBuilder> {
    let mut builder = IndexBuilder::new();
    let mut walk = BatchWalk::new(&**segment.log()?, 0, u64::from(segment.end().size));
    while let Some(found) = walk.next_batch()? {
        let position = u32::try_from(found.position).unwrap_or(u32::MAX);
        let relative = segment.relative(found.header.last_offset());
        builder.add(position, relative, found.header.max_timestamp, config.index_interval_bytes);
    }
    if seal {
        builder.seal();
    }
    let (offsets, times) = builder.take_entries();
    segment.offset_index.file().replace_from(0, &offset_index::encode(&offsets))?;
    segment.time_index.file().replace_from(0, &time_index::encode(&times))?;
    Ok(builder)
}
