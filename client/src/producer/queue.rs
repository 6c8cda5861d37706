//! The batches of one partition and their sequences.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::{MonoTime, TopicPartition};

use super::accumulator::{AccumulatorConfig, Outbound};
use super::batch::{Batch, BatchId, Identity, Sequence, Totals};
use super::delivery::Fate;
use super::record::BatchRecord;
use crate::error::ClientError;

#[derive(Debug, Default)]
pub(super) struct Queue {
    /// In order of ids; only the last may be open.
    pub(super) waiting: VecDeque<Batch>,
    pub(super) in_flight: Vec<Batch>,
    pub(super) identity: Option<Identity>,
    /// The broker has written something under `identity`, so it knows which sequence is next.
    pub(super) established: bool,
    pub(super) next_sequence: i32,
    pub(super) gap: bool,
    pub(super) retry_at: Option<MonoTime>,
}

pub(super) enum Sendable {
    Yes,
    No,
    At(MonoTime),
    NeedsIdentity,
}

impl Queue {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.in_flight.is_empty()
    }

    /// Whether nothing would be lost by forgetting the partition. Sequences must be remembered.
    pub(super) fn is_idle(&self) -> bool {
        self.is_empty() && self.identity.is_none()
    }

    /// The batch to send next: the first; but when there is a gap, first those that have a sequence of before it.
    /// The broker only says of them whether it has them: it takes nothing new behind a gap.
    pub(super) fn next_index(&self) -> usize {
        if self.gap { self.waiting.iter().position(|batch| batch.sequence.is_some()).unwrap_or(0) } else { 0 }
    }

    /// Batches with an id below `linger_from` do not wait for more records.
    pub(super) fn sendable(
        &self,
        config: &AccumulatorConfig,
        identity: Option<Identity>,
        linger_from: BatchId,
        now: MonoTime,
    ) -> Sendable {
        let Some(next) = self.waiting.get(self.next_index()) else { return Sendable::No };
        let in_flight_max = if config.idempotent { IN_FLIGHT_MAX } else { 1 };
        if self.in_flight.len() >= in_flight_max {
            return Sendable::No;
        }
        if let Some(retry_at) = self.retry_at.filter(|at| *at > now) {
            return Sendable::At(retry_at);
        }
        let linger_ends = next.created.plus(config.linger);
        if !next.records.is_sealed() && next.id >= linger_from && linger_ends > now {
            return Sendable::At(linger_ends);
        }
        if config.idempotent {
            if next.sequence.is_some() {
                // A retry: alone, or before everything that is under way.
                return if self.in_flight.iter().any(|batch| batch.id < next.id) {
                    Sendable::No
                } else {
                    Sendable::Yes
                };
            }
            let is_alone = self.in_flight.is_empty();
            if !is_alone && (self.gap || !self.established) {
                return Sendable::No;
            }
            // Further batches would push it out of the five among which the broker recognizes a retry.
            if self.in_flight.iter().any(|batch| batch.is_overtaken) {
                return Sendable::No;
            }
            if self.next_identity(identity).is_none() && (self.identity.is_none() || self.gap) {
                return Sendable::NeedsIdentity;
            }
        }
        Sendable::Yes
    }

    /// Moves the next batch into flight and gives it a sequence if it has none.
    pub(super) fn take(&mut self, tp: &TopicPartition, producer: &mut Option<Identity>, idempotent: bool) -> Outbound {
        let mut batch = self.waiting.remove(self.next_index()).expect("sendable says there is one");
        batch.records.seal();
        batch.was_sent = true;
        batch.was_pipelined = self.is_anything_before(batch.id);
        if idempotent && batch.sequence.is_none() {
            batch.sequence = self.next_sequence(producer, batch.records.len());
        }
        let outbound =
            Outbound { tp: tp.clone(), id: batch.id, records: batch.records.clone(), sequence: batch.sequence };
        self.retry_at = None;
        self.in_flight.push(batch);
        outbound
    }

    /// The producer's identity, with the next epoch if this partition has a gap under the current one.
    fn next_identity(&self, producer: Option<Identity>) -> Option<Identity> {
        if self.gap && self.identity == producer { producer?.next_epoch() } else { producer }
    }

    fn next_sequence(&mut self, producer: &mut Option<Identity>, record_count: usize) -> Option<Sequence> {
        if self.gap {
            *producer = self.next_identity(*producer);
            self.gap = false;
            self.identity = None;
        }
        if self.identity != *producer && self.in_flight.is_empty() && producer.is_some() {
            self.identity = *producer;
            self.established = false;
            self.next_sequence = 0;
        }
        let identity = self.identity.or(*producer)?;
        let base = self.next_sequence;
        self.next_sequence = sequence_after(base, record_count);
        Some(Sequence { identity, base })
    }

    /// Whether an earlier batch than `id` has not got its answer.
    pub(super) fn is_anything_before(&self, id: BatchId) -> bool {
        let waiting = self.waiting.iter().take_while(|batch| batch.id < id).filter(|batch| batch.sequence.is_some());
        self.in_flight.iter().chain(waiting).any(|batch| batch.id < id)
    }

    /// `batch` will not use its sequence. If it was the last one given out, and surely not written, the next
    /// batch takes it; else there is a gap.
    pub(super) fn note_sequence_free(&mut self, batch: &Batch) {
        let Some(sequence) = batch.sequence else { return };
        if self.identity != Some(sequence.identity) {
            return;
        }
        let after = sequence_after(sequence.base, batch.records.len());
        if after == self.next_sequence && batch.is_surely_unwritten() {
            self.next_sequence = sequence.base;
        } else {
            self.gap = true;
        }
    }

    /// The broker has acknowledged `batch`.
    pub(super) fn note_written(&mut self, batch: &Batch) {
        self.established |= batch.sequence.is_some_and(|sequence| Some(sequence.identity) == self.identity);
        let waiting = self.waiting.iter_mut().take_while(|other| other.id < batch.id);
        for other in self.in_flight.iter_mut().chain(waiting) {
            other.is_overtaken |= other.id < batch.id;
        }
    }

    /// The broker has given an offset to a piece of `whole`, so `whole` itself is not in the log.
    pub(super) fn note_piece_written(&mut self, whole: BatchId) {
        for batch in self.waiting.iter_mut().filter(|batch| batch.maybe_appended_in == Some(whole)) {
            batch.maybe_appended_in = None;
        }
    }

    /// Queues `batch`, which is not in the log, for the next epoch. So are the waiting ones that surely are not.
    pub(super) fn resequence(&mut self, mut batch: Batch) {
        self.gap = true;
        batch.sequence = None;
        self.put_back(batch);
        for batch in self.waiting.iter_mut().filter(|batch| batch.is_surely_unwritten()) {
            batch.sequence = None;
        }
    }

    /// Into its place by id.
    pub(super) fn put_back(&mut self, batch: Batch) {
        let at = self.waiting.iter().position(|other| other.id > batch.id).unwrap_or(self.waiting.len());
        self.waiting.insert(at, batch);
    }

    /// Puts two halves in the place of a batch that is too large. They share the range that starts at `sequence`.
    pub(super) fn split(&mut self, batch: &Batch, records: &[BatchRecord], sequence: Option<Sequence>) {
        let at = batch.records.len() / 2;
        let id_room = batch.id_room / 2;
        let half = |id, records: &[BatchRecord], skipped_count| {
            let mut half = Batch::new(id, batch.created);
            half.id_room = id_room;
            half.maybe_appended_in = batch.maybe_appended_in.or(batch.maybe_appended.then_some(batch.id));
            for record in records {
                half.push(record);
            }
            half.records.seal();
            half.sequence = sequence.map(|whole| Sequence { base: sequence_after(whole.base, skipped_count), ..whole });
            half
        };
        let first = half(batch.id, &records[..at], 0);
        let second = half(batch.id + id_room, &records[at..], at);
        batch.outcome.set(Fate::Split { at, first: Arc::clone(&first.outcome), second: Arc::clone(&second.outcome) });
        self.put_back(second);
        self.put_back(first);
    }

    /// Fails what waited too long; returns the first error.
    pub(super) fn expire(
        &mut self,
        tp: &TopicPartition,
        now: MonoTime,
        timeout: Duration,
        totals: &mut Totals,
    ) -> Option<ClientError> {
        let mut first_error = None;
        while self.waiting.front().is_some_and(|batch| now.since(batch.created) >= timeout) {
            let Some(batch) = self.waiting.pop_front() else { break };
            self.note_sequence_free(&batch);
            let error = batch.timed_out(tp, timeout, batch.last_error.clone());
            first_error.get_or_insert_with(|| error.clone());
            batch.fail(tp, error, totals);
        }
        first_error
    }

    /// Reports the timeout of batches in flight, and returns when the next is due. They keep their memory and their
    /// sequences until their requests end.
    pub(super) fn expire_in_flight(
        &mut self,
        tp: &TopicPartition,
        now: MonoTime,
        timeout: Duration,
        totals: &mut Totals,
    ) -> Option<MonoTime> {
        for batch in self.in_flight.iter_mut().filter(|batch| now.since(batch.created) >= timeout) {
            batch.maybe_written = true;
            batch.report(Fate::Failed(batch.timed_out(tp, timeout, batch.last_error.clone())), totals);
        }
        self.in_flight.iter().map(|batch| batch.created.plus(timeout)).filter(|at| *at > now).min()
    }

    pub(super) fn fail_waiting(&mut self, tp: &TopicPartition, error: &ClientError, totals: &mut Totals) {
        for batch in std::mem::take(&mut self.waiting) {
            self.note_sequence_free(&batch);
            batch.fail(tp, error.clone(), totals);
        }
    }
}

/// Sequences run from 0 to 2^31-1 and then start again at 0.
pub(super) fn sequence_after(base: i32, record_count: usize) -> i32 {
    let next = (i64::from(base) + i64::try_from(record_count).unwrap_or(0)) % (i64::from(i32::MAX) + 1);
    i32::try_from(next).unwrap_or(0)
}

/// As many as a broker remembers per producer and partition.
pub(super) const IN_FLIGHT_MAX: usize = 5;
