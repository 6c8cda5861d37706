//! A partition's log, changed by one writer.

mod active;
pub(crate) mod append;
pub(crate) mod arrivals;
mod checkpoint;
mod cleaning;
mod cleaning_status;
pub(crate) mod copy;
pub(crate) mod deletion;
mod epochs;
pub(crate) mod eviction;
pub(crate) mod flush;
mod flush_state;
pub(crate) mod producer_replay;
mod relocation;
pub(crate) mod removal_state;
mod roll;
mod rollback;
mod segments;
mod snapshots;
mod start;
mod truncation;

use std::io;
use std::sync::atomic::AtomicI64;
use std::sync::{Arc, Weak};

use thalweg_model::{LeaderEpoch, MonoTime, Offset, ProducerEpoch, ProducerId, Timestamp, TopicId, TopicPartition};

use self::active::ActiveSegment;
use self::arrivals::Arrivals;
use self::cleaning::CleanerState;
use self::epochs::EpochCache;
use self::eviction::EvictionState;
use self::flush_state::FlushState;
use self::removal_state::RemovalState;
use self::segments::SegmentList;
use self::snapshots::ProducerSnapshots;
use self::start::LogStart;
use crate::config::LogConfig;
use crate::dir_state::DirState;
use crate::error::{AppendError, LogError, OpenError};
use crate::index::builder::IndexBuilder;
use crate::journal::Journal;
use crate::partition_dir::PartitionDir;
use crate::producers::ProducerState;
use crate::recovery::{self, Recovered, RecoveryPoint, RecoveryReport};
use crate::segment::Segment;
use crate::segment::gaps::Gaps;
use crate::view::ReadView;
use crate::view::scrub::{LogDamage, LogSnapshot};

/// The single writer of a partition's files; owned by one thread.
///
/// Any failed write or sync takes the whole log dir offline (G2): every later change then fails, reads go on. A shortage only
/// refuses the operation, which may be retried (G8).
#[derive(Debug)]
pub struct PartitionLog {
    tp: TopicPartition,
    topic_id: TopicId,
    partition_dir: Arc<PartitionDir>,
    dir: Arc<DirState>,
    config: LogConfig,
    view: Arc<ReadView>,
    start: LogStart,
    segments: SegmentList,
    active: ActiveSegment,
    epochs: EpochCache,
    producers: ProducerState,
    /// `producers` and the active `.log` may still contain batches that were refused.
    needs_rollback: bool,
    snapshots: ProducerSnapshots,
    flush: FlushState,
    cleaner: CleanerState,
    removal_state: RemovalState,
    arrivals: Arrivals,
    eviction: Arc<EvictionState>,
    /// See [`PartitionLog::defer_removal`].
    defers_removal: bool,
    /// Of the [`copy::LogCopy`] that is being made.
    rewritten_from: Weak<AtomicI64>,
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
        let recovered = recovery::recover(
            &partition_dir,
            &dir,
            Some(&journal),
            &config,
            gaps,
            recovery_point,
            log_start_checkpoint,
        )?;
        let active = active_of(&recovered.segments, recovered.builder.clone(), &config)
            .map_err(|source| OpenError::Io { path: partition_dir.path.clone(), source })?;
        let removal_state = RemovalState::read(&partition_dir, active.next_offset)
            .map_err(|source| OpenError::Io { path: partition_dir.path.clone(), source })?;
        let Recovered {
            segments,
            epochs,
            has_epoch_file,
            producers,
            snapshots,
            log_start_offset,
            start_marker,
            retired,
            gaps,
            clean_marker,
            journal_marker,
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
            start: LogStart::new(start_marker, &partition_dir, &view),
            segments: SegmentList::new(segments, retired, &view),
            epochs: EpochCache::new(epochs, has_epoch_file, &partition_dir, &view),
            snapshots: ProducerSnapshots::new(snapshots, &partition_dir),
            flush: FlushState::new(journal, &active, journal_marker),
            partition_dir,
            dir,
            config,
            view,
            active,
            producers,
            needs_rollback: false,
            removal_state,
            cleaner: CleanerState::default(),
            defers_removal: false,
            eviction: Arc::default(),
            arrivals: Arrivals::default(),
            rewritten_from: Weak::new(),
            report,
        };
        log.load_cleaned(clean_marker).map_err(|cause| log.dir.open_error("writing checkpoints", cause))?;
        log.load_late_file().map_err(|cause| log.dir.open_error("reading arrival times", cause))?;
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
        LogSnapshot::new(&self.view, &self.segments, self.epochs.clone(), version, self.flush.generation())
    }

    /// Whether the damaged segment is still part of the log, and the log was not truncated since the snapshot.
    pub fn confirms(&self, damage: &LogDamage) -> bool {
        damage.applies_to(self.flush.generation(), self.segments.first_base())
    }

    /// The work that recovery did when the log was opened.
    pub fn recovery_report(&self) -> RecoveryReport {
        self.report
    }

    pub fn log_start_offset(&self) -> Offset {
        self.start.offset()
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

    /// Lets each producer that last wrote before `first_epoch`, in which the topic was undeleted, skip sequences once (REPLICATION U7).
    /// To be called again whenever the replica becomes the leader.
    pub fn set_restored(&mut self, first_epoch: LeaderEpoch) {
        let end = self.view.epoch_end_offset(LeaderEpoch(first_epoch.0.saturating_sub(1)));
        self.producers.restored_end = end.map_or(Offset::ZERO, |(_, end)| end);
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
        let first_base = self.segments.first_base();
        first_base > Offset::ZERO && !self.snapshots.contains(first_base)
    }

    /// Begins a leader epoch at the log's end (REPLICATION L1). It becomes durable with the flush of its first records;
    /// without records, the next opening does not need it. A known epoch changes nothing.
    ///
    /// # Errors
    /// [`AppendError::LogDirOffline`].
    pub fn begin_epoch(&mut self, epoch: LeaderEpoch) -> Result<(), AppendError> {
        if self.dir.is_offline() {
            return Err(AppendError::LogDirOffline);
        }
        self.epochs.assign(epoch, self.active.next_offset);
        Ok(())
    }

    /// Forgets the epochs that begin at the log's end, in which this replica led and wrote nothing. The next leader may
    /// send records of an older epoch (REPLICATION F1). The change becomes durable with their flush.
    pub fn forget_empty_epochs(&mut self) {
        self.epochs.forget_from(self.active.next_offset);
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

    /// Closes the files of all segments but the active one: the next read opens them again, and reads in progress keep theirs.
    pub fn close_sealed(&mut self) {
        if !self.cleaner.is_swapping() {
            self.segments.close_sealed();
        }
    }

    /// Runs a change of files; an error other than a shortage takes the log dir offline, and an offline one is not changed.
    fn change<T>(&mut self, change: impl FnOnce(&mut PartitionLog) -> io::Result<T>) -> Result<T, LogError> {
        if self.dir.is_offline() {
            return Err(LogError::LogDirOffline);
        }
        self.finish_swap().and_then(|()| change(self)).map_err(|cause| self.dir.log_error("changing a log", cause))
    }
}

impl Drop for PartitionLog {
    fn drop(&mut self) {
        self.epochs.close();
        self.cleaner.void_job();
        self.partition_dir.close();
        self.flush.close();
        self.dir.unregister(&self.tp);
    }
}

fn active_of(segments: &[Arc<Segment>], builder: IndexBuilder, config: &LogConfig) -> io::Result<ActiveSegment> {
    let segment = segments.last().ok_or(io::ErrorKind::NotFound)?;
    // The time of the first append is no longer known, so the first batch's timestamp is used, as in Kafka.
    let began = segment.find(segment.base_offset, segment.end())?.map(|found| found.header.max_timestamp);
    ActiveSegment::new(Arc::clone(segment), builder, began, config)
}
