//! One pass over a log, run outside its writer.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fmt, io, mem};

use thalweg_model::{Offset, Timestamp, TopicPartition};
use thalweg_world::Shortage;

use super::filter::{Filter, Filtered, Removed};
use super::mapping::Mapping;
use super::output::{CleanedFiles, Output};
use super::producers::ProducerBatches;
use super::rules::CleaningRules;
use super::source::Source;
use super::status::Horizons;
use super::{CleanError, CleanStats, JobError, Meter, uncleanable};
use crate::config::LogConfig;
use crate::dir_state::DirState;
use crate::error::ReadError;
use crate::partition_dir::CLEANED;
use crate::producers::ProducerState;
use crate::segment::Segment;
use crate::view::ReadView;
use crate::view::scrub::LogSnapshot;

/// A pass that has more to do. A log has one at a time; dropping it cancels it.
pub struct CleaningJob(pub(crate) Box<Pass>);

/// The result of [`CleaningJob::run`], for [`crate::PartitionLog::install_cleaned`]. Dropping it removes its files.
#[derive(Debug)]
#[must_use = "the log does not change until the step is installed"]
pub struct CleanedStep {
    /// Declared first: the files must be removed before the end of the job lets another one start.
    pub(crate) outcome: Outcome,
    pub(crate) job: CleaningJob,
}

#[derive(Debug)]
pub(crate) enum Outcome {
    Segment { files: CleanedFiles, offsets: Range<Offset>, source_count: usize, removed: Removed },
    Finished(Horizons),
}

pub(crate) struct Pass {
    /// Set by the writer when the pass no longer applies to the log.
    pub is_void: Arc<AtomicBool>,
    pub stats: CleanStats,
    /// With all the offsets that the pass would map in unlimited memory.
    pub rules: CleaningRules,
    tp: TopicPartition,
    log: LogSnapshot,
    view: Arc<ReadView>,
    dir: Arc<DirState>,
    config: LogConfig,
    producers: ProducerBatches,
    /// `None` before the first run and after the last.
    filter: Option<Filter>,
    /// The number of the next segment to clean.
    next: usize,
}

impl CleaningJob {
    pub(crate) fn new(
        rules: CleaningRules,
        tp: TopicPartition,
        log: LogSnapshot,
        view: Arc<ReadView>,
        dir: Arc<DirState>,
        config: LogConfig,
        producers: &ProducerState,
        high_watermark: Offset,
    ) -> CleaningJob {
        let stats = CleanStats {
            read_bytes: 0,
            written_bytes: 0,
            freed_bytes: 0,
            removed_record_count: 0,
            key_count: 0,
            map_bytes: 0,
            cleaned_offset: rules.dirty.start,
            is_complete: false,
        };
        let (is_void, producers) = (Arc::default(), ProducerBatches::of(producers, high_watermark));
        CleaningJob(Box::new(Pass {
            is_void,
            stats,
            rules,
            tp,
            log,
            view,
            dir,
            config,
            producers,
            filter: None,
            next: 0,
        }))
    }

    /// Works until a new segment is ready or the pass is finished. Blocks on the disk.
    ///
    /// The first call allocates the key map, within `memory_bytes`. `pace` gets the bytes of each read and write; it may
    /// sleep, or cancel the job.
    ///
    /// # Errors
    /// See [`CleanError`]. The job's files are removed.
    pub fn run(
        mut self,
        memory_bytes: usize,
        pace: &mut dyn FnMut(u64) -> ControlFlow<()>,
    ) -> Result<CleanedStep, CleanError> {
        let (is_void, dir) = (Arc::clone(&self.0.is_void), Arc::clone(&self.0.dir));
        let mut pace = |bytes| match is_void.load(Ordering::Acquire) || dir.is_offline() {
            true => ControlFlow::Break(()),
            false => pace(bytes),
        };
        let mut meter = Meter { pace: &mut pace, stats: self.0.stats };
        let outcome = self.0.advance(memory_bytes, &mut meter).map_err(|error| self.0.classify(error))?;
        self.0.stats = meter.stats;
        Ok(CleanedStep { outcome, job: self })
    }
}

impl fmt::Debug for CleaningJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CleaningJob").field("tp", &self.0.tp).field("rules", &self.0.rules).finish_non_exhaustive()
    }
}

impl CleanedStep {
    /// The offset after the last expired tombstone or marker that installing this step removes.
    pub fn removed_below(&self) -> Option<Offset> {
        match &self.outcome {
            Outcome::Segment { removed, .. } => removed.expired_below,
            Outcome::Finished(_) => None,
        }
    }
}

impl Pass {
    fn advance(&mut self, memory_bytes: usize, meter: &mut Meter<'_>) -> Result<Outcome, JobError> {
        meter.report(0)?;
        let mut filter = match self.filter.take() {
            Some(filter) => filter,
            None => self.begin(memory_bytes, meter)?,
        };
        let end = filter.rules.dirty.end;
        while let Some(group) = self.next_group(&mut filter, meter)? {
            let files = self.clean(group.clone(), &mut filter, meter)?;
            self.next = group.end;
            if let Some(files) = files {
                let sources = &self.log.segments[group];
                let source_bytes: u64 = sources.iter().map(|(_, end)| u64::from(end.size)).sum();
                let offsets = files.base_offset..sources[sources.len() - 1].1.next_offset;
                let removed = mem::take(&mut filter.removed);
                meter.stats.freed_bytes += source_bytes.saturating_sub(u64::from(files.size));
                meter.stats.removed_record_count += removed.record_count;
                self.filter = Some(filter);
                return Ok(Outcome::Segment { files, offsets, source_count: sources.len(), removed });
            }
        }
        self.dir.cleaned.raise(&self.tp, end, &self.is_void)?;
        (meter.stats.cleaned_offset, meter.stats.is_complete) = (end, end == self.rules.dirty.end);
        Ok(Outcome::Finished(filter.horizons))
    }

    fn begin(&mut self, memory_bytes: usize, meter: &mut Meter<'_>) -> Result<Filter, JobError> {
        // Recovery would take a leftover `.cleaned` file as a sign that a later swap was not committed.
        let partition_dir = &self.log.partition_dir;
        for entry in partition_dir.disk.list(&partition_dir.path)?.iter().filter(|entry| entry.name.ends_with(CLEANED))
        {
            partition_dir.while_open(|| partition_dir.remove_named(&entry.name))?;
        }
        // A pass may end inside a segment, whose index is then rewritten whole.
        let dirty = self.rules.dirty.clone();
        let ends = self.log.segments.iter().map(|(_, end)| end.next_offset);
        let to = ends.filter(|end| *end >= dirty.end).min().unwrap_or(dirty.end);
        let aborted = self.view.aborted_transactions(Offset::ZERO, to).map_err(|error| match error {
            ReadError::Io(error) => JobError::Io(error),
            ReadError::Corrupt { offset } | ReadError::OutOfRange { offset, .. } => uncleanable(offset, error),
        })?;
        let map_bytes = memory_bytes - memory_bytes / BUFFER_SHARE_DIVISOR;
        let mapping = Mapping::build(&self.log, dirty, aborted, map_bytes, meter)?;
        meter.stats.key_count = mapping.keys.key_count() as u64;
        meter.stats.map_bytes = mapping.keys.size_bytes() as u64;
        let rules = CleaningRules { dirty: mapping.offsets.clone(), ..self.rules.clone() };
        let epoch_starts = self.log.epochs.entries().iter().map(|entry| entry.start_offset).collect();
        Ok(Filter::new(rules, mapping, mem::take(&mut self.producers), epoch_starts))
    }

    /// The numbers of the next sealed segments that become one.
    fn next_group(&mut self, filter: &mut Filter, meter: &mut Meter<'_>) -> Result<Option<Range<usize>>, JobError> {
        let sealed = &self.log.segments[..self.log.segments.len() - 1];
        let sealed = &sealed[..sealed.partition_point(|(segment, _)| segment.base_offset < filter.rules.dirty.end)];
        let log_start_offset = self.view.log_start_offset();
        self.next = self.next.max(sealed.partition_point(|(_, end)| end.next_offset <= log_start_offset));
        let (first, candidates, config) = (self.next, self.next..sealed.len(), &self.config);
        if candidates.is_empty() {
            return Ok(None);
        }
        if !config.delete || config.retention_ms < 0 {
            return Ok(Some(first..self.group_end(candidates, |_| Ok(true))?));
        }
        let is_same_period = |number: usize, length_ms: i64| -> Result<bool, JobError> {
            let [one, other] = [first, number].map(|number| {
                let (segment, end) = &sealed[number];
                let arrival = self.view.last_arrival(segment.base_offset..end.next_offset);
                newest_of(segment).map(|newest| newest.max(arrival.filter(|_| config.counts_arrival)))
            });
            let [one, other] = [one?, other?].map(|newest| newest.map(|time| time.0 / length_ms.max(1)));
            Ok(one == other)
        };
        // Retention goes by a segment's newest record. Merging across these periods would postpone it again and again.
        let period_ms = config.segment_ms.min(config.retention_ms);
        let end = self.group_end(candidates.clone(), |number| is_same_period(number, period_ms))?;
        // Segments without records have nothing to postpone, and the records after them wait for the newest of them anyway. Their
        // longer period only lets the log start advance.
        let emptied_end = self.group_end(candidates, |number| {
            Ok(is_same_period(number, config.retention_ms)?
                && (number > first + 1 || self.is_emptied(first, filter, meter)?)
                && self.is_emptied(number, filter, meter)?)
        })?;
        Ok(Some(first..end.max(emptied_end)))
    }

    /// The number of the first candidate, after the very first, that does not fit into one segment with those before it or that
    /// `may_join` refuses.
    fn group_end(
        &self,
        candidates: Range<usize>,
        mut may_join: impl FnMut(usize) -> Result<bool, JobError>,
    ) -> Result<usize, JobError> {
        let config = &self.config;
        let indexed_bytes_max =
            u64::from(config.index_entries_max()) * u64::from(config.index_interval_bytes).max(BATCH_BYTES_MIN);
        let (first, first_end) = &self.log.segments[candidates.start];
        let mut bytes = u64::from(first_end.size);
        for (number, (_, end)) in self.log.segments.iter().enumerate().take(candidates.end).skip(candidates.start + 1) {
            bytes += u64::from(end.size);
            if bytes > u64::from(config.segment_bytes).min(indexed_bytes_max)
                || end.next_offset.since(first.base_offset) > i64::from(i32::MAX)
                || !may_join(number)?
            {
                return Ok(number);
            }
        }
        Ok(candidates.end)
    }

    /// Whether segment `number` has no record or marker after this pass. Reads up to the first one that stays.
    fn is_emptied(&self, number: usize, filter: &mut Filter, meter: &mut Meter<'_>) -> Result<bool, JobError> {
        let mut source = Source::open(&self.log, number, Offset::ZERO)?;
        while let Some((found, bytes)) = source.next(meter)? {
            if filter.keeps_any(&found.header, bytes).map_err(|error| uncleanable(found.header.base_offset, error))? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Writes the segments of `group` as one. `None`: it is one segment, and nothing in it changes.
    fn clean(
        &self,
        group: Range<usize>,
        filter: &mut Filter,
        meter: &mut Meter<'_>,
    ) -> Result<Option<CleanedFiles>, JobError> {
        let mut output = (group.len() > 1).then(|| self.begin_output(group.start, 0, filter, meter)).transpose()?;
        let size_of = |number: usize| u64::from(self.log.segments[number].1.size);
        let last = group.clone().rfind(|number| size_of(*number) > 0);
        let (mut modified, mut rewritten) = (None, Vec::new());
        for number in group {
            let mut source = Source::open(&self.log, number, Offset::ZERO)?;
            modified = modified.max(source.file.modified()?);
            while let Some((found, bytes)) = source.next(meter)? {
                if output.is_none() && found.header.base_offset >= filter.rules.dirty.end {
                    break;
                }
                let is_end = Some(number) == last && found.end() == size_of(number);
                let filtered = filter.apply(&found.header, bytes, is_end, &mut rewritten);
                let filtered = filtered.map_err(|error| uncleanable(found.header.base_offset, error))?;
                if output.is_none() && filtered != Filtered::Unchanged {
                    output = Some(self.begin_output(number, found.position, filter, meter)?);
                }
                match (&mut output, filtered) {
                    (Some(output), Filtered::Unchanged) => output.append(bytes, &filter.mapping, meter)?,
                    (Some(output), Filtered::Rewritten) => output.append(&rewritten, &filter.mapping, meter)?,
                    (None, _) | (_, Filtered::Dropped) => {}
                }
            }
        }
        output.map(|output| output.finish(modified, meter)).transpose()
    }

    /// Creates the files that replace segment `number`, with a copy of its batches before `position`.
    fn begin_output(
        &self,
        number: usize,
        position: u64,
        filter: &Filter,
        meter: &mut Meter<'_>,
    ) -> Result<Output, JobError> {
        let base_offset = self.log.segments[number].0.base_offset;
        let mut output =
            Output::create(&self.log.partition_dir, &self.dir, base_offset, self.config.index_interval_bytes)?;
        if position > 0 {
            let mut source = Source::open(&self.log, number, base_offset)?;
            while let Some((_, bytes)) = source.next(meter)?.filter(|(found, _)| found.position < position) {
                output.append(bytes, &filter.mapping, meter)?;
            }
        }
        Ok(output)
    }

    fn classify(&self, error: JobError) -> CleanError {
        let base_offset = self.log.segments[self.next].0.base_offset;
        let error = match error {
            JobError::Clean(CleanError::Cancelled)
                if !self.is_void.load(Ordering::Acquire) && !self.dir.is_offline() =>
            {
                return CleanError::Cancelled;
            }
            JobError::Clean(error) => error,
            JobError::Io(error) => match (Shortage::of(&error), error.kind()) {
                // Not noted in the log dir: there may be room for producers, though not for a copy of a segment.
                (Some(shortage), _) => CleanError::Shortage(shortage),
                (None, io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof | io::ErrorKind::InvalidData) => {
                    CleanError::Uncleanable { offset: base_offset, detail: error.to_string() }
                }
                (None, io::ErrorKind::Interrupted) => CleanError::Stale,
                (None, _) => self.dir.log_error("cleaning a log", error).into(),
            },
        };
        if self.dir.is_offline() {
            CleanError::LogDirOffline
        } else if self.is_void.load(Ordering::Acquire) || base_offset < self.view.first_base_offset() {
            CleanError::Stale
        } else {
            error
        }
    }
}

/// This fraction of a job's memory is left for its I/O buffers and index entries.
const BUFFER_SHARE_DIVISOR: usize = 16;
const BATCH_BYTES_MIN: u64 = thalweg_wire::batch::BATCH_HEADER_BYTES as u64;

/// For grouping segments only: a file time can be wrong, so nothing may be deleted by it.
fn newest_of(segment: &Segment) -> io::Result<Option<Timestamp>> {
    let largest = segment.max_timestamp(segment.end())?.filter(|timestamp| *timestamp >= Timestamp(0));
    let written = segment.log()?.modified()?;
    Ok(match (largest, written) {
        (Some(largest), Some(written)) => Some(largest.min(written)),
        (largest, written) => largest.or(written),
    })
}
