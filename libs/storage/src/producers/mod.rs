//! Producer state: epochs, sequences and open transactions, so that a retried batch is stored once (KIP-98; REPLICATION P2, P3).
//!
//! A producer that gets no response cannot know whether its batch was stored, so it sends the batch again. Each log
//! therefore remembers a producer's epoch and the sequences of its last five batches. A repeated batch gets its
//! original offset, and a batch that skips sequences is refused. Followers derive the same state from the batches that
//! they copy, so a new leader recognizes retries too.
//!
//! A replica that copied a compacted or trimmed log has not seen every batch. For example: 1. a producer writes
//! sequences 0 to 9; 2. the leader forgets the idle producer, so compaction removes the batch with 5 to 9; 3. a new
//! replica copies the log and becomes the leader; 4. the producer sends 10, and this leader expects 5. A sequence error
//! would be wrong, so the state also records whether each producer's last sequence is *certain*.
//!
//! Producers expire by elapsed monotonic time. A record timestamp or a wall clock could expire an active producer,
//! whose retry would then be stored twice.

pub(crate) mod recent_batches;
pub(crate) mod replay;
pub(crate) mod snapshot;
pub(crate) mod txn_repair;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use thalweg_inspect::replicas::{ReplicaProducer, ReplicaProducers};
use thalweg_model::{MonoTime, Offset, ProducerEpoch, ProducerId, Timestamp, mutant};
use thalweg_wire::batch::BatchHeader;

use crate::config::LogConfig;
use crate::error::ProducerError;
use crate::index::txn_index::AbortedTxn;
use crate::producers::recent_batches::{RecentBatches, StoredBatch};

/// A marker with this id, which no cluster issues, makes a log forget its producers (REPLICATION K6). To every other reader it is
/// the end of a transaction without records.
pub const CLEARING_PRODUCER_ID: ProducerId = ProducerId(i64::MAX);

/// The producers that a log remembers, and the transactions that hold back its last stable offset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProducerState {
    /// Boxed, because a B-tree node has room for eleven entries, and most partitions have few producers.
    pub(crate) producers: BTreeMap<ProducerId, Box<Producer>>,
    /// Producers ordered by the offset of their last batch or marker. The first is the first to be forgotten.
    pub(crate) by_age: BTreeSet<(Offset, ProducerId)>,
    /// Open transactions by first offset.
    pub(crate) open: BTreeMap<Offset, ProducerId>,
    /// Transactions whose marker is not committed yet, as first offset and marker offset. A truncation could still
    /// remove the marker, so they hold back the last stable offset like open ones.
    pub(crate) completed: BTreeMap<Offset, Offset>,
    /// The offset after the last batch that was applied.
    pub(crate) next_offset: Offset,
    /// The exclusive end of the latest range of offsets whose batches this replica never saw. Any producer that last
    /// wrote before it may have written in that range.
    gap_end: Offset,
    /// Where the log ended when its deleted topic was restored. It is not stored; see [`crate::PartitionLog::set_restored`].
    pub(crate) restored_end: Offset,
    /// The time of the last [`ProducerState::expire`].
    expired_at: Option<MonoTime>,
}

/// One producer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Producer {
    pub epoch: ProducerEpoch,
    /// The coordinator epoch of its markers, the highest so far; `-1` before the first marker.
    pub coordinator_epoch: i32,
    /// Its last batches in `epoch`.
    pub batches: RecentBatches,
    /// The first offset of its open transaction.
    pub open_txn: Option<Offset>,
    /// A lower bound of the time since its last batch or marker.
    pub idle_ms: u64,
    /// Whether it has written since the last [`ProducerState::expire`].
    pub has_written: bool,
    /// Whether its last sequence was certain at `last_touch`. A later gap in the log can end that, so use
    /// [`ProducerState::is_certain`].
    pub was_certain: bool,
    /// The last offset of its last batch or marker.
    pub last_touch: Offset,
}

/// The fields of a stored or arriving batch that affect the producer state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducedBatch {
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    pub base_sequence: i32,
    pub base_offset: Offset,
    pub last_offset: Offset,
    pub max_timestamp: Timestamp,
    pub transactional: bool,
    pub marker: Option<Marker>,
}

/// The part of a producer's state that decides on its transactional batches and markers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionState {
    pub epoch: ProducerEpoch,
    /// The highest coordinator epoch of its markers; `-1` without a marker.
    pub coordinator_epoch: i32,
    pub is_open: bool,
    /// The last offset of its last batch or marker.
    pub last_offset: Offset,
}

/// A transaction's end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    pub committed: bool,
    pub coordinator_epoch: i32,
}

/// What to do with a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Append,
    /// The batch is a retry of this stored one, whose offsets the producer gets.
    Duplicate(StoredBatch),
}

impl ProducerState {
    /// Checks a client's batch before it is appended (REPLICATION P2).
    ///
    /// # Errors
    /// See [`ProducerError`].
    pub fn check(&self, batch: &ProducedBatch) -> Result<Verdict, ProducerError> {
        let producer_id = batch.producer_id;
        // An unknown producer may begin at any sequence, because its state may have expired.
        let Some(producer) = self.producers.get(&producer_id).filter(|_| producer_id.is_some()) else {
            return Ok(Verdict::Append);
        };

        if batch.producer_epoch < producer.epoch {
            let (epoch, known) = (batch.producer_epoch, producer.epoch);
            return Err(ProducerError::InvalidProducerEpoch { producer_id, epoch, known });
        }
        if let Some(marker) = batch.marker {
            let (epoch, known) = (marker.coordinator_epoch, producer.coordinator_epoch);
            if epoch < known {
                return Err(ProducerError::TransactionCoordinatorFenced { producer_id, epoch, known });
            }
            return Ok(Verdict::Append);
        }

        let same_epoch = batch.producer_epoch == producer.epoch;
        let last_sequence = add_sequence(batch.base_sequence, batch.last_offset.since(batch.base_offset));
        let repeats = |stored: &&StoredBatch| {
            stored.last_sequence == last_sequence && stored.first_sequence() == batch.base_sequence
        };
        if same_epoch && let Some(stored) = producer.batches.iter().find(repeats) {
            return Ok(Verdict::Duplicate(*stored));
        }

        let expected = match producer.batches.back() {
            Some(last) if same_epoch => add_sequence(last.last_sequence, 1),
            _ => 0,
        };
        if batch.base_sequence != expected && !self.may_have_skipped(producer, batch, expected) {
            let sequence = batch.base_sequence;
            return Err(ProducerError::OutOfOrderSequence { producer_id, sequence, expected });
        }
        Ok(Verdict::Append)
    }

    /// Whether batches that this replica never saw can explain the missing sequences from `expected` up to `batch`.
    /// Each sequence takes one offset, so no more can be missing than there are offsets since the producer's last known
    /// batch.
    fn may_have_skipped(&self, producer: &Producer, batch: &ProducedBatch, expected: i32) -> bool {
        let skipped_count = i64::from(batch.base_sequence.wrapping_sub(expected) & i32::MAX);
        if self.precedes_restoration(producer) {
            return skipped_count < i64::from(i32::MAX / 2);
        }
        !self.is_certain(producer)
            && producer.batches.back().is_none_or(|last| skipped_count < batch.base_offset.since(last.last_offset))
    }

    /// Such a producer may have spent sequences on another topic of the same name, or on batches that timed out.
    fn precedes_restoration(&self, producer: &Producer) -> bool {
        producer.batches.back().map_or(producer.last_touch, |last| last.last_offset) < self.restored_end
    }

    /// Whether this replica knows the producer's next sequence.
    pub fn knows_sequence(&self, id: ProducerId) -> bool {
        self.producers
            .get(&id)
            .is_some_and(|producer| self.is_certain(producer) && !self.precedes_restoration(producer))
    }

    /// Whether [`ProducerState::check`] may accept a batch at `sequence` although this replica has not seen the batch before it.
    pub fn may_accept_gap(&self, id: ProducerId, epoch: ProducerEpoch, sequence: i32) -> bool {
        let adjoins = |stored: &StoredBatch| {
            sequence == stored.first_sequence() || sequence == add_sequence(stored.last_sequence, 1)
        };
        let can_judge = |producer: &Producer| {
            self.knows_sequence(id)
                || epoch < producer.epoch
                || (epoch == producer.epoch && producer.batches.iter().any(adjoins))
        };
        sequence > 0 && !self.producers.get(&id).is_some_and(|producer| can_judge(producer))
    }

    /// Whether this replica has seen every offset since the producer's last known sequence.
    pub(crate) fn is_certain(&self, producer: &Producer) -> bool {
        producer.was_certain && (producer.last_touch >= self.gap_end || mutant!("producer-gap"))
    }

    /// Notes a gap if `header` is a placeholder: a batch without records or a producer, which stands for batches that
    /// compaction removed or a salvage gave up.
    pub(crate) fn note_placeholder(&mut self, header: &BatchHeader) {
        if header.record_count == 0 && !header.producer_id.is_some() && !mutant!("producer-placeholder") {
            self.gap_end = header.next_offset();
        }
    }

    /// Updates the state for a batch that is now in the log. It does not validate the batch: the leader did that with
    /// [`ProducerState::check`], and every replica must follow what the log contains.
    ///
    /// Returns the transaction that it aborted, for the transaction index.
    pub fn apply(&mut self, batch: &ProducedBatch, config: &LogConfig) -> Option<AbortedTxn> {
        if batch.base_offset > self.next_offset {
            self.gap_end = batch.base_offset;
        }
        self.next_offset = batch.last_offset.plus(1);

        if !batch.producer_id.is_some() {
            return None;
        }
        if batch.producer_id == CLEARING_PRODUCER_ID && batch.marker.is_some() {
            self.forget_closed();
            // A client of the source may have opened a transaction with this id.
            if !self.producers.contains_key(&CLEARING_PRODUCER_ID) {
                return None;
            }
        }

        let producer = self.touch(batch);
        // A leader that had forgotten the producer may have accepted a lower epoch. This replica follows the log, or as
        // the next leader it would refuse that producer's further batches.
        let is_lower = batch.producer_epoch < producer.epoch && !batch.transactional && batch.base_sequence >= 0;
        if batch.producer_epoch > producer.epoch || is_lower {
            producer.epoch = batch.producer_epoch;
            producer.batches.clear();
        }

        let aborted = match batch.marker {
            Some(marker) => self.end_txn(batch, marker),
            None => {
                self.store(batch);
                None
            }
        };
        self.bound(config);
        aborted
    }

    /// `None` for an unknown producer.
    pub fn transaction_state(&self, id: ProducerId) -> Option<TransactionState> {
        self.producers.get(&id).map(|producer| TransactionState {
            epoch: producer.epoch,
            coordinator_epoch: producer.coordinator_epoch,
            is_open: producer.open_txn.is_some(),
            last_offset: producer.last_touch,
        })
    }

    /// The first offset and producer of each transaction without a marker, oldest first.
    pub fn open_transactions(&self) -> impl Iterator<Item = (Offset, ProducerId)> {
        self.open.iter().map(|(first_offset, id)| (*first_offset, *id))
    }

    /// The first offset of the oldest transaction that is open, or whose marker is not committed yet.
    pub fn first_unstable_offset(&self) -> Option<Offset> {
        let open = self.open.first_key_value().map(|(first, _)| *first);
        let completed = self.completed.first_key_value().map(|(first, _)| *first);
        open.into_iter().chain(completed).min()
    }

    /// Forgets the transactions whose markers are now committed. Returns whether there were any.
    pub fn advance_high_watermark(&mut self, high_watermark: Offset) -> bool {
        let before = self.completed.len();
        self.completed.retain(|_, marker| *marker >= high_watermark);
        self.completed.len() != before
    }

    /// Forgets the completed transactions whose markers are below the new log start, since they can no longer be read.
    pub fn advance_log_start(&mut self, log_start_offset: Offset) {
        self.completed.retain(|_, marker| *marker >= log_start_offset);
    }

    /// Forgets the producers that have been idle for longer than `producer.id.expiration.ms` and have no open transaction.
    ///
    /// Only the time between two calls counts, and only for producers that did not write in that interval. A producer
    /// can therefore expire late, but never early. Each call visits every producer.
    pub fn expire(&mut self, now: MonoTime, config: &LogConfig) {
        let elapsed = self.expired_at.replace(now).map(|last| now.since(last)).unwrap_or_default();
        let elapsed_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
        let idle_ms_max = u64::try_from(config.producer_id_expiration_ms).unwrap_or(0);

        self.producers.retain(|id, producer| {
            if !std::mem::take(&mut producer.has_written) || mutant!("producer-idle-since-write") {
                producer.idle_ms = producer.idle_ms.saturating_add(elapsed_ms);
            }
            let is_kept = producer.idle_ms <= idle_ms_max || producer.open_txn.is_some();
            if !is_kept {
                self.by_age.remove(&(producer.last_touch, *id));
            }
            is_kept
        });
    }

    /// Up to `count_max` producers with ids above `after`, for a comparison with another replica.
    pub fn describe(&self, after: ProducerId, count_max: usize) -> ReplicaProducers {
        let mut page = ReplicaProducers::default();
        // Producers are forgotten oldest first, and no gap follows one whose sequence is certain.
        let oldest_first = self.by_age.iter().filter_map(|(_, id)| self.producers.get(id));
        let mut closed = oldest_first.filter(|producer| producer.open_txn.is_none());
        page.complete_from = closed.find(|producer| self.is_certain(producer)).map(|producer| producer.last_touch.0);

        let mut rest = self.producers.range((Bound::Excluded(after), Bound::Unbounded));
        for (id, producer) in rest.by_ref().take(count_max) {
            let mut entry = ReplicaProducer::default();
            (entry.id, entry.epoch, entry.last_offset) = (id.0, producer.epoch.0, producer.last_touch.0);
            let last_sequence = producer.batches.back().map_or(-1, |batch| batch.last_sequence);
            entry.last_sequence = self.is_certain(producer).then_some(last_sequence);
            entry.is_open = producer.open_txn.is_some();
            page.producers.push(entry);
        }
        page.has_more = rest.next().is_some();
        page
    }

    /// Whether no producer is remembered.
    pub fn is_empty(&self) -> bool {
        self.producers.is_empty()
    }

    /// Forgets every producer that has no open transaction.
    fn forget_closed(&mut self) {
        self.producers.retain(|_, producer| producer.open_txn.is_some());
        self.by_age.retain(|(_, id)| self.producers.contains_key(id));
    }

    /// Records that the batch's producer has written, and creates its entry if necessary.
    fn touch(&mut self, batch: &ProducedBatch) -> &mut Producer {
        let fresh = Producer {
            epoch: batch.producer_epoch,
            coordinator_epoch: -1,
            batches: RecentBatches::default(),
            open_txn: None,
            idle_ms: 0,
            has_written: true,
            // A marker has no sequence, and the batches before it may have been trimmed, compacted or forgotten. Only a
            // batch with a sequence makes the producer certain.
            was_certain: mutant!("producer-marker-first"),
            last_touch: batch.last_offset,
        };

        let producer = self.producers.entry(batch.producer_id).or_insert_with(|| Box::new(fresh));
        self.by_age.remove(&(producer.last_touch, batch.producer_id));
        self.by_age.insert((batch.last_offset, batch.producer_id));
        // Keep the effect of a gap since the previous write, which the new `last_touch` would hide.
        producer.was_certain &= producer.last_touch >= self.gap_end;
        (producer.last_touch, producer.idle_ms, producer.has_written) = (batch.last_offset, 0, true);
        producer
    }

    fn store(&mut self, batch: &ProducedBatch) {
        let Some(producer) = self.producers.get_mut(&batch.producer_id) else { return };
        let delta = batch.last_offset.since(batch.base_offset);
        if batch.base_sequence >= 0 {
            producer.was_certain = true;
            producer.batches.push(StoredBatch {
                last_sequence: add_sequence(batch.base_sequence, delta),
                last_offset: batch.last_offset,
                offset_delta: i32::try_from(delta).unwrap_or(i32::MAX),
                timestamp: batch.max_timestamp,
            });
        }
        if batch.transactional && producer.open_txn.is_none() {
            producer.open_txn = Some(batch.base_offset);
            self.open.insert(batch.base_offset, batch.producer_id);
        }
    }

    fn end_txn(&mut self, batch: &ProducedBatch, marker: Marker) -> Option<AbortedTxn> {
        let producer = self.producers.get_mut(&batch.producer_id)?;
        producer.coordinator_epoch = producer.coordinator_epoch.max(marker.coordinator_epoch);
        let first_offset = producer.open_txn.take()?;
        self.open.remove(&first_offset);

        let last_offset = batch.base_offset;
        self.completed.insert(first_offset, last_offset);
        // As in Kafka, the index entry's last stable offset considers only the transactions that are still open.
        let last_stable_offset = self.open.first_key_value().map_or(last_offset.plus(1), |(first, _)| *first);
        let producer_id = batch.producer_id;
        (!marker.committed).then_some(AbortedTxn { producer_id, first_offset, last_offset, last_stable_offset })
    }

    /// Enforces the limit on the number of producers, by forgetting those that wrote longest ago. A producer with an
    /// open transaction is never forgotten.
    pub(crate) fn bound(&mut self, config: &LogConfig) {
        while self.producers.len() > config.producer_count_max.max(1) {
            let idle = |(_, id): &&(Offset, ProducerId)| self.producers.get(id).is_none_or(|p| p.open_txn.is_none());
            let Some(oldest) = self.by_age.iter().find(idle).copied() else { return };
            self.by_age.remove(&oldest);
            self.producers.remove(&oldest.1);
        }
    }
}

/// The sequence `count` places after `sequence`. Sequences wrap from 2^31-1 to 0.
fn add_sequence(sequence: i32, count: i64) -> i32 {
    let sum = (i64::from(sequence) + count) & i64::from(i32::MAX);
    i32::try_from(sum).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Log {
        state: ProducerState,
        end: i64,
        config: LogConfig,
    }

    impl Log {
        fn new() -> Log {
            Log { state: ProducerState::default(), end: 0, config: LogConfig::default() }
        }

        fn batch(&self, id: i64, epoch: i16, sequence: i32, count: i64) -> ProducedBatch {
            ProducedBatch {
                producer_id: ProducerId(id),
                producer_epoch: ProducerEpoch(epoch),
                base_sequence: sequence,
                base_offset: Offset(self.end),
                last_offset: Offset(self.end + count - 1),
                max_timestamp: Timestamp(self.end),
                transactional: false,
                marker: None,
            }
        }

        /// The base offset that the producer gets.
        fn send(&mut self, batch: ProducedBatch) -> Result<i64, ProducerError> {
            match self.state.check(&batch)? {
                Verdict::Duplicate(stored) => Ok(stored.base_offset().0),
                Verdict::Append => {
                    self.state.apply(&batch, &self.config);
                    self.end = batch.last_offset.0 + 1;
                    Ok(batch.base_offset.0)
                }
            }
        }

        fn produce(&mut self, id: i64, epoch: i16, sequence: i32, count: i64) -> Result<i64, ProducerError> {
            self.send(self.batch(id, epoch, sequence, count))
        }

        fn marker(&mut self, id: i64, epoch: i16, committed: bool) -> Option<AbortedTxn> {
            let marker = Some(Marker { committed, coordinator_epoch: 0 });
            let batch = ProducedBatch { marker, transactional: true, ..self.batch(id, epoch, -1, 1) };
            assert_eq!(self.state.check(&batch), Ok(Verdict::Append));
            self.end += 1;
            self.state.apply(&batch, &self.config)
        }
    }

    #[test]
    fn a_repeat_of_one_of_the_last_five_gets_its_first_offset() {
        let mut log = Log::new();
        for i in 0..6 {
            assert_eq!(log.produce(7, 0, i * 10, 10), Ok(i64::from(i) * 10));
        }
        for i in 1..6 {
            assert_eq!(log.produce(7, 0, i * 10, 10), Ok(i64::from(i) * 10), "repeat of {i}");
        }
        assert!(matches!(log.produce(7, 0, 0, 10), Err(ProducerError::OutOfOrderSequence { expected: 60, .. })));
        assert!(log.produce(7, 0, 50, 9).is_err(), "a part of a batch is no repeat");
        assert!(log.produce(7, 0, 61, 1).is_err());
        assert_eq!(log.end, 60);
    }

    #[test]
    fn sequences_wrap_after_2_31_minus_1() {
        let mut log = Log::new();
        assert_eq!(log.produce(1, 0, i32::MAX - 2, 2), Ok(0), "an unknown producer may begin anywhere");
        assert_eq!(log.produce(1, 0, i32::MAX, 3), Ok(2));
        assert_eq!(log.produce(1, 0, i32::MAX, 3), Ok(2));
        assert_eq!(log.produce(1, 0, 2, 1), Ok(5));
        let mut log = Log::new();
        assert_eq!(log.produce(1, 0, i32::MAX, 1), Ok(0));
        assert_eq!(log.produce(1, 0, 0, 1), Ok(1));
    }

    #[test]
    fn a_new_epoch_begins_at_zero_and_fences_the_old() {
        let mut log = Log::new();
        log.produce(1, 3, 0, 5).unwrap();
        assert!(matches!(log.produce(1, 4, 5, 1), Err(ProducerError::OutOfOrderSequence { expected: 0, .. })));
        assert_eq!(log.produce(1, 4, 0, 5), Ok(5));
        assert!(matches!(log.produce(1, 3, 5, 1), Err(ProducerError::InvalidProducerEpoch { .. })));
        assert_eq!(log.produce(1, 4, 0, 5), Ok(5), "the repeat is of the new epoch");
    }

    #[test]
    fn no_timestamp_expires_a_producer() {
        let mut log = Log::new();
        let first = ProducedBatch { max_timestamp: Timestamp(1), ..log.batch(2, 0, 0, 1) };
        log.send(first).unwrap();
        for sequence in 0..2_000 {
            log.send(ProducedBatch { max_timestamp: Timestamp(1 << 50), ..log.batch(3, 0, sequence, 1) }).unwrap();
        }
        assert_eq!(log.send(first), Ok(0));
    }

    #[test]
    fn a_producer_expires_by_the_time_that_elapsed_after_its_last_write() {
        let mut log = Log::new();
        log.config.producer_id_expiration_ms = 100;
        let known_at = |log: &mut Log, ms| {
            log.state.expire(MonoTime::ZERO.plus_ms(ms), &log.config);
            assert_eq!(log.state.by_age.len(), log.state.producers.len());
            log.state.producers.keys().map(|id| id.0).collect::<Vec<_>>()
        };
        log.send(ProducedBatch { transactional: true, ..log.batch(1, 0, 0, 1) }).unwrap();
        log.produce(2, 0, 0, 1).unwrap();
        assert_eq!(known_at(&mut log, 5_000), [1, 2]);
        log.produce(3, 0, 0, 1).unwrap();
        assert_eq!(known_at(&mut log, 9_000), [1, 3], "3 may have written a moment ago");
        assert_eq!(known_at(&mut log, 9_100), [1, 3]);
        assert_eq!(known_at(&mut log, 9_101), [1]);
    }

    #[test]
    fn after_a_gap_a_producer_may_skip_as_many_sequences_as_offsets_have_passed() {
        let mut log = Log::new();
        log.produce(1, 0, 0, 2).unwrap();
        log.end += 10;
        log.produce(2, 0, 0, 1).unwrap();
        let is_accepted = |log: &Log, id, epoch, sequence| log.state.check(&log.batch(id, epoch, sequence, 1)).is_ok();
        assert_eq!([1, 2, 13, 14].map(|sequence| is_accepted(&log, 1, 0, sequence)), [false, true, true, false]);
        assert!(is_accepted(&log, 1, 1, 5), "the epoch may have begun in the gap");
        assert!(!is_accepted(&log, 2, 0, 2));
        assert_eq!(log.produce(1, 0, 0, 2), Ok(0));
        log.produce(1, 0, 7, 1).unwrap();
        log.produce(2, 0, 1, 1).unwrap();
        assert!(!is_accepted(&log, 1, 0, 9));
    }

    #[test]
    fn only_an_unknown_or_uncertain_producer_can_leave_a_gap() {
        let mut log = Log::new();
        let gaps = |log: &Log| [0, 4, 6, 7].map(|at| log.state.may_accept_gap(ProducerId(1), ProducerEpoch(0), at));
        assert_eq!(gaps(&log), [false, true, true, true]);

        log.produce(1, 0, 4, 2).unwrap();
        assert_eq!(gaps(&log), [false; 4]);

        log.end += 10;
        log.produce(2, 0, 0, 1).unwrap();
        assert_eq!(gaps(&log), [false, false, false, true]);
    }

    #[test]
    fn a_marker_alone_tells_no_sequence() {
        let mut log = Log::new();
        log.marker(1, 0, true);
        assert_eq!(log.produce(1, 0, 40, 1), Ok(1));
        log.marker(1, 1, true);
        assert!(log.produce(1, 1, 1, 1).is_err(), "the replica has seen this epoch begin");
    }

    #[test]
    fn the_longest_silent_producer_goes_first_unless_its_transaction_is_open() {
        let mut log = Log::new();
        log.config.producer_count_max = 2;
        let batch = ProducedBatch { transactional: true, ..log.batch(1, 0, 0, 1) };
        log.send(batch).unwrap();
        log.produce(2, 0, 0, 1).unwrap();
        log.produce(3, 0, 0, 1).unwrap();
        assert_eq!(log.state.producers.keys().map(|id| id.0).collect::<Vec<_>>(), [1, 3]);
        assert_eq!(log.state.by_age.len(), 2);
    }

    #[test]
    fn an_abort_names_its_records_and_holds_the_stable_offset_until_committed() {
        let mut log = Log::new();
        log.produce(9, 0, 0, 4).unwrap();
        for id in [1, 2] {
            let batch = ProducedBatch { transactional: true, ..log.batch(id, 0, 0, 2) };
            log.send(batch).unwrap();
        }
        assert_eq!(log.state.first_unstable_offset(), Some(Offset(4)));
        assert_eq!(log.marker(2, 0, true), None);
        let aborted = log.marker(1, 0, false).unwrap();
        let expected = (Offset(4), Offset(9), Offset(10));
        assert_eq!((aborted.first_offset, aborted.last_offset, aborted.last_stable_offset), expected);
        assert_eq!(log.state.first_unstable_offset(), Some(Offset(4)), "its marker is not committed yet");
        assert!(log.state.advance_high_watermark(Offset(9)));
        assert_eq!(log.state.first_unstable_offset(), Some(Offset(4)));
        assert!(log.state.advance_high_watermark(Offset(10)));
        assert_eq!(log.state.first_unstable_offset(), None);
    }

    #[test]
    fn a_marker_of_a_deposed_coordinator_is_refused() {
        let mut log = Log::new();
        let with = |log: &Log, coordinator_epoch| ProducedBatch {
            marker: Some(Marker { committed: true, coordinator_epoch }),
            ..log.batch(1, 0, -1, 1)
        };
        log.send(with(&log, 5)).unwrap();
        assert!(matches!(log.send(with(&log, 4)), Err(ProducerError::TransactionCoordinatorFenced { .. })));
        log.send(with(&log, 5)).unwrap();
    }
}
