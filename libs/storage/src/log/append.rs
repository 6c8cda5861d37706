//! The write path: validates and stamps batches one by one, then writes them together.

use std::io::{self, IoSlice};

use smallvec::SmallVec;
use thalweg_model::invariant::InvariantId;
use thalweg_model::late::LateRange;
use thalweg_model::topic_config::TimestampType;
use thalweg_model::{LeaderEpoch, Offset, Timestamp, check};
use thalweg_wire::batch::{self, BATCH_HEADER_BYTES, BatchHeader, HeaderBytes};
use thalweg_world::Shortage;

use super::PartitionLog;
use super::active::Savepoint;
use super::arrivals::late::BatchArrivals;
use crate::error::AppendError;
use crate::index::txn_index::AbortedTxn;
use crate::producers::Verdict;
use crate::producers::replay::{CONTROL_BATCH_MAX, parse_marker, produced};
use crate::segment::SegmentEnd;

const INDEX_LAG_BYTES: u32 = 64 << 10;
/// An append of up to so many batches allocates nothing.
const INLINE_BATCHES: usize = 2;

type AppendResults = SmallVec<Result<AppendInfo, AppendError>, INLINE_BATCHES>;

/// The source of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendOrigin {
    /// A client, or the broker itself: offsets are assigned, sequences are checked.
    Client,
    /// The leader's log: the bytes are written unchanged (REPLICATION F3).
    Replica,
    /// Another cluster's log: only the leader epoch is replaced (REPLICATION K1).
    Link,
}

impl AppendOrigin {
    /// Whether the batches have their offsets already.
    pub fn is_copy(self) -> bool {
        self != AppendOrigin::Client
    }
}

/// The offsets and time that the log gave a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendInfo {
    pub base_offset: Offset,
    /// Inclusive.
    pub last_offset: Offset,
    /// [`Timestamp::NONE`] unless the topic stamps records itself.
    pub log_append_time: Timestamp,
    /// The batch was in the log already, so nothing was written.
    pub duplicate: bool,
}

/// Batches that are accepted but not written yet.
#[derive(Debug, Default)]
struct Staged<'a> {
    arrivals: BatchArrivals<'a>,
    /// The position of the first batch in the active segment.
    position: u32,
    /// The active segment's state before these batches; `None` while there are none.
    before: Option<Savepoint>,
    batches: SmallVec<StagedBatch, INLINE_BATCHES>,
    aborted: Vec<AbortedTxn>,
}

#[derive(Debug)]
struct StagedBatch {
    /// The batch's index in the caller's list.
    number: usize,
    /// The stamped header, which is written in place of the batch's own.
    header: Option<HeaderBytes>,
}

impl PartitionLog {
    /// Appends one validated batch; see [`PartitionLog::append_batches`].
    ///
    /// # Errors
    /// See [`AppendError`]; nothing was appended.
    pub fn append(
        &mut self,
        batch: &[u8],
        now: Timestamp,
        leader_epoch: LeaderEpoch,
        origin: AppendOrigin,
    ) -> Result<AppendInfo, AppendError> {
        self.append_batches(&[batch], now, leader_epoch, origin).pop().unwrap_or(Err(AppendError::LogDirOffline))
    }

    /// Appends validated batches in order, with one write per segment. Returns a result for each batch.
    ///
    /// [`AppendOrigin::Client`] stamps the base offset, `leader_epoch` and, with `LogAppendTime`, `now` into each header.
    /// Batches of [`AppendOrigin::Replica`] have these already. On return the kernel has the bytes and readers see them,
    /// but they are not synced. A few batches need no allocation.
    ///
    /// A client's refused batch does not stop the later ones. A leader's does, because a copy must have no holes. After a
    /// write that failed for lack of space, the log is as before the write. Any other failed write stops it for good.
    pub fn append_batches(
        &mut self,
        batches: &[&[u8]],
        now: Timestamp,
        leader_epoch: LeaderEpoch,
        origin: AppendOrigin,
    ) -> AppendResults {
        let is_live = origin == AppendOrigin::Client && self.config.timestamp_type == TimestampType::CreateTime;
        self.append_from(batches, now, leader_epoch, origin, BatchArrivals { late: &[], is_live })
    }

    /// Appends batches of [`AppendOrigin::Replica`] with the `late` ranges of their log, so that they keep their age.
    pub fn append_copied(&mut self, batches: &[&[u8]], now: Timestamp, late: &[LateRange]) -> AppendResults {
        self.append_from(batches, now, LeaderEpoch::NONE, AppendOrigin::Replica, BatchArrivals { late, is_live: false })
    }

    /// Appends verified batches of another cluster's log as [`AppendOrigin::Replica`] does, but with `leader_epoch` in place of their
    /// own.
    pub fn append_linked(
        &mut self,
        batches: &[&[u8]],
        now: Timestamp,
        leader_epoch: LeaderEpoch,
        arrivals: BatchArrivals<'_>,
    ) -> Vec<Result<AppendInfo, AppendError>> {
        self.append_from(batches, now, leader_epoch, AppendOrigin::Link, arrivals).into_vec()
    }

    fn append_from(
        &mut self,
        batches: &[&[u8]],
        now: Timestamp,
        leader_epoch: LeaderEpoch,
        origin: AppendOrigin,
        arrivals: BatchArrivals<'_>,
    ) -> AppendResults {
        let mut results = AppendResults::with_capacity(batches.len());
        let mut staged = Staged { arrivals, position: self.active.size, ..Staged::default() };
        let mut has_hole = false;
        let mut is_refused = false;

        for number in 0..batches.len() {
            // A smaller batch must not overtake one that found no space.
            if is_refused {
                results.push(Err(self.dir.space.refusal()));
                continue;
            }
            // After a copied batch was refused, the next one would leave a hole.
            if has_hole {
                let base_offset = BatchHeader::read(batches[number]).map_or(Offset::NONE, |header| header.base_offset);
                let log_end_offset = self.active.next_offset;
                results.push(Err(AppendError::OffsetOutOfOrder { base_offset, log_end_offset }));
                continue;
            }

            let result = self.stage(batches, number, &mut staged, &mut results, now, leader_epoch, origin);
            has_hole = origin.is_copy() && result.is_err();
            is_refused = origin == AppendOrigin::Client && matches!(result, Err(AppendError::DiskFull { .. }));
            results.push(result);
        }

        // A failure is in `results`.
        let _ = self.write_staged(batches, &mut staged, &mut results, origin);
        results
    }

    /// Validates batch `number`, assigns its offsets and adds it to `staged`. A duplicate is not staged.
    fn stage(
        &mut self,
        batches: &[&[u8]],
        number: usize,
        staged: &mut Staged<'_>,
        results: &mut [Result<AppendInfo, AppendError>],
        now: Timestamp,
        leader_epoch: LeaderEpoch,
        origin: AppendOrigin,
    ) -> Result<AppendInfo, AppendError> {
        let header = self.validate(batches[number], leader_epoch, origin)?;
        self.change(PartitionLog::finish_rollback).map_err(|error| self.dir.append_error(&error))?;
        let header = match origin {
            AppendOrigin::Client => BatchHeader { base_offset: self.active.next_offset, leader_epoch, ..header },
            AppendOrigin::Replica | AppendOrigin::Link => header,
        };

        let marker = if header.is_control() && header.size_bytes() <= CONTROL_BATCH_MAX {
            parse_marker(batches[number])
        } else {
            None
        };
        let mut produced = produced(&header, marker);
        if origin == AppendOrigin::Client
            && let Verdict::Duplicate(stored) = self.producers.check(&produced)?
        {
            let (base_offset, last_offset) = (stored.base_offset(), stored.last_offset);
            let log_append_time = match self.config.timestamp_type {
                TimestampType::CreateTime => Timestamp::NONE,
                TimestampType::LogAppendTime => stored.timestamp,
            };
            return Ok(AppendInfo { base_offset, last_offset, log_append_time, duplicate: true });
        }

        match self.dir.reserve_space(header.size_bytes()) {
            Err(AppendError::DiskFull { .. }) if marker.is_some() && self.dir.space.admits_marker() => {}
            reserved => reserved?,
        }
        if header.base_offset > self.active.next_offset {
            self.change(PartitionLog::mark_gaps).map_err(|error| self.dir.append_error(&error))?;
        }

        let arrival = self.late_arrival(&header, staged.arrivals, origin == AppendOrigin::Replica, now);
        if arrival.is_some() {
            self.change(PartitionLog::create_late_file).map_err(|error| self.dir.append_error(&error))?;
        }
        let counted = arrival.filter(|_| self.config.counts_arrival);
        let dated = |timestamp: Timestamp| counted.map_or(timestamp, |arrival| arrival.max(timestamp));

        if self.must_roll(&header, dated(header.max_timestamp), now, origin) {
            self.write_staged(batches, staged, results, origin)?;
            self.roll(now)?;
            staged.position = self.active.size;
        }

        staged.before.get_or_insert_with(|| self.active.savepoint());
        // A gap at the start of the log belongs to the epoch of the first batch.
        let is_first = self.active.next_offset == self.log_start_offset();
        self.epochs.assign(header.leader_epoch, if is_first { self.active.next_offset } else { header.base_offset });

        let mut log_append_time = Timestamp::NONE;
        let mut stamped = None;
        if origin != AppendOrigin::Replica {
            let bytes = stamped.insert(batch::stamped(batches[number], header.base_offset, leader_epoch));
            if origin == AppendOrigin::Client && self.config.timestamp_type == TimestampType::LogAppendTime {
                let records = &batches[number][BATCH_HEADER_BYTES..];
                batch::set_max_timestamp(bytes, records, TimestampType::LogAppendTime, now);
                (produced.max_timestamp, log_append_time) = (now, now);
            }
        }
        staged.batches.push(StagedBatch { number, header: stamped });

        let (base_offset, last_offset) = (header.base_offset, header.last_offset());
        check!(InvariantId::Log2, base_offset >= self.active.next_offset, "{base_offset} after {:?}", self.active);
        self.producers.note_placeholder(&header);
        staged.aborted.extend(self.producers.apply(&produced, &self.config));
        self.arrivals.appended(produced.max_timestamp, now);
        if let Some(arrival) = arrival {
            self.add_late(LateRange::new(base_offset..header.next_offset(), arrival), now);
        }
        let max_timestamp = produced.max_timestamp;
        self.active.add(header.size_bytes(), last_offset, max_timestamp, dated(max_timestamp), now, &self.config);
        Ok(AppendInfo { base_offset, last_offset, log_append_time, duplicate: false })
    }

    /// The checks that need only the batch and the log's end.
    fn validate(
        &self,
        batch: &[u8],
        leader_epoch: LeaderEpoch,
        origin: AppendOrigin,
    ) -> Result<BatchHeader, AppendError> {
        if self.dir.is_offline() {
            return Err(AppendError::LogDirOffline);
        }

        let mut header = BatchHeader::read(batch).map_err(|error| AppendError::Malformed(error.to_string()))?;
        if origin == AppendOrigin::Link {
            header.leader_epoch = leader_epoch;
        }
        if header.size_bytes() != batch.len() || header.last_offset_delta < 0 {
            return Err(AppendError::Malformed("not exactly one batch".to_owned()));
        }

        // `segment.bytes` may have been larger when the leader wrote the batch.
        if origin == AppendOrigin::Client && header.size_bytes() > self.config.segment_bytes as usize {
            let (batch_bytes, segment_bytes) = (batch.len(), self.config.segment_bytes);
            return Err(AppendError::BatchTooLarge { batch_bytes, segment_bytes });
        }

        let log_end_offset = self.active.next_offset;
        // The epochs of a leader's batches never fall. Recovery would treat such a batch as stale bytes.
        let is_stale = self.epochs.latest().is_some_and(|last| header.leader_epoch < last.epoch);
        // No segment could hold it. The cleaner leaves no such gap, because it keeps the last batch of each segment.
        let is_too_far = header.last_offset().since(log_end_offset) > i64::from(i32::MAX);
        if origin.is_copy() && (header.base_offset < log_end_offset || is_stale || is_too_far) {
            return Err(AppendError::OffsetOutOfOrder { base_offset: header.base_offset, log_end_offset });
        }
        Ok(header)
    }

    /// Writes the staged batches. If the write fails, all of them fail: a shortage rolls them back, and any other error
    /// takes the log dir offline.
    fn write_staged(
        &mut self,
        batches: &[&[u8]],
        staged: &mut Staged<'_>,
        results: &mut [Result<AppendInfo, AppendError>],
        origin: AppendOrigin,
    ) -> Result<(), AppendError> {
        let Some(before) = staged.before.take() else { return Ok(()) };
        let written = self.try_write(batches, staged).map_err(|cause| self.dir.log_error("a write", cause));
        if let Err(error) = &written {
            // This includes duplicates of the batches that were not written.
            for result in results {
                if result.as_ref().is_ok_and(|info| info.last_offset >= before.active.next_offset) {
                    *result = Err(self.dir.append_error(error));
                }
            }
            if error.shortage().is_some() {
                self.roll_back(before);
                if origin == AppendOrigin::Replica {
                    self.forget_empty_epochs();
                }
            }
        }

        staged.batches.clear();
        staged.aborted.clear();
        staged.position = self.active.size;
        written.map_err(|error| self.dir.append_error(&error))
    }

    fn try_write(&mut self, batches: &[&[u8]], staged: &Staged<'_>) -> io::Result<()> {
        if self.dir.is_offline() {
            return Err(io::Error::other("the log dir is offline"));
        }

        let mut parts = SmallVec::<IoSlice<'_>, { 2 * INLINE_BATCHES }>::with_capacity(2 * staged.batches.len());
        for StagedBatch { number, header } in &staged.batches {
            let batch = batches[*number];
            match header {
                Some(header) => parts.extend([IoSlice::new(header), IoSlice::new(&batch[BATCH_HEADER_BYTES..])]),
                None => parts.push(IoSlice::new(batch)),
            }
        }

        let segment = &self.active.segment;
        segment.log()?.write_vectored_at(&parts, u64::from(staged.position))?;
        if !staged.aborted.is_empty() {
            segment.txn_index.append(&staged.aborted)?;
        }

        // From here on these offsets are taken, whatever happens to the derived files.
        self.view.publish_first_unstable(self.producers.first_unstable_offset());
        segment.publish_end(SegmentEnd { next_offset: self.active.next_offset, size: self.active.size });
        self.write_due_indexes()
    }

    /// A log with small appends collects index entries: writing each would take two more system calls.
    pub(super) fn write_due_indexes(&mut self) -> io::Result<()> {
        if self.active.should_write_indexes(if self.flush.is_journaled() { INDEX_LAG_BYTES } else { 0 })
            && let Err(cause) = self.active.write_indexes()
        {
            self.dir.space.note(Shortage::of(&cause).ok_or(cause)?);
        }
        Ok(())
    }
}
