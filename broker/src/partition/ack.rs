//! Completes a waiting produce request.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use futures_util::task::AtomicWaker;
use thalweg_model::{ErrorCode, Offset, Timestamp};
use thalweg_wire::batch::BatchHeader;

use super::disk::budget::Reservation;
use super::partitions::Partition;
use super::replication::budget::CommitShare;
use super::txn_write::TxnWrite;
use super::wakeups;
use crate::machine::partition::batch_order::Attempt;

/// The result of appending one partition's batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppendOutcome {
    pub error: ErrorCode,
    /// The error message for the client, if it says more than the code.
    pub message: Option<String>,
    /// Positions in the batch of the records that are at fault.
    pub record_indexes: Vec<i32>,
    /// The offset of the first record; [`Offset::NONE`] on any error.
    pub base_offset: Offset,
    /// [`Timestamp::NONE`] unless the broker stamped the records.
    pub log_append_time: Timestamp,
    pub log_start_offset: Offset,
}

impl AppendOutcome {
    pub fn failed(error: ErrorCode) -> AppendOutcome {
        AppendOutcome {
            error,
            message: None,
            record_indexes: Vec::new(),
            base_offset: Offset::NONE,
            log_append_time: Timestamp::NONE,
            log_start_offset: Offset::NONE,
        }
    }

    pub fn failed_because(error: ErrorCode, message: String) -> AppendOutcome {
        AppendOutcome { message: Some(message), ..AppendOutcome::failed(error) }
    }
}

/// Collects the outcomes of one request's batches.
#[derive(Debug)]
pub(crate) struct Acks {
    left: AtomicUsize,
    outcomes: Mutex<Vec<Option<AppendOutcome>>>,
    waker: AtomicWaker,
}

/// The handle that reports one batch's outcome. Dropping it without an outcome reports a timeout.
#[derive(Debug)]
pub struct Ack {
    acks: Arc<Acks>,
    index: usize,
    answered: bool,
    /// Set for a client's idempotent batch.
    attempt: Option<(Attempt, Arc<Partition>)>,
    /// Set for a transactional batch or a marker.
    pub(crate) transactional: Option<Box<TxnWrite>>,
    /// On the last of the batches that were admitted together, until it is written.
    pub(crate) reservation: Option<Box<Reservation>>,
    /// On the last of a partition's batches with `acks=all` that were read together, until it is answered.
    pub(crate) commit_share: Option<Box<CommitShare>>,
}

impl Acks {
    /// Returns the collector, and an [`Ack`] for each of `count` partitions in order.
    pub(crate) fn new(count: usize) -> (Arc<Acks>, impl Iterator<Item = Ack>) {
        let acks = Arc::new(Acks {
            left: AtomicUsize::new(count),
            outcomes: Mutex::new(vec![None; count]),
            waker: AtomicWaker::new(),
        });
        let handles = (0..count).map({
            let acks = Arc::clone(&acks);
            move |index| Ack {
                acks: Arc::clone(&acks),
                index,
                answered: false,
                attempt: None,
                transactional: None,
                reservation: None,
                commit_share: None,
            }
        });
        (acks, handles)
    }

    pub(crate) fn is_done(&self) -> bool {
        self.left.load(Ordering::Acquire) == 0
    }

    pub(crate) fn poll_done(&self, context: &Context<'_>) -> Poll<()> {
        if self.is_done() {
            return Poll::Ready(());
        }
        self.waker.register(context.waker());
        // Checks again, because the last outcome may have arrived before the waker was registered.
        if self.is_done() { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Takes the outcomes. A batch that has none yet fails with `missing`.
    pub(crate) fn take(&self, missing: ErrorCode) -> Vec<AppendOutcome> {
        let mut outcomes = self.outcomes.lock().expect("no code panics while it holds this lock");
        let taken = std::mem::take(&mut *outcomes).into_iter();
        taken.map(|outcome| outcome.unwrap_or_else(|| AppendOutcome::failed(missing))).collect()
    }

    fn answer(&self, index: usize, outcome: AppendOutcome) {
        {
            let mut outcomes = self.outcomes.lock().expect("no code panics while it holds this lock");
            // The slots are gone if the request has timed out.
            if let Some(slot) = outcomes.get_mut(index) {
                *slot = Some(outcome);
            }
        }
        if self.left.fetch_sub(1, Ordering::AcqRel) == 1 {
            wakeups::wake(&self.waker);
        }
    }
}

impl Ack {
    /// Whether the request has been answered without this batch's outcome.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.acks.outcomes.lock().expect("no code panics while it holds this lock").is_empty()
    }

    pub fn answer(mut self, outcome: AppendOutcome) {
        self.answered = true;
        if let Some(mut share) = self.commit_share.take() {
            share.is_committed = !outcome.error.is_error();
        }
        self.report(outcome);
    }

    /// If `batch` is idempotent, its partition learns of a retriable failure, wherever that happens (REPLICATION P2).
    pub(crate) fn keep_in_order(&mut self, partition: &Arc<Partition>, batch: &[u8], client_port: u16) {
        let Ok(header) = BatchHeader::read_partial(batch) else { return };
        let BatchHeader { producer_id, producer_epoch: epoch, base_sequence: sequence, .. } = header;
        if producer_id.is_some() && sequence >= 0 {
            self.attempt = Some((Attempt { producer_id, epoch, sequence, client_port }, Arc::clone(partition)));
        }
    }

    pub(super) fn attempt(&self) -> Option<Attempt> {
        self.attempt.as_ref().map(|(attempt, _)| *attempt)
    }

    fn report(&self, outcome: AppendOutcome) {
        // Java splits a batch that is too large, and sends the parts with the same sequences.
        let is_retried = outcome.error.is_retriable() || outcome.error == ErrorCode::MessageTooLarge;
        if is_retried && let Some((attempt, partition)) = &self.attempt {
            partition.batch_order().refused(*attempt);
        }
        self.acks.answer(self.index, outcome);
    }
}

impl Drop for Ack {
    fn drop(&mut self) {
        if !self.answered {
            // A stopping worker drops its writers. The batch may be in the log, so the producer must retry with the same sequence.
            self.report(AppendOutcome::failed(ErrorCode::RequestTimedOut));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn poll(acks: &Acks) -> Poll<()> {
        acks.poll_done(&Context::from_waker(std::task::Waker::noop()))
    }

    #[test]
    fn a_request_is_done_when_every_partition_has_answered_in_any_order() {
        let (acks, handles) = Acks::new(2);
        let mut handles: Vec<Ack> = handles.collect();
        assert!(poll(&acks).is_pending());
        handles.pop().unwrap().answer(AppendOutcome::failed(ErrorCode::NotLeaderOrFollower));
        assert!(poll(&acks).is_pending());
        handles.pop().unwrap().answer(AppendOutcome::failed(ErrorCode::CorruptMessage));
        assert!(poll(&acks).is_ready());
        let errors: Vec<ErrorCode> =
            acks.take(ErrorCode::RequestTimedOut).iter().map(|outcome| outcome.error).collect();
        assert_eq!(errors, [ErrorCode::CorruptMessage, ErrorCode::NotLeaderOrFollower]);
    }

    #[test]
    fn a_dropped_or_late_completion_leaves_no_task_waiting() {
        let (acks, handles) = Acks::new(2);
        let mut handles: Vec<Ack> = handles.collect();
        drop(handles.pop());
        let outcomes = acks.take(ErrorCode::NotLeaderOrFollower);
        let errors: Vec<ErrorCode> = outcomes.iter().map(|outcome| outcome.error).collect();
        assert_eq!(errors, [ErrorCode::NotLeaderOrFollower, ErrorCode::RequestTimedOut]);
        assert_eq!(outcomes[0].base_offset, Offset::NONE);
        handles.pop().unwrap().answer(AppendOutcome::failed(ErrorCode::None));
        assert!(poll(&acks).is_ready());
    }
}
