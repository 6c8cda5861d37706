//! A producer's batch, from its first record to its final result.
//!
//! A failed attempt may still have stored the batch. Sending it again under a new sequence would then duplicate its
//! records, and reporting a plain failure would make the application do the same. So a batch remembers what its earlier
//! attempts may have done, in `maybe_written`, `maybe_appended` and `maybe_appended_in`.

use std::sync::Arc;
use std::time::Duration;

use thalweg_model::{ErrorCode, MonoTime, ProducerEpoch, ProducerId, TopicPartition};

use super::delivery::{Fate, Outcome};
use super::encode::EncodedRecords;
use super::record::{BATCH_HEADER_BYTES, BatchRecord};
use super::stats::ProducerStats;
use crate::error::ClientError;

/// Records that are sent, retried and acknowledged together.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) id: BatchId,
    /// The number of ids, starting at `id`, that are reserved for the pieces of this batch if it is split.
    pub(super) id_room: u64,
    pub(super) records: EncodedRecords,
    /// An upper bound of the uncompressed size.
    pub(super) bytes: usize,
    /// The bytes that the batch holds of the producer's buffer.
    pub(super) charged_bytes: usize,
    pub(super) created: MonoTime,
    pub(super) was_sent: bool,
    pub(super) sequence: Option<Sequence>,
    /// An attempt ended with an unknown outcome: the connection broke, the request timed out, or the broker stored the
    /// batch but could not commit it in time.
    ///
    /// The batch may well be in the log. It is never split or given a new sequence, and any final failure is reported
    /// as an unknown outcome.
    pub(super) maybe_written: bool,
    /// An attempt got an error that a leader can return either before or after the append, such as
    /// `NOT_LEADER_OR_FOLLOWER`. For example, a leader appends the batch and is replaced while it waits for its
    /// followers. Its successor may or may not have the batch.
    ///
    /// Such errors are routine and usually precede the append, so this is weaker than `maybe_written`, and a later
    /// response can settle it:
    /// - A refusal of the batch's content is reported as a plain failure. A batch that is too large is split, and its
    ///   pieces keep its sequences.
    /// - A sequence error shows that the leader knows the producer and lacks the batch, which may then get a new
    ///   sequence.
    /// - An error about the producer's epoch, id or rights settles nothing, and is reported as an unknown outcome.
    pub(super) maybe_appended: bool,
    /// This batch is a piece of the named batch, which was split while it was `maybe_appended`. If the whole is in the
    /// log, a piece gets a sequence error, because a broker does not recognize it as a retry.
    pub(super) maybe_appended_in: Option<BatchId>,
    /// An earlier batch was unacknowledged when this one was last sent.
    pub(super) was_pipelined: bool,
    /// A later batch was acknowledged first.
    pub(super) is_overtaken: bool,
    pub(super) last_error: Option<ClientError>,
    pub(super) outcome: Arc<Outcome>,
}

impl Batch {
    pub(super) fn new(id: BatchId, now: MonoTime) -> Batch {
        Batch {
            id,
            id_room: ID_ROOM,
            records: EncodedRecords::new(),
            bytes: BATCH_HEADER_BYTES,
            charged_bytes: 0,
            created: now,
            was_sent: false,
            sequence: None,
            maybe_written: false,
            maybe_appended: false,
            maybe_appended_in: None,
            was_pipelined: false,
            is_overtaken: false,
            last_error: None,
            outcome: Arc::default(),
        }
    }

    pub(super) fn push(&mut self, record: &BatchRecord) -> usize {
        let bytes = record.bytes_max();
        self.bytes += bytes;
        self.charged_bytes += bytes;
        self.records.push(record);
        self.records.len() - 1
    }

    /// Whether no attempt so far can have stored any of the batch's records.
    pub(super) fn is_surely_unwritten(&self) -> bool {
        !self.maybe_written && !self.maybe_appended && self.maybe_appended_in.is_none()
    }

    pub(super) fn timed_out(&self, tp: &TopicPartition, after: Duration, last: Option<ClientError>) -> ClientError {
        ClientError::DeliveryTimedOut {
            topic: tp.topic.as_str().to_owned(),
            partition: tp.partition.0,
            after,
            unknown: !self.is_surely_unwritten(),
            last: last.map(Box::new),
        }
    }

    /// Ends the batch with `error`, or with an unknown outcome if an earlier attempt may have written it.
    pub(super) fn fail(self, tp: &TopicPartition, mut error: ClientError, totals: &mut Totals) {
        let is_unknown = self.maybe_written || (!self.is_surely_unwritten() && concerns_producer(&error));
        if is_unknown && !error.is_outcome_unknown() {
            let (topic, partition) = (tp.topic.to_string(), tp.partition.0);
            error = ClientError::UnknownOutcome { topic, partition, cause: Box::new(error) };
        }
        self.finish(Fate::Failed(error), totals);
    }

    pub(super) fn finish(self, fate: Fate, totals: &mut Totals) {
        self.report(fate, totals);
        totals.freed_bytes += self.charged_bytes;
        totals.stats.buffered_bytes -= self.charged_bytes;
    }

    /// Sets the result that the records' senders wait for, unless it is set already.
    pub(super) fn report(&self, fate: Fate, totals: &mut Totals) {
        if self.outcome.get().is_none() {
            match fate {
                Fate::Written { .. } => totals.stats.acknowledged_count += self.records.len() as u64,
                Fate::Failed(_) => totals.stats.failed_count += self.records.len() as u64,
                Fate::Split { .. } => {}
            }
            self.outcome.set(fate);
        }
    }
}

/// Whether the error is about the producer's state or rights, and so says nothing about an earlier attempt.
fn concerns_producer(error: &ClientError) -> bool {
    use ErrorCode::{InvalidProducerEpoch, TopicAuthorizationFailed, UnknownProducerId};
    matches!(error.code(), Some(InvalidProducerEpoch | TopicAuthorizationFailed | UnknownProducerId))
        || error.is_refused_login()
        || *error == ClientError::Closed
}

/// Sums over all batches of a producer.
#[derive(Debug, Default)]
pub(super) struct Totals {
    /// Bytes of finished batches that have not been returned to the buffer yet.
    pub(super) freed_bytes: usize,
    pub(super) stats: ProducerStats,
}

/// A producer id and the epoch under which a partition's sequences count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) producer_id: ProducerId,
    pub(crate) epoch: ProducerEpoch,
}

impl Identity {
    /// `None` when the producer id has no epoch left.
    pub(super) fn next_epoch(self) -> Option<Identity> {
        let epoch = self.epoch.0.checked_add(1).filter(|epoch| *epoch < i16::MAX)?;
        Some(Identity { epoch: ProducerEpoch(epoch), ..self })
    }
}

/// The producer identity and first sequence, by which a broker recognizes a retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Sequence {
    pub(crate) identity: Identity,
    pub(crate) base: i32,
}

/// Identifies a batch. Within a partition, ids are in the order of the records.
pub(crate) type BatchId = u64;

/// The ids reserved for each new batch. Each split halves the range, so it allows for 2^24 pieces.
pub(super) const ID_ROOM: u64 = 1 << 24;
