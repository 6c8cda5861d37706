//! Applies [`BatchOrder`](crate::machine::partition::batch_order::BatchOrder) to the appends of a leader.

use std::collections::BTreeSet;

use thalweg_model::ErrorCode;

use super::{Append, PartitionWriter};
use crate::machine::partition::batch_order::{Attempt, Gap};
use crate::partition::ack::{Ack, AppendOutcome};

impl PartitionWriter {
    /// Refuses the batches that the log would store ahead of an earlier one. The others must go to the log in one call.
    pub(super) fn refuse_overtaking(&self, appends: &mut Vec<Append>) {
        let producers = self.log.producers();
        // The successors of the batches that stay. If one of those finds no space, the log refuses the rest too.
        let mut expected = BTreeSet::new();

        let overtakes = |append: &mut Append| {
            let Some(attempt) = append.ack.attempt() else { return false };
            let Attempt { producer_id, epoch, sequence, .. } = attempt;
            if producers.knows_sequence(producer_id) {
                return false;
            }

            let must_retry = !expected.contains(&(producer_id, epoch, sequence))
                && producers.may_accept_gap(producer_id, epoch, sequence)
                && self.must_retry(attempt, Gap::Accepted);
            if !must_retry {
                expected.insert((producer_id, epoch, sequence.wrapping_add(append.record_count) & i32::MAX));
            }
            must_retry
        };

        // Each refusal is noted before the next batch is examined, so it holds back that batch too.
        for append in appends.extract_if(.., overtakes) {
            append.ack.answer(retry_in_order());
        }
    }

    pub(crate) fn set_restored(&mut self, restoration: thalweg_proto::v1::Restoration) {
        self.log.set_restored(thalweg_model::LeaderEpoch(restoration.first_epoch));
    }

    /// Fails a batch. A sequence error becomes a retriable one while the missing batch may still come.
    pub(super) fn refuse(&self, ack: Ack, error: ErrorCode, message: String) {
        let may_fill = |attempt: Attempt| {
            let state = self.log.producers().transaction_state(attempt.producer_id);
            let has_written_to_leader = state
                .zip(self.replica.leader())
                .is_some_and(|(state, leader)| state.last_offset >= leader.epoch_start_offset());
            self.must_retry(attempt, Gap::Rejected { has_written_to_leader })
        };

        let is_early = error == ErrorCode::OutOfOrderSequenceNumber && ack.attempt().is_some_and(may_fill);
        ack.answer(if is_early { retry_in_order() } else { AppendOutcome::failed_because(error, message) });
    }

    fn must_retry(&self, attempt: Attempt, gap: Gap) -> bool {
        self.partition.batch_order().must_retry(self.env.clock.mono(), attempt, gap)
    }
}

/// Every client retries this code, and knows that the batch was not appended.
fn retry_in_order() -> AppendOutcome {
    let message = "an earlier batch of this producer may be missing; retry the batches in order";
    AppendOutcome::failed_because(ErrorCode::NotEnoughReplicas, message.to_owned())
}
