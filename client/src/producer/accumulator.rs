//! Which records leave when, in which batch and with which sequence: the producer without its I/O.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::{ErrorCode, MonoTime, NodeId, Offset, Timestamp, TopicPartition};

use super::batch::{Batch, BatchId, ID_ROOM, Identity, Sequence};
use super::delivery::{Delivery, Fate, Outcome};
use super::queue::{Queue, Sendable};
use super::record::BatchRecord;
use crate::error::ClientError;

/// Queues of batches by partition.
///
/// A batch is *open* (takes records), *closed* (full, or its linger is over), *in flight*, and then done or
/// waiting again. Order within a partition is kept over retries:
/// - with idempotence up to five batches are in flight; each has a sequence when it first leaves and keeps it. One
///   that comes back goes out again only when no earlier one is in flight, and no new one passes it (KIP-98).
/// - without it one batch is in flight at a time.
///
/// A broker that knows nothing of a producer takes any sequence as its first: the first batch under an identity goes
/// alone, else the second could be written before it.
///
/// When a batch with a sequence fails for good and later ones have theirs already, there is a *gap*: the broker
/// refuses the later ones (45). As they come back they lose their sequences, and when none is left the partition
/// goes on from sequence 0 under the producer's next epoch (KIP-360). A batch that may have been written never
/// gets a second sequence, so that no record is written twice.
///
/// The coordinator owns the epoch of a transactional producer, so a gap cannot be closed here. The first batch that
/// fails stops all partitions until [`Accumulator::restart_transactional`].
#[derive(Debug)]
pub(crate) struct Accumulator {
    config: AccumulatorConfig,
    /// `None` until the broker gave one, and when its epochs are used up.
    identity: Option<Identity>,
    partitions: BTreeMap<TopicPartition, Queue>,
    next_id: u64,
    /// Bytes of batches that are done, to be given back.
    freed_bytes: usize,
    is_transactional: bool,
    /// Invariant: `None` unless transactional.
    failure: Option<ClientError>,
}

#[derive(Clone, Debug)]
pub(crate) struct AccumulatorConfig {
    pub(crate) batch_bytes: usize,
    pub(crate) request_bytes_max: usize,
    pub(crate) linger: Duration,
    pub(crate) delivery_timeout: Duration,
    pub(crate) retry_backoff: Duration,
    pub(crate) idempotent: bool,
}

/// A batch to send now.
#[derive(Clone, Debug)]
pub(crate) struct Outbound {
    pub(crate) tp: TopicPartition,
    pub(crate) id: BatchId,
    pub(crate) records: Arc<Vec<BatchRecord>>,
    pub(crate) sequence: Option<Sequence>,
}

/// What [`Accumulator::plan`] wants done.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    /// One request each, in this order.
    pub(crate) requests: Vec<(NodeId, Vec<Outbound>)>,
    /// Some partition with records has no leader.
    pub(crate) leader_unknown: bool,
    /// Records wait for a producer id.
    pub(crate) identity_wanted: bool,
    /// When to plan again at the latest.
    pub(crate) next_at: Option<MonoTime>,
}

impl Accumulator {
    pub(crate) fn new(config: AccumulatorConfig) -> Accumulator {
        Accumulator {
            config,
            identity: None,
            partitions: BTreeMap::new(),
            next_id: 0,
            freed_bytes: 0,
            is_transactional: false,
            failure: None,
        }
    }

    /// Adds a record. The second value says whether there is something new to plan.
    pub(crate) fn append(&mut self, tp: &TopicPartition, record: BatchRecord, now: MonoTime) -> (Delivery, bool) {
        let bytes = record.bytes_max();
        let batch_bytes = self.config.batch_bytes;
        let queue = match self.partitions.get_mut(tp) {
            Some(queue) => queue,
            None => self.partitions.entry(tp.clone()).or_default(),
        };
        let mut wake = false;
        let fits = queue.waiting.back().is_some_and(|batch| !batch.closed && batch.bytes + bytes <= batch_bytes);
        if !fits {
            if let Some(batch) = queue.waiting.back_mut() {
                batch.closed = true;
            }
            queue.waiting.push_back(Batch::new(self.next_id, now));
            self.next_id += ID_ROOM;
            wake = true;
        }
        let batch = queue.waiting.back_mut().expect("pushed above if there was none");
        let index = batch.push(record, bytes);
        if batch.bytes >= batch_bytes {
            batch.closed = true;
            wake = true;
        }
        (Delivery { outcome: Arc::clone(&batch.outcome), index }, wake)
    }

    /// The broker gave a producer id.
    pub(crate) fn set_identity(&mut self, identity: Identity) {
        self.identity = Some(identity);
    }

    /// Starts every partition at sequence 0 under an epoch from the coordinator. No batch may be pending.
    pub(crate) fn restart_transactional(&mut self, identity: Identity) {
        self.is_transactional = true;
        self.identity = Some(identity);
        self.failure = None;
        self.partitions.clear();
    }

    /// The error that stopped the transaction's batches.
    pub(crate) fn failure(&self) -> Option<&ClientError> {
        self.failure.as_ref()
    }

    /// Sends nothing more: waiting batches fail with the next plan. No effect without transactions.
    pub(crate) fn fail_transaction(&mut self, error: &ClientError) {
        if self.is_transactional {
            self.failure.get_or_insert_with(|| error.clone());
        }
    }

    /// Closes all open batches; returns what is to be awaited until everything appended so far is done.
    pub(crate) fn flush(&mut self) -> Vec<Arc<Outcome>> {
        let mut outcomes = Vec::new();
        for queue in self.partitions.values_mut() {
            if let Some(batch) = queue.waiting.back_mut() {
                batch.closed = true;
            }
            outcomes.extend(queue.in_flight.iter().chain(&queue.waiting).map(|batch| Arc::clone(&batch.outcome)));
        }
        outcomes
    }

    /// Bytes of records that are done since the last call.
    pub(crate) fn take_freed_bytes(&mut self) -> usize {
        std::mem::take(&mut self.freed_bytes)
    }

    /// Chooses the batches that leave now. `leader_of` may be `None`; `has_room` says whether a node takes
    /// another request.
    pub(crate) fn plan(
        &mut self,
        now: MonoTime,
        leader_of: impl Fn(&TopicPartition) -> Option<NodeId>,
        mut room_of: impl FnMut(NodeId) -> usize,
    ) -> Plan {
        let mut plan = Plan::default();
        let mut requests: BTreeMap<NodeId, Vec<(usize, Vec<Outbound>)>> = BTreeMap::new();
        let mut wake_at = |at: MonoTime| plan.next_at = Some(plan.next_at.map_or(at, |next| next.min(at)));
        for (tp, queue) in &mut self.partitions {
            let (freed_bytes, expired) = queue.expire(tp, now, self.config.delivery_timeout);
            self.freed_bytes += freed_bytes;
            if self.is_transactional && self.failure.is_none() && expired.is_some() {
                self.failure = expired;
                wake_at(now);
            }
            if let Some(failure) = &self.failure {
                for batch in queue.waiting.drain(..) {
                    self.freed_bytes += batch.finish(Fate::Failed(failure.clone()));
                }
            }
            if let Some(batch) = queue.waiting.front() {
                wake_at(batch.created.plus(self.config.delivery_timeout));
            }
            // A request holds one batch of a partition, so this one may join the n-th request of its node.
            for round in 0.. {
                match queue.sendable(&self.config, self.identity, now) {
                    Sendable::No => break,
                    Sendable::At(at) => {
                        wake_at(at);
                        break;
                    }
                    Sendable::NeedsIdentity => {
                        plan.identity_wanted = true;
                        break;
                    }
                    Sendable::Yes => {}
                }
                let Some(node) = leader_of(tp) else {
                    plan.leader_unknown = true;
                    break;
                };
                let node_requests = requests.entry(node).or_default();
                let size = queue.waiting.get(queue.next_index()).map_or(0, |batch| batch.bytes);
                let fits = |(bytes, _): &(usize, Vec<Outbound>)| bytes + size <= self.config.request_bytes_max;
                let at = (round..node_requests.len()).find(|i| fits(&node_requests[*i]));
                let at = match at {
                    Some(at) => at,
                    None if node_requests.len() < room_of(node) => {
                        node_requests.push((0, Vec::new()));
                        node_requests.len() - 1
                    }
                    None => break,
                };
                let outbound = queue.take(tp, &mut self.identity, self.config.idempotent);
                node_requests[at].0 += size;
                node_requests[at].1.push(outbound);
                if at > round {
                    // The next batch of this partition must not travel before this one.
                    break;
                }
            }
        }
        for (node, node_requests) in requests {
            plan.requests.extend(node_requests.into_iter().map(|(_, batches)| (node, batches)));
        }
        self.partitions.retain(|_, queue| !queue.is_idle());
        plan
    }

    /// The broker wrote the batch.
    pub(crate) fn on_written(&mut self, tp: &TopicPartition, id: BatchId, base_offset: Offset, append_time: Timestamp) {
        let Some((queue, batch)) = self.take_in_flight(tp, id) else { return };
        queue.established |= batch.sequence.is_some_and(|sequence| Some(sequence.identity) == queue.identity);
        let partition = tp.partition.0;
        self.freed_bytes += batch.finish(Fate::Written { partition, base_offset, append_time });
    }

    /// The batch was not acknowledged. `sent`: whether it left at all.
    pub(crate) fn on_failed(
        &mut self,
        tp: &TopicPartition,
        id: BatchId,
        error: ClientError,
        sent: bool,
        now: MonoTime,
    ) {
        let delivery_timeout = self.config.delivery_timeout;
        let retry_backoff = self.config.retry_backoff;
        let is_transactional = self.is_transactional;
        let can_split = |batch: &Batch| batch.records.len() > 1 && !batch.maybe_written;
        let Some((queue, mut batch)) = self.take_in_flight(tp, id) else { return };
        batch.maybe_written |= sent && error.is_outcome_unknown();
        let code = error.code();
        batch.maybe_appended |= code.is_some_and(can_follow_append);
        match code {
            // Written by an earlier try, so long ago that the broker does not know the offset any more.
            Some(ErrorCode::DuplicateSequenceNumber) => {
                let fate = Fate::Written {
                    partition: tp.partition.0,
                    base_offset: Offset::NONE,
                    append_time: Timestamp::NONE,
                };
                self.freed_bytes += batch.finish(fate);
                return;
            }
            Some(ErrorCode::OutOfOrderSequenceNumber) if batch.sequence.is_some() => {
                // The retry of an earlier batch may have been acknowledged before this response arrived.
                if queue.is_anything_before(id) || (batch.was_pipelined && !queue.gap) {
                    queue.put_back(batch);
                    return;
                }
                if queue.gap && !batch.maybe_written {
                    batch.sequence = None;
                    queue.put_back(batch);
                    queue.strip_sequences();
                    return;
                }
            }
            Some(ErrorCode::InvalidProducerEpoch | ErrorCode::UnknownProducerId)
                if batch.sequence.is_some() && !batch.maybe_written && !is_transactional =>
            {
                queue.gap = true;
                batch.sequence = None;
                batch.last_error = Some(error);
                queue.put_back(batch);
                queue.strip_sequences();
                return;
            }
            Some(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge) if can_split(&batch) => {
                if is_transactional {
                    queue.split(&batch, batch.sequence);
                } else {
                    queue.note_sequence_free(&batch);
                    queue.split(&batch, None);
                }
                return;
            }
            _ => {}
        }
        let expired = now.since(batch.created) >= delivery_timeout;
        if error.is_retriable() && !expired {
            batch.last_error = Some(error);
            queue.retry_at = Some(now.plus(retry_backoff));
            queue.put_back(batch);
            return;
        }
        queue.note_sequence_free(&batch);
        let error = match error {
            error if error.is_retriable() => batch.timed_out(tp, delivery_timeout, Some(error)),
            error if batch.maybe_written && !error.is_outcome_unknown() => ClientError::UnknownOutcome {
                topic: tp.topic.as_str().to_owned(),
                partition: tp.partition.0,
                cause: error.to_string(),
            },
            error => error,
        };
        self.fail_transaction(&error);
        self.freed_bytes += batch.finish(Fate::Failed(error));
    }

    /// The last error and the age of the oldest batch that is being retried.
    pub(crate) fn retry_cause(&self, now: MonoTime) -> Option<(ClientError, Duration)> {
        let batches = self.partitions.values().flat_map(|queue| queue.in_flight.iter().chain(queue.waiting.front()));
        let retried = batches.filter_map(|batch| Some((batch.last_error.as_ref()?, now.since(batch.created))));
        retried.max_by_key(|(_, age)| *age).map(|(error, age)| (error.clone(), age))
    }

    /// Fails everything that is not done: the producer ends.
    pub(crate) fn fail_all(&mut self, error: &ClientError) {
        self.fail_transaction(error);
        for (_, queue) in std::mem::take(&mut self.partitions) {
            for batch in queue.in_flight.into_iter().chain(queue.waiting) {
                self.freed_bytes += batch.finish(Fate::Failed(error.clone()));
            }
        }
    }

    /// Fails what waits for a topic that turned out not to exist, or not to be ours to write.
    pub(crate) fn fail_topic(&mut self, topic: &str, error: &ClientError) {
        if self.partitions.iter().any(|(tp, queue)| tp.topic.as_str() == topic && !queue.waiting.is_empty()) {
            self.fail_transaction(error);
        }
        for (tp, queue) in &mut self.partitions {
            if tp.topic.as_str() == topic {
                for batch in std::mem::take(&mut queue.waiting) {
                    queue.note_sequence_free(&batch);
                    self.freed_bytes += batch.finish(Fate::Failed(error.clone()));
                }
            }
        }
    }

    /// Topics with records that are not done.
    pub(crate) fn topics(&self) -> Vec<String> {
        let mut topics: Vec<String> = self.partitions.keys().map(|tp| tp.topic.as_str().to_owned()).collect();
        topics.dedup();
        topics
    }

    fn take_in_flight(&mut self, tp: &TopicPartition, id: BatchId) -> Option<(&mut Queue, Batch)> {
        let queue = self.partitions.get_mut(tp)?;
        let at = queue.in_flight.iter().position(|batch| batch.id == id)?;
        let batch = queue.in_flight.remove(at);
        Some((queue, batch))
    }
}

/// A batch that waits for followers gets these if its leader is replaced, loses its disk, drops the log or fails.
fn can_follow_append(code: ErrorCode) -> bool {
    use ErrorCode::{KafkaStorageError, NotLeaderOrFollower, UnknownServerError, UnknownTopicOrPartition};
    matches!(code, NotLeaderOrFollower | KafkaStorageError | UnknownTopicOrPartition | UnknownServerError)
}

#[cfg(test)]
#[path = "accumulator_model.rs"]
mod model;
#[cfg(test)]
#[path = "accumulator_tests.rs"]
mod tests;
