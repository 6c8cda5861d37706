//! A leader's appends: admits the enqueued batches, writes them, and parks their acknowledgements.

use smallvec::SmallVec;
use thalweg_model::{ErrorCode, LeaderEpoch, MonoTime};
use thalweg_storage::{AppendError, AppendInfo, AppendOrigin};

use super::handover::require_commit;
use super::{Append, Moment, PartitionWriter, RequiredAcks, Written};
use crate::partition::ack::AppendOutcome;
use crate::partition::error_map;
use crate::partition::txn_write::TxnWrite;

impl PartitionWriter {
    /// Queues a batch for the next [`PartitionWriter::write`]. Returns whether it is the first in the queue.
    pub fn enqueue(&mut self, append: Append) -> bool {
        self.inbox.push(append);
        self.inbox.len() == 1
    }

    /// Appends all queued batches in one write. Returns the bytes and records that are new in the log.
    pub fn write(&mut self, moment: Moment) -> Written {
        let mut written = Written::default();
        let mut appends = std::mem::take(&mut self.inbox);
        let Some(epoch) = self.admit(&mut appends, moment) else { return written };
        if appends.is_empty() {
            return written;
        }

        if self.involves_transactions(&appends) {
            self.write_gated(appends, epoch, moment, &mut written);
        } else {
            self.write_run(&mut appends, epoch, moment, &mut written);
            // The next batches reuse the allocation, until a tick finds it empty.
            self.inbox = appends;
        }

        self.advance();
        self.partition.followers.signal();
        written
    }

    /// Appends the batches to the log and handles each result. Leaves `appends` empty.
    pub(super) fn write_run(
        &mut self,
        appends: &mut Vec<Append>,
        epoch: LeaderEpoch,
        moment: Moment,
        written: &mut Written,
    ) {
        // After a failed write, the producer state may have batches that the log lacks.
        while !appends.is_empty()
            && let Err(error) = self.log.restore_producers()
        {
            self.conclude(appends.remove(0), Err(error));
        }
        self.refuse_overtaking(appends);

        let batches: SmallVec<&[u8], 8> = appends.iter().map(|append| &append.batch[..]).collect();
        let results = self.log.append_batches(&batches, moment.wall, epoch, AppendOrigin::Client);
        self.count_unsynced(&batches);
        drop(batches);
        self.log_grew(moment.mono);

        for (append, result) in appends.drain(..).zip(results) {
            if result.as_ref().is_ok_and(|info| !info.duplicate) {
                written.bytes += append.batch.len() as u64;
                written.records += u64::from(append.record_count.unsigned_abs());
                if let Some(write) = &append.ack.transactional {
                    self.appended_transactional(write);
                }
            }
            self.conclude(append, result);
        }
    }

    pub(super) fn log_grew(&mut self, now: MonoTime) {
        let had_unflushed = self.unflushed() > 0;
        let before = self.replica.log_end_offset();
        self.replica.appended(now, self.partition.view().log_end_offset());
        if self.replica.log_end_offset() > before {
            self.time_append(now);
        }
        if !had_unflushed && self.unflushed() > 0 {
            self.flush_due = self.due_after(now);
        }
    }

    /// Fails the batches that must not be appended now. Returns the leader epoch, or `None` if the replica takes no writes.
    fn admit(&mut self, appends: &mut Vec<Append>, moment: Moment) -> Option<LeaderEpoch> {
        let refuse_all = |appends: &mut Vec<Append>, error| {
            appends.drain(..).for_each(|append| append.ack.answer(AppendOutcome::failed(error)));
        };
        if self.partition.is_offline() {
            refuse_all(appends, ErrorCode::KafkaStorageError);
            return None;
        }

        let may_lead = moment.may_lead || self.is_granted(moment.mono);
        let epoch = match self.replica.admit(may_lead && !self.is_waiting(), false) {
            Ok(epoch) => epoch,
            Err(error) => {
                refuse_all(appends, error);
                return None;
            }
        };

        if !moment.may_lead {
            restrict_to_grant(appends);
        }
        if self.was_linked {
            self.refuse_while_linked(appends);
        }
        if self.is_read_only() {
            // Markers end the transactions that were open in the restored log.
            let is_produced =
                |append: &mut Append| !matches!(append.ack.transactional.as_deref(), Some(TxnWrite::Marker(_)));
            for append in appends.extract_if(.., is_produced) {
                append.ack.answer(AppendOutcome::failed_because(ErrorCode::PolicyViolation, READ_ONLY.to_owned()));
            }
        }

        if let Err(error) = self.replica.admit(may_lead, true) {
            let (refused, kept) = appends.drain(..).partition(|append| append.required == RequiredAcks::All);
            *appends = kept;
            let mut refused: Vec<Append> = refused;
            refuse_all(&mut refused, error);
        }
        Some(epoch)
    }

    /// Fails the batch, or parks its acknowledgement until the offset that its `acks` requires.
    pub(super) fn conclude(&mut self, mut append: Append, result: Result<AppendInfo, AppendError>) {
        append.ack.reservation = None;
        let info = match result {
            Ok(info) if info.duplicate && self.may_collide_with_copy(&append.batch, info.base_offset) => {
                // The producer sends the batch again with a new epoch or id.
                append.ack.answer(AppendOutcome::failed(ErrorCode::UnknownProducerId));
                return;
            }
            Ok(info) => info,
            Err(error) => {
                if matches!(error, AppendError::LogDirOffline) {
                    self.fail();
                }
                self.refuse(append.ack, error_map::append(&error), error.to_string());
                return;
            }
        };

        let outcome = AppendOutcome {
            error: ErrorCode::None,
            message: None,
            record_indexes: Vec::new(),
            base_offset: info.base_offset,
            log_append_time: info.log_append_time,
            log_start_offset: self.partition.log_start_offset(),
        };

        let until = info.last_offset.plus(1);
        match append.required {
            RequiredAcks::None => append.ack.answer(outcome),
            RequiredAcks::Leader => self.by_counted.park(until, (append.ack, outcome)),
            RequiredAcks::All => self.by_high_watermark.park(until, (append.ack, outcome)),
        }
    }
}

/// Under the followers' lease another replica may lead already, so only a committed record is acknowledged. Transactions wait for the
/// coordinators (REPLICATION B10).
fn restrict_to_grant(appends: &mut Vec<Append>) {
    for append in appends.extract_if(.., |append| append.ack.transactional.is_some()) {
        append.ack.answer(AppendOutcome::failed(ErrorCode::NotLeaderOrFollower));
    }
    require_commit(appends);
}

const READ_ONLY: &str = "this cluster was restored with --read-only, so its tiered topics take no records; restore it without that flag to write";

#[cfg(test)]
mod tests {
    use std::sync::{Arc, OnceLock};
    use std::task::{Context, Wake, Waker};

    use thalweg_model::{NodeId, Timestamp};

    use super::*;
    use crate::partition::fetch::delayed::DelayedFetch;
    use crate::partition::writer::testing::{enqueue_one, led_by_us, writer};

    /// Stands for a client that fetches as soon as its produce request completes.
    struct FetchAfterAck {
        session: DelayedFetch,
        signalled: OnceLock<Vec<usize>>,
    }

    impl Wake for FetchAfterAck {
        fn wake(self: Arc<Self>) {
            self.signalled.set(self.session.take_signalled()).unwrap();
        }
    }

    /// A fetch session skips an idle partition until it signals a change.
    #[tokio::test]
    async fn fetch_sessions_are_signalled_before_a_record_is_acknowledged() {
        for required in [RequiredAcks::Leader, RequiredAcks::All] {
            let (_dir, mut writer) = writer();
            writer.registered(&led_by_us(&[NodeId(2)]), None);
            let client = Arc::new(FetchAfterAck { session: DelayedFetch::new(), signalled: OnceLock::new() });
            writer.partition().waiters.park(7, client.session.wait());
            let acks = enqueue_one(&mut writer, required).await;
            assert!(acks.poll_done(&Context::from_waker(&Waker::from(Arc::clone(&client)))).is_pending());
            writer.write(Moment { mono: MonoTime(1), wall: Timestamp(1), may_lead: true });
            assert_eq!(acks.take(ErrorCode::RequestTimedOut)[0].error, ErrorCode::None);
            assert_eq!(client.signalled.get(), Some(&vec![7]), "{required:?}");
        }
    }
}
