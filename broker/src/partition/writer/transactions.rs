//! Applies [`TxnGate`] to the appends of a leader.

use std::collections::HashSet;

use thalweg_model::{ErrorCode, LeaderEpoch, ProducerId};
use thalweg_wire::batch::BatchHeader;
use thalweg_wire::records::{ControlRecord, RecordBatchBuilder};

use super::{Append, Moment, PartitionWriter, Written};
use crate::machine::transactions::gate::{BatchVerdict, TxnGate};
use crate::partition::ack::AppendOutcome;
use crate::partition::txn_write::{OpenTransaction, TxnBatch, TxnMarker, TxnWrite};

impl PartitionWriter {
    /// Returns whether the coordinator must confirm the transaction before `batch` is appended.
    pub(crate) fn start_verification(&mut self, batch: &TxnBatch) -> bool {
        let is_needed = self.gate(batch.producer_id).batch(batch.epoch, None) == BatchVerdict::Verify;
        if is_needed {
            self.verifications.start(batch.producer_id, batch.epoch, batch.base_sequence, self.env.clock.mono());
        }
        is_needed
    }

    /// Empty unless this replica leads. Those of a linked partition are the source's to end (REPLICATION K4).
    pub(crate) fn open_transactions(&self) -> Vec<OpenTransaction> {
        let Some(leader_epoch) = self.partition.leader_epoch().filter(|_| !self.is_linked()) else { return Vec::new() };
        let describe = |(first_offset, producer_id)| OpenTransaction {
            producer_id,
            first_offset,
            gate: self.gate(producer_id),
            leader_epoch,
        };
        self.log.producers().open_transactions().map(describe).collect()
    }

    pub(super) fn involves_transactions(&self, appends: &[Append]) -> bool {
        self.log.producers().open_transactions().next().is_some()
            || appends.iter().any(|append| append.ack.transactional.is_some())
    }

    /// Appends in order. An append that follows the start or end of its producer's transaction begins a new write, so that the
    /// gate sees that change.
    pub(super) fn write_gated(
        &mut self,
        appends: Vec<Append>,
        epoch: LeaderEpoch,
        moment: Moment,
        written: &mut Written,
    ) {
        let mut run = Vec::with_capacity(appends.len());
        let mut changed = HashSet::new();
        for append in appends {
            let producer_id = producer_of(&append);
            if changed.contains(&producer_id) {
                self.write_run(&mut run, epoch, moment, written);
                changed.clear();
            }
            if let Err(error) = self.log.restore_producers().and_then(|()| self.abort_torn(epoch)) {
                self.conclude(append, Err(error));
                continue;
            }
            let gate = self.gate(producer_id);
            let checked = match append.ack.transactional.as_deref() {
                Some(&TxnWrite::Marker(marker)) => {
                    changed.insert(producer_id);
                    run.extend(self.encode_marker(append, &marker, epoch, moment));
                    continue;
                }
                Some(TxnWrite::Batch(batch)) => {
                    changed.extend((!gate.is_open).then_some(producer_id));
                    self.check_batch(&gate, batch)
                }
                None if gate.is_open => Err((
                    ErrorCode::InvalidTxnState,
                    "the producer has an open transaction, but the batch is not transactional",
                )),
                None => Ok(()),
            };
            match checked {
                Ok(()) => run.push(append),
                Err((code, message)) => self.refuse(append.ack, code, message.to_owned()),
            }
        }
        self.write_run(&mut run, epoch, moment, written);
    }

    pub(super) fn appended_transactional(&mut self, write: &TxnWrite) {
        match write {
            TxnWrite::Batch(batch) => {
                self.verifications.appended(batch.producer_id);
                if let Some(number) = batch.verified_number {
                    self.verifications.ended(batch.producer_id, number.saturating_sub(1));
                }
            }
            TxnWrite::Marker(marker) => {
                self.verifications.ended(marker.producer_id, marker.stamp.number);
                let metrics = &self.env.metrics;
                if marker.commit { &metrics.commit_markers } else { &metrics.abort_markers }.inc();
            }
        }
    }

    fn check_batch(&self, gate: &TxnGate, batch: &TxnBatch) -> Result<(), (ErrorCode, &'static str)> {
        // The transaction may have begun below the log start, and this replica was copied from there.
        let starts_at_zero = batch.adds_partition() && !self.log.may_lack_transactions();
        // Kafka uses NOT_ENOUGH_REPLICAS here because every client retries it.
        match gate.batch(batch.epoch, batch.verified_number) {
            BatchVerdict::Append if gate.is_open || self.log.producers().knows_sequence(batch.producer_id) => Ok(()),
            BatchVerdict::Append => match self.verifications.of(batch.producer_id) {
                None => Err((ErrorCode::NotEnoughReplicas, "the verification of the transaction has expired; retry")),
                Some(known) if batch.base_sequence > if starts_at_zero { 0 } else { known.lowest_sequence } => {
                    Err((ErrorCode::OutOfOrderSequenceNumber, "an earlier batch of this producer is missing"))
                }
                Some(_) => Ok(()),
            },
            BatchVerdict::Fenced => Err((
                ErrorCode::InvalidProducerEpoch,
                "the producer's epoch is old: its transaction ended or timed out, or a newer producer has its transactional id",
            )),
            BatchVerdict::Verify | BatchVerdict::Ended => {
                Err((ErrorCode::InvalidTxnState, "the transaction ended before the batch was appended"))
            }
            BatchVerdict::Blocked => {
                Err((ErrorCode::NotEnoughReplicas, "the producer's previous transaction has no marker yet; retry"))
            }
        }
    }

    /// Returns `None` if there is nothing to append; the acknowledgement is then answered or waits for the high watermark.
    fn encode_marker(
        &mut self,
        append: Append,
        marker: &TxnMarker,
        epoch: LeaderEpoch,
        moment: Moment,
    ) -> Option<Append> {
        let gate = self.gate(marker.producer_id);
        let stamp = match &marker.resolves {
            Some(asked) => gate.resolution(&asked.gate, marker.stamp).filter(|_| asked.leader_epoch == epoch),
            None => gate.marker(marker.stamp),
        };
        let Some(stamp) = stamp else {
            if marker.resolves.is_some() {
                append.ack.answer(AppendOutcome::failed(ErrorCode::ConcurrentTransactions));
            } else {
                let success = AppendOutcome::failed(ErrorCode::None);
                self.by_high_watermark.park(self.log.log_end_offset(), (append.ack, success));
            }
            return None;
        };
        let record = match marker.commit {
            true => ControlRecord::Commit { coordinator_epoch: stamp.number },
            false => ControlRecord::Abort { coordinator_epoch: stamp.number },
        };
        let batch = RecordBatchBuilder::marker(record, marker.producer_id, stamp.epoch, moment.wall)
            .and_then(RecordBatchBuilder::build)
            .expect("a commit or abort marker always fits a batch");
        Some(Append { batch, ..append })
    }

    fn gate(&self, id: ProducerId) -> TxnGate {
        let mut gate = self.log.producers().transaction_state(id).map_or(TxnGate::UNKNOWN, |state| TxnGate {
            epoch: state.epoch,
            last_marker_number: state.coordinator_epoch,
            is_open: state.is_open,
            last_offset: state.last_offset,
        });
        if let Some(verification) = self.verifications.of(id) {
            gate.last_marker_number = gate.last_marker_number.max(verification.ended_number);
        }
        gate
    }
}

fn producer_of(append: &Append) -> ProducerId {
    match append.ack.transactional.as_deref() {
        Some(TxnWrite::Marker(marker)) => marker.producer_id,
        Some(TxnWrite::Batch(batch)) => batch.producer_id,
        None => BatchHeader::read(&append.batch).map_or(ProducerId::NONE, |header| header.producer_id),
    }
}

#[cfg(test)]
mod tests;
