//! Which records leave when, in which batch and with which sequence: the producer without its I/O.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use thalweg_model::{ErrorCode, MonoTime, NodeId, Offset, Timestamp, TopicPartition};

use super::batch::{Batch, BatchId, ID_ROOM, Identity, Sequence, Totals};
use super::delivery::{Delivery, Fate, Outcome};
use super::encode::EncodedRecords;
use super::queue::{Queue, Sendable};
use super::record::BatchRecord;
use super::stats::ProducerStats;
use crate::error::ClientError;

/// Queues of batches by partition.
///
/// A batch is *open* (takes records), *sealed* (full, flushed or sent), *in flight*, and then done or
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
/// goes on from sequence 0 under the producer's next epoch (KIP-360). The same happens when the oldest batch is
/// refused as out of order, because the log has lost earlier ones. A batch that may have been written never gets a
/// second sequence, so that no record is written twice.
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
    /// Batches with a lower id do not wait for more records.
    linger_from: BatchId,
    totals: Totals,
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
    pub(crate) records: EncodedRecords,
    pub(crate) sequence: Option<Sequence>,
}

/// What [`Accumulator::plan`] wants done.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    /// One request each, in this order.
    pub(crate) requests: Vec<(NodeId, Vec<Outbound>)>,
    /// Partitions whose records wait for a leader.
    pub(crate) leaderless: Vec<TopicPartition>,
    /// Records wait for a producer id.
    pub(crate) identity_wanted: bool,
    /// When to plan again at the latest.
    pub(crate) next_at: Option<MonoTime>,
}

impl Plan {
    pub(super) fn wake_at(&mut self, at: MonoTime) {
        self.next_at = Some(self.next_at.map_or(at, |next| next.min(at)));
    }
}

impl Accumulator {
    pub(crate) fn new(config: AccumulatorConfig) -> Accumulator {
        Accumulator {
            config,
            identity: None,
            partitions: BTreeMap::new(),
            next_id: 0,
            linger_from: 0,
            totals: Totals::default(),
            is_transactional: false,
            failure: None,
        }
    }

    /// Adds a record. The second value says whether there is something new to plan. Only a new batch reads `now`.
    pub(crate) fn append(
        &mut self,
        tp: &TopicPartition,
        record: &BatchRecord,
        now: impl FnOnce() -> MonoTime,
    ) -> (Delivery, bool) {
        let bytes = record.bytes_max();
        let batch_bytes = self.config.batch_bytes;
        let queue = match self.partitions.get_mut(tp) {
            Some(queue) => queue,
            None => self.partitions.entry(tp.clone()).or_default(),
        };
        let mut wake = false;
        let fits =
            queue.waiting.back().is_some_and(|batch| !batch.records.is_sealed() && batch.bytes + bytes <= batch_bytes);
        if !fits {
            if let Some(batch) = queue.waiting.back_mut() {
                batch.records.seal();
            }
            queue.waiting.push_back(Batch::new(self.next_id, now()));
            self.next_id += ID_ROOM;
            wake = true;
        }
        let batch = queue.waiting.back_mut().expect("pushed above if there was none");
        let index = batch.push(record);
        self.totals.stats.accepted_count += 1;
        self.totals.stats.buffered_bytes += bytes;
        if batch.bytes >= batch_bytes {
            batch.records.seal();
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
                batch.records.seal();
            }
            outcomes.extend(queue.in_flight.iter().chain(&queue.waiting).map(|batch| Arc::clone(&batch.outcome)));
        }
        outcomes
    }

    /// Lets the open batches leave as soon as they can. Unlike after a flush, they take records until then.
    pub(crate) fn end_linger(&mut self) {
        self.linger_from = self.next_id;
    }

    pub(crate) fn stats(&self) -> &ProducerStats {
        &self.totals.stats
    }

    /// Bytes of records that are done since the last call.
    pub(crate) fn take_freed_bytes(&mut self) -> usize {
        std::mem::take(&mut self.totals.freed_bytes)
    }

    /// Chooses the batches that leave now. `room_of` says how many more requests a node takes.
    pub(crate) fn plan(
        &mut self,
        now: MonoTime,
        leader_of: impl Fn(&TopicPartition) -> Option<NodeId>,
        mut room_of: impl FnMut(NodeId) -> usize,
    ) -> Plan {
        let mut plan = Plan::default();
        self.expire(now, &mut plan);

        // Oldest first, so that busy partitions cannot keep another out of the requests.
        let mut queues: Vec<_> = self.partitions.iter_mut().filter(|(_, queue)| !queue.waiting.is_empty()).collect();
        queues.sort_unstable_by_key(|(_, queue)| queue.waiting[0].id);
        let mut requests: BTreeMap<NodeId, Vec<(usize, Vec<Outbound>)>> = BTreeMap::new();
        for (tp, queue) in queues {
            // A request holds one batch of a partition, so this one may join the n-th request of its node.
            for round in 0.. {
                match queue.sendable(&self.config, self.identity, self.linger_from, now) {
                    Sendable::No => break,
                    Sendable::At(at) => {
                        plan.wake_at(at);
                        break;
                    }
                    Sendable::NeedsIdentity => {
                        plan.identity_wanted = true;
                        break;
                    }
                    Sendable::Yes => {}
                }
                let Some(node) = leader_of(tp) else {
                    plan.leaderless.push(tp.clone());
                    break;
                };
                let node_requests = requests.entry(node).or_default();
                let Batch { bytes: size, was_sent, .. } = queue.waiting[queue.next_index()];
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
                self.totals.stats.batch_count += 1;
                self.totals.stats.retry_count += u64::from(was_sent);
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
        self.totals.stats.request_count += plan.requests.len() as u64;
        plan
    }

    /// Fails the batches that are too old, or belong to a failed transaction.
    fn expire(&mut self, now: MonoTime, plan: &mut Plan) {
        let timeout = self.config.delivery_timeout;
        for (tp, queue) in &mut self.partitions {
            let expired = queue.expire(tp, now, timeout, &mut self.totals);
            if let Some(batch) = queue.waiting.front() {
                plan.wake_at(batch.created.plus(timeout));
            }
            // A transaction must not end while one of its requests is in flight.
            if self.is_transactional {
                self.failure = self.failure.take().or(expired);
            } else if let Some(at) = queue.expire_in_flight(tp, now, timeout, &mut self.totals) {
                plan.wake_at(at);
            }
        }
        if let Some(failure) = self.failure.clone() {
            self.fail_waiting(|_| true, &failure);
        }
    }

    /// The broker wrote the batch.
    pub(crate) fn on_written(&mut self, tp: &TopicPartition, id: BatchId, base_offset: Offset, append_time: Timestamp) {
        let Some((queue, batch)) = self.take_in_flight(tp, id) else { return };
        queue.note_written(&batch);
        if let Some(whole) = batch.maybe_appended_in.filter(|_| base_offset != Offset::NONE) {
            queue.note_piece_written(whole);
        }
        let partition = tp.partition.0;
        batch.finish(Fate::Written { partition, base_offset, append_time }, &mut self.totals);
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
        if error.code() == Some(ErrorCode::DuplicateSequenceNumber) {
            // Written by an earlier try, so long ago that the broker does not know the offset any more.
            return self.on_written(tp, id, Offset::NONE, Timestamp::NONE);
        }

        let delivery_timeout = self.config.delivery_timeout;
        let retry_backoff = self.config.retry_backoff;
        let is_transactional = self.is_transactional;
        let can_split = |batch: &Batch| batch.records.len() > 1 && !batch.maybe_written;
        let Some((queue, mut batch)) = self.take_in_flight(tp, id) else { return };
        batch.maybe_written |= sent && error.is_outcome_unknown();
        let code = error.code();
        batch.maybe_appended |= code.is_some_and(can_follow_append);

        let needs_new_sequence = match code {
            Some(ErrorCode::OutOfOrderSequenceNumber) if batch.sequence.is_some() => {
                // The retry of an earlier batch may have been acknowledged before this response arrived.
                if queue.is_anything_before(id) || (batch.was_pipelined && !queue.gap) {
                    return queue.put_back(batch);
                }
                batch.maybe_written |= batch.maybe_appended_in.is_some();
                // This leader knows the producer, and would have recognized a batch that a former one replicated.
                queue.gap = true;
                !batch.maybe_written && !batch.is_overtaken
            }
            Some(ErrorCode::InvalidProducerEpoch | ErrorCode::UnknownProducerId) => {
                batch.sequence.is_some() && batch.is_surely_unwritten()
            }
            Some(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge) if can_split(&batch) => {
                if let Some(records) = batch.records.decode() {
                    let keeps_sequence = is_transactional || !batch.is_surely_unwritten();
                    if !keeps_sequence {
                        queue.note_sequence_free(&batch);
                    }
                    return queue.split(&batch, &records, batch.sequence.filter(|_| keeps_sequence));
                }
                false
            }
            _ => false,
        };
        if needs_new_sequence && !is_transactional {
            // A broker that refuses every epoch must not cause a busy loop.
            queue.retry_at = (!queue.established).then(|| now.plus(retry_backoff));
            batch.last_error = Some(error);
            return queue.resequence(batch);
        }

        let expired = now.since(batch.created) >= delivery_timeout;
        if error.is_retriable() && !expired {
            batch.last_error = Some(error);
            queue.retry_at = Some(now.plus(retry_backoff));
            queue.put_back(batch);
            return;
        }
        queue.note_sequence_free(&batch);
        let error = if error.is_retriable() { batch.timed_out(tp, delivery_timeout, Some(error)) } else { error };
        self.fail_transaction(&error);
        batch.fail(tp, error, &mut self.totals);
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
        for (tp, mut queue) in std::mem::take(&mut self.partitions) {
            queue.fail_waiting(&tp, error, &mut self.totals);
            for mut batch in queue.in_flight {
                batch.maybe_written = true;
                batch.fail(&tp, error.clone(), &mut self.totals);
            }
        }
    }

    /// Fails the batches of some partitions, except those in flight.
    pub(crate) fn fail_waiting(&mut self, is_affected: impl Fn(&TopicPartition) -> bool, error: &ClientError) {
        let mut has_failed = false;
        for (tp, queue) in self.partitions.iter_mut().filter(|(tp, queue)| !queue.waiting.is_empty() && is_affected(tp))
        {
            queue.fail_waiting(tp, error, &mut self.totals);
            has_failed = true;
        }
        if has_failed {
            self.fail_transaction(error);
        }
    }

    /// The topic's new logs do not know the producer and take any sequence first, so batches go alone again.
    pub(crate) fn on_recreated(&mut self, topic: &str) {
        for (_, queue) in self.partitions.iter_mut().filter(|(tp, _)| tp.topic.as_str() == topic) {
            queue.established = false;
            queue.gap |= queue.identity.is_some() && !self.is_transactional;
        }
    }

    /// Frees what is kept for a topic. Returns `false`, and does nothing, while it has batches.
    pub(crate) fn forget_topic(&mut self, topic: &str) -> bool {
        let is_empty = self.partitions.iter().all(|(tp, queue)| tp.topic.as_str() != topic || queue.is_empty());
        if is_empty && !self.is_transactional {
            self.partitions.retain(|tp, _| tp.topic.as_str() != topic);
            // The logs may still exist, and would acknowledge a repeated sequence of this epoch without writing it.
            self.identity = self.identity.and_then(Identity::next_epoch);
        }
        is_empty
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
