//! A partition's log, changed by one writer.

pub(crate) mod active;
pub(crate) mod append;
pub(crate) mod arrivals;
mod cleaning;
mod cleaning_status;
pub(crate) mod deletion;
pub(crate) mod flush;
mod journaling;
pub(crate) mod removal_state;
pub(crate) mod rollback;
pub(crate) mod snapshots;
mod start;
pub(crate) mod truncation;

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use thalweg_model::{LeaderEpoch, MonoTime, Offset, ProducerEpoch, ProducerId, Timestamp, TopicId, TopicPartition};
use thalweg_wire::batch::BatchHeader;
use thalweg_world::disk::DiskFile;
use tracing::{debug, warn};

use crate::config::LogConfig;
use crate::dir_state::DirState;
use crate::epochs::LeaderEpochs;
use crate::epochs::file::EpochFile;
use crate::error::{AppendError, LogError, OpenError};
use crate::index::builder::IndexBuilder;
use crate::index::entry_file::EntryFile;
use crate::journal::Journal;
use crate::journal::marker::JournaledSegment;
use crate::log::active::ActiveSegment;
use crate::log::append::AppendOrigin;
use crate::log::arrivals::Arrivals;
use crate::log::cleaning::CleanerState;
use crate::log::removal_state::RemovalState;
use crate::log::snapshots::SealedDigests;
use crate::partition_dir::{OFFSET_INDEX, PartitionDir, TIME_INDEX};
use crate::producers::ProducerState;
use crate::recovery::{self, Recovered, RecoveryPoint, RecoveryReport};
use crate::segment::gaps::Gaps;
use crate::segment::{Segment, SegmentEnd};
use crate::view::ReadView;
use crate::view::scrub::{LogDamage, LogSnapshot};

/// The single writer of a partition's files; owned by one thread.
///
/// Appends are in append.rs, flushes in flush.rs, cuts at its end in truncation.rs, at its start in pruning.rs, opening in recovery.rs.
/// Any failed write or sync takes the whole log dir offline (G2): every later change then fails, reads go on. A shortage only
/// refuses the operation, which may be retried (G8).
#[derive(Debug)]
pub struct PartitionLog {
    pub(crate) tp: TopicPartition,
    pub(crate) topic_id: TopicId,
    pub(crate) partition_dir: Arc<PartitionDir>,
    pub(crate) dir: Arc<DirState>,
    pub(crate) journal: Arc<Journal>,
    pub(crate) config: LogConfig,
    pub(crate) view: Arc<ReadView>,
    /// Ascending; the last is the active one.
    pub(crate) segments: Vec<Arc<Segment>>,
    pub(crate) active: ActiveSegment,
    pub(crate) epochs: LeaderEpochs,
    pub(crate) epoch_file: Arc<EpochFile>,
    /// The file has other epochs. Those that a ticket took along are saved unless the log is cut or closed before.
    pub(crate) epochs_unsaved: bool,
    pub(crate) producers: ProducerState,
    /// `producers` and the active `.log` may still contain batches that were refused.
    pub(crate) needs_rollback: bool,
    pub(crate) snapshots: BTreeSet<Offset>,
    /// Since the last roll a snapshot may have come to lie inside a segment.
    pub(crate) may_have_extra_snapshots: bool,
    /// To be reset when a sealed segment, or its transaction index, changes.
    pub(crate) sealed_digests: SealedDigests,
    /// See [`crate::partition_dir::start_marker`].
    pub(crate) start_marker: Option<Offset>,
    pub(crate) removal_state: RemovalState,
    /// Where the last snapshot stands, in bytes of log written since.
    pub(crate) bytes_at_snapshot: u64,
    /// Files of closed segments that were not synced yet, besides the active `.log`.
    pub(crate) unsynced: Vec<Arc<dyn DiskFile>>,
    pub(crate) names_unsynced: bool,
    /// The size of the active segment when the last ticket was made.
    pub(crate) size_at_flush: u32,
    pub(crate) journaled: Option<Arc<JournaledSegment>>,
    /// Of deleted segments.
    pub(crate) retired: Vec<PathBuf>,
    /// A ticket is out.
    pub(crate) flushing: bool,
    /// Goes up when the log is cut: tickets of before say nothing about it any more.
    pub(crate) generation: u64,
    pub(crate) cleaner: CleanerState,
    pub(crate) arrivals: Arrivals,
    report: RecoveryReport,
}

/// What a log knows of a producer (DescribeProducers).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerInfo {
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    /// `-1`: no batch of this epoch.
    pub last_sequence: i32,
    /// `-1`: as above.
    pub last_timestamp: Timestamp,
    pub coordinator_epoch: i32,
    pub open_txn_first_offset: Option<Offset>,
}

impl PartitionLog {
    pub(crate) fn open(
        tp: TopicPartition,
        topic_id: TopicId,
        partition_dir: Arc<PartitionDir>,
        dir: Arc<DirState>,
        journal: Arc<Journal>,
        config: LogConfig,
        recovery_point: RecoveryPoint,
        log_start_checkpoint: Offset,
    ) -> Result<PartitionLog, OpenError> {
        let gaps = Gaps::unmarked(config.compact, dir.cleaned.offset(&tp));
        let recovered = recovery::recover(&partition_dir, &dir, &config, gaps, recovery_point, log_start_checkpoint)?;
        let active = active_of(&recovered.segments, recovered.builder.clone(), &config)
            .map_err(|source| OpenError::Io { path: partition_dir.path.clone(), source })?;
        let removal_state = RemovalState::read(&partition_dir, active.next_offset)
            .map_err(|source| OpenError::Io { path: partition_dir.path.clone(), source })?;
        let Recovered {
            segments,
            epochs,
            producers,
            snapshots,
            log_start_offset,
            start_marker,
            retired,
            gaps,
            clean_marker,
            report,
            ..
        } = recovered;
        let view = Arc::new(ReadView::new(segments.clone(), epochs.clone(), log_start_offset, gaps));
        // Recovery synced whatever it found.
        view.publish_flushed(active.next_offset);
        view.publish_first_unstable(producers.first_unstable_offset());
        dir.register(&tp, &view);
        let mut log = PartitionLog {
            tp,
            topic_id,
            epoch_file: Arc::new(EpochFile::new(Arc::clone(&partition_dir))),
            epochs_unsaved: false,
            partition_dir,
            dir,
            journal,
            config,
            view,
            segments,
            size_at_flush: active.size,
            journaled: None,
            active,
            epochs,
            producers,
            needs_rollback: false,
            snapshots,
            may_have_extra_snapshots: true,
            sealed_digests: SealedDigests::default(),
            start_marker,
            removal_state,
            bytes_at_snapshot: 0,
            unsynced: Vec::new(),
            names_unsynced: false,
            retired,
            flushing: false,
            generation: 0,
            cleaner: CleanerState::default(),
            arrivals: Arrivals::default(),
            report,
        };
        log.load_cleaned(clean_marker).map_err(|cause| log.dir.open_error("writing checkpoints", cause))?;
        Ok(log)
    }

    pub fn topic_partition(&self) -> &TopicPartition {
        &self.tp
    }

    pub fn topic_id(&self) -> TopicId {
        self.topic_id
    }

    pub fn config(&self) -> &LogConfig {
        &self.config
    }

    /// Takes over a changed topic configuration; segments that exist stay as they are.
    pub fn set_config(&mut self, config: LogConfig) {
        self.view.publish_gaps(self.view.gaps().with_policy(config.compact));
        if !config.compact {
            self.cleaner.void_job();
        }
        self.config = config;
    }

    /// For readers on any thread.
    pub fn view(&self) -> Arc<ReadView> {
        Arc::clone(&self.view)
    }

    /// The extent of the log now, for verifying it on another thread.
    pub fn snapshot(&self) -> LogSnapshot {
        let version = self.partition_dir.version() - u64::from(self.cleaner.is_swapping());
        LogSnapshot::new(&self.view, &self.segments, self.epochs.clone(), version, self.generation)
    }

    /// Whether the damaged segment is still part of the log, and the log was not truncated since the snapshot.
    pub fn confirms(&self, damage: &LogDamage) -> bool {
        damage.applies_to(self.generation, self.segments[0].base_offset)
    }

    /// What opening had to do.
    pub fn recovery_report(&self) -> RecoveryReport {
        self.report
    }

    pub fn log_start_offset(&self) -> Offset {
        self.view.log_start_offset()
    }

    pub fn log_end_offset(&self) -> Offset {
        self.active.next_offset
    }

    /// Everything below is on stable storage (FLO).
    pub fn flushed_offset(&self) -> Offset {
        self.view.flushed_offset()
    }

    /// Below it no transaction is open; the caller takes the lesser of this and its high watermark (T4).
    pub fn last_stable_offset(&self) -> Offset {
        self.view.last_stable_offset()
    }

    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.latest().map(|entry| entry.epoch)
    }

    /// Every producer that the log remembers, by id.
    pub fn producer_state(&self) -> Vec<ProducerInfo> {
        let producers = self.producers.producers.iter().map(|(id, producer)| ProducerInfo {
            producer_id: *id,
            producer_epoch: producer.epoch,
            last_sequence: producer.batches.back().map_or(-1, |batch| batch.last_sequence),
            last_timestamp: producer.batches.back().map_or(Timestamp::NONE, |batch| batch.timestamp),
            coordinator_epoch: producer.coordinator_epoch,
            open_txn_first_offset: producer.open_txn,
        });
        producers.collect()
    }

    /// See [`ProducerState::expire`]. To be called periodically on every replica.
    pub fn expire_producers(&mut self, now: MonoTime) {
        self.producers.expire(now, &self.config);
    }

    /// Whether a transaction that began before the first segment may be unknown here, as on a copy of a trimmed log.
    pub fn may_lack_transactions(&self) -> bool {
        let first_base = self.segments[0].base_offset;
        first_base > Offset::ZERO && !self.snapshots.contains(&first_base)
    }

    /// Begins a leader's epoch at the log's end (REPLICATION L1), durable with the flush of its first records: without records it
    /// says nothing that the next opening would need. A known epoch changes nothing.
    ///
    /// # Errors
    /// [`AppendError::LogDirOffline`].
    pub fn begin_epoch(&mut self, epoch: LeaderEpoch) -> Result<(), AppendError> {
        if self.dir.is_offline() {
            return Err(AppendError::LogDirOffline);
        }
        self.assign_epoch(epoch, self.active.next_offset);
        Ok(())
    }

    /// Forgets epochs that begin at the log's end: led in, and nothing was written. Records of an older epoch may follow from
    /// the next leader (REPLICATION F1). Durable with the flush of those.
    pub fn forget_empty_epochs(&mut self) {
        if self.epochs.truncate_from_end(self.active.next_offset) {
            self.epochs_changed();
        }
    }

    /// Tells the log how far its records are committed: decided transactions below are stable.
    pub fn advance_high_watermark(&mut self, high_watermark: Offset) {
        if self.producers.advance_high_watermark(high_watermark) {
            self.view.publish_first_unstable(self.producers.first_unstable_offset());
        }
    }

    /// Checks that there are space and descriptors for a truncation. After one that fails halfway the log must be reopened.
    ///
    /// # Errors
    /// A [`LogError::shortage`], or [`LogError::LogDirOffline`].
    pub fn check_room(&mut self) -> Result<(), LogError> {
        self.change(|log| log.dir.space.probe())
    }

    /// Closes the active segment if it is old enough, also when nothing is appended any more.
    ///
    /// # Errors
    /// [`AppendError::LogDirOffline`], [`AppendError::DiskFull`].
    pub fn roll_if_due(&mut self, now: Timestamp) -> Result<bool, AppendError> {
        let due = self.active.is_due(now, &self.config);
        if due {
            self.roll(now)?;
        }
        Ok(due)
    }

    /// Readies the log for a recovery checkpoint: bounds what a restart would have to replay for producers.
    ///
    /// To be called before [`crate::LogDir::write_checkpoints`]. Makes indexes again that a reader found wrong.
    ///
    /// # Errors
    /// [`LogError::LogDirOffline`].
    pub fn prepare_checkpoint(&mut self) -> Result<(), LogError> {
        self.rebuild_damaged()?;
        self.change(PartitionLog::check_journal_marker)?;
        // Synced indexes shorten recovery. That is not worth taking a flush out of the journal.
        if self.journaled.is_none() {
            let indexes = [self.active.segment.offset_index.file(), self.active.segment.time_index.file()];
            self.unsynced.extend(indexes.into_iter().filter_map(EntryFile::opened));
        }
        if u64::from(self.active.size) < self.bytes_at_snapshot + SNAPSHOT_BYTES {
            return Ok(());
        }
        self.change(|log| log.take_snapshot())
    }

    /// Syncs everything and leaves a snapshot, so that the next start has nothing to recover.
    ///
    /// # Errors
    /// [`LogError::LogDirOffline`].
    pub fn close(mut self) -> Result<(), LogError> {
        self.change(|log| {
            log.leave_journal()?;
            log.write_due_indexes()?;
            log.take_snapshot()
        })?;
        self.sync().map(drop)
    }

    pub(crate) fn must_roll(&self, header: &BatchHeader, now: Timestamp, origin: AppendOrigin) -> bool {
        self.active.is_full_for(header.size_bytes(), header.last_offset(), &self.config)
            || self.active.is_due(now, &self.config)
            || (origin == AppendOrigin::Replica && self.active.is_outdated_by(header.max_timestamp, now, &self.config))
    }

    /// Closes the active segment and begins one at the log's end.
    pub(crate) fn roll(&mut self, now: Timestamp) -> Result<(), AppendError> {
        debug!(tp = %self.tp, base_offset = %self.active.next_offset, %now, "a new segment begins");
        self.change(PartitionLog::try_roll).map_err(|error| self.dir.append_error(&error))
    }

    pub(crate) fn assign_epoch(&mut self, epoch: LeaderEpoch, start_offset: Offset) {
        if self.epochs.assign(epoch, start_offset) {
            self.epochs_changed();
        }
    }

    /// Shows readers the epochs; the next flush saves them.
    pub(crate) fn epochs_changed(&mut self) {
        self.epochs_unsaved = true;
        self.view.publish_epochs(&self.epochs);
    }

    fn try_roll(&mut self) -> io::Result<()> {
        self.finish_rollback()?;
        self.active.builder.seal();
        self.active.write_indexes()?;
        let closed = Arc::clone(&self.active.segment);
        // A sealed segment has both index files, even if they are empty.
        closed.offset_index.append(&[])?;
        closed.time_index.append(&[])?;
        // Before the next segment has a byte: else a crash could keep later batches and lose these (G3).
        closed.log()?.sync_data()?;
        self.leave_journal()?;
        let snapshot = self.write_snapshot()?;
        // Until the roll is complete, that snapshot lies inside the segment.
        self.may_have_extra_snapshots = true;
        let base_offset = self.active.next_offset;
        let segment =
            Arc::new(Segment::new(&self.partition_dir, base_offset, SegmentEnd { next_offset: base_offset, size: 0 }));
        // Read ahead, so that nothing can fail once the new file exists, and a roll that was refused can be retried.
        segment.offset_index.file().count()?;
        segment.create_log()?;
        let derived = [closed.offset_index.file(), closed.time_index.file(), closed.txn_index.file()];
        self.unsynced.extend(derived.into_iter().filter_map(EntryFile::opened).chain([snapshot]));
        self.names_unsynced = true;
        self.active = ActiveSegment::new(Arc::clone(&segment), IndexBuilder::new(), None, &self.config)?;
        closed.release();
        (self.bytes_at_snapshot, self.size_at_flush) = (0, 0);
        self.segments.push(Arc::clone(&segment));
        self.view.publish_roll(segment);
        self.may_have_extra_snapshots = false;
        Ok(())
    }

    /// Shows readers the segments after any change but a roll.
    pub(crate) fn segments_changed(&mut self) {
        (self.sealed_digests, self.may_have_extra_snapshots) = (SealedDigests::default(), true);
        self.view.publish_segments(&self.segments);
    }

    /// Closes the files of all segments but the active one: who reads them next opens them again, who reads them now keeps them.
    pub fn close_sealed(&mut self) {
        let sealed_count = self.segments.len() - 1;
        let mut has_changed = false;
        for segment in &mut self.segments[..sealed_count] {
            // What a reader found wrong is still to be made again.
            if segment.is_open() && !segment.is_index_damaged() && !self.cleaner.is_swapping() {
                *segment = Arc::new(segment.reopened());
                has_changed = true;
            }
        }
        if has_changed {
            self.segments_changed();
        }
    }

    /// Makes indexes again that a reader found wrong. Readers under way keep the old files.
    fn rebuild_damaged(&mut self) -> Result<(), LogError> {
        for number in 0..self.segments.len() {
            if !self.segments[number].is_index_damaged() {
                continue;
            }
            let old = Arc::clone(&self.segments[number]);
            warn!(tp = %self.tp, base_offset = %old.base_offset, "an index is wrong; it is made again from the log");
            self.change(|log| {
                log.dir.space.probe()?;
                log.partition_dir.remove(old.base_offset, OFFSET_INDEX)?;
                log.partition_dir.remove(old.base_offset, TIME_INDEX)?;
                let fresh = Arc::new(old.reopened());
                let is_active = number + 1 == log.segments.len();
                let builder = recovery::rebuild_indexes(&fresh, &log.config, !is_active)?;
                if is_active {
                    log.active.index_count = fresh.offset_index.file().count()?;
                    log.active.builder = builder;
                    log.active.segment = Arc::clone(&fresh);
                }
                log.segments[number] = fresh;
                log.names_unsynced = true;
                Ok(())
            })?;
            self.segments_changed();
        }
        Ok(())
    }

    /// Runs a change of files; an error other than a shortage takes the log dir offline, and an offline one is not changed.
    pub(crate) fn change<T>(&mut self, change: impl FnOnce(&mut PartitionLog) -> io::Result<T>) -> Result<T, LogError> {
        if self.dir.is_offline() {
            return Err(LogError::LogDirOffline);
        }
        self.finish_swap().and_then(|()| change(self)).map_err(|cause| self.dir.log_error("changing a log", cause))
    }
}

impl Drop for PartitionLog {
    fn drop(&mut self) {
        // A flush may be saving epochs: it must not find another log's directory under this name.
        self.epoch_file.close();
        self.cleaner.void_job();
        self.partition_dir.close();
        if self.journaled.is_some() {
            self.journal.want_checkpoint();
        }
        self.dir.unregister(&self.tp);
    }
}

pub(crate) fn active_of(
    segments: &[Arc<Segment>],
    builder: IndexBuilder,
    config: &LogConfig,
) -> io::Result<ActiveSegment> {
    let segment = segments.last().ok_or(io::ErrorKind::NotFound)?;
    // The wall clock at the first append is gone; the first batch's own time is what Kafka takes.
    let began = segment.find(segment.base_offset, segment.end())?.map(|found| found.header.max_timestamp);
    ActiveSegment::new(Arc::clone(segment), builder, began, config)
}

/// Producers are replayed from at most about this many bytes of log before a checkpoint.
const SNAPSHOT_BYTES: u64 = 16 << 20;
