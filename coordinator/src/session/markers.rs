//! Sends the markers of decided transactions to partition leaders until each is reported (REPLICATION T6).

use std::collections::{BTreeMap, BTreeSet};

use thalweg_model::{LeaderEpoch, MonoTime, NodeId, TopicId, mutant};
use thalweg_proto::v1::{MarkerBatch, TransactionMarker, TransactionPartition, TransactionalIdRecord};

use super::Ticket;
use super::events::{Effect, Reply};
use crate::registry::state::{State, id_bytes};
use crate::registry::transactions::{PartitionKey, marker_of, partition_key};

#[derive(Default)]
pub(super) struct Markers {
    /// Invariant: each has a partition left.
    pending: BTreeMap<Key, Pending>,
    streams: BTreeMap<NodeId, Stream>,
}

/// A producer id. With a topic, the marker of an earlier transaction that was kept for its undeletion.
type Key = (i64, Option<TopicId>);

struct Pending {
    /// Without partitions.
    marker: TransactionMarker,
    partitions: BTreeMap<PartitionKey, Delivery>,
}

#[derive(Default)]
struct Delivery {
    leader: Option<(NodeId, LeaderEpoch)>,
    /// `None` until it is sent to `leader`.
    resend_at: Option<MonoTime>,
}

struct Stream {
    /// The ticket of its first poll.
    id: Ticket,
    /// The waiting poll, and when it gets an empty batch.
    poll: Option<(Ticket, MonoTime)>,
    /// Those that may have unsent markers for this broker.
    unsent: BTreeSet<Key>,
}

impl Markers {
    pub(super) fn start(&mut self, now: MonoTime, state: &State, record: &TransactionalIdRecord) {
        let marker = marker_of(record);
        let partitions = state.transactions().partitions_of(marker.producer_id);
        self.insert(now, state, None, &marker, partitions);
    }

    /// Does nothing while the topic is deleted, or the marker is under way.
    pub(super) fn start_kept(&mut self, now: MonoTime, state: &State, topic: TopicId, marker: &TransactionMarker) {
        if state.topic_name(topic).is_some() && !self.pending.contains_key(&(marker.producer_id, Some(topic))) {
            self.insert(now, state, Some(topic), marker, marker.partitions.iter().filter_map(partition_key));
        }
    }

    fn insert(
        &mut self,
        now: MonoTime,
        state: &State,
        topic: Option<TopicId>,
        marker: &TransactionMarker,
        partitions: impl Iterator<Item = PartitionKey>,
    ) {
        let (key, marker) = ((marker.producer_id, topic), TransactionMarker { partitions: Vec::new(), ..*marker });
        let mut pending = Pending { marker, partitions: partitions.map(|key| (key, Delivery::default())).collect() };
        pending.route(key, now, state, &mut self.streams);
        if !pending.partitions.is_empty() {
            self.pending.insert(key, pending);
        }
    }

    pub(super) fn remove(&mut self, producer_id: i64) {
        self.remove_key((producer_id, None));
    }

    fn remove_key(&mut self, key: Key) {
        self.pending.remove(&key);
        for stream in self.streams.values_mut() {
            stream.unsent.remove(&key);
        }
    }

    /// Returns the topics whose kept marker this report completes.
    pub(super) fn kept_written(&mut self, marker: &TransactionMarker) -> Vec<TopicId> {
        let mut finished = Vec::new();
        for key @ (topic, _) in marker.partitions.iter().filter_map(partition_key) {
            let Some(pending) = self.pending_of(marker, Some(topic)) else { continue };
            pending.partitions.remove(&key);
            if pending.partitions.is_empty() {
                self.remove_key((marker.producer_id, Some(topic)));
                finished.push(topic);
            }
        }
        finished
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// One of the partitions that have not reported this producer's marker.
    pub(super) fn missing(&self, producer_id: i64) -> Option<PartitionKey> {
        self.pending.get(&(producer_id, None))?.partitions.keys().next().copied()
    }

    /// Returns whether this was the last report of its transaction.
    pub(super) fn written(&mut self, marker: &TransactionMarker) -> bool {
        let Some(pending) = self.pending_of(marker, None) else { return false };
        for key in marker.partitions.iter().filter_map(partition_key) {
            pending.partitions.remove(&key);
        }
        let is_last = pending.partitions.is_empty() || mutant!("txn-all-markers");
        if is_last {
            self.remove(marker.producer_id);
        }
        is_last
    }

    pub(super) fn failed(&mut self, now: MonoTime, marker: &TransactionMarker) {
        let Some(pending) = self.pending_of(marker, None) else { return };
        for key in marker.partitions.iter().filter_map(partition_key) {
            pending.partitions.entry(key).and_modify(|delivery| delivery.resend_at = Some(now));
        }
    }

    /// Follows leader changes, failures and deleted topics. Returns the producer ids that have no partition left.
    pub(super) fn reroute(&mut self, now: MonoTime, state: &State) -> Vec<i64> {
        let mut finished = Vec::new();
        for (key, pending) in &mut self.pending {
            pending.route(*key, now, state, &mut self.streams);
            if pending.partitions.is_empty() {
                finished.push(*key);
            }
        }
        finished.iter().for_each(|key| self.remove_key(*key));
        finished.into_iter().filter(|(_, topic)| topic.is_none()).map(|(producer_id, _)| producer_id).collect()
    }

    pub(super) fn poll(
        &mut self,
        now: MonoTime,
        ticket: Ticket,
        broker: NodeId,
        stream: Option<Ticket>,
        out: &mut Vec<Effect>,
    ) {
        let ended = match (stream, self.streams.get_mut(&broker)) {
            (Some(id), Some(stream)) if stream.id == id => stream.poll.replace((ticket, now.plus_ms(POLL_MS))),
            (Some(_), _) => Some((ticket, now)),
            (None, _) => {
                let deliveries = self.pending.values_mut().flat_map(|pending| pending.partitions.values_mut());
                deliveries.filter(|delivery| delivery.is_for(broker)).for_each(|delivery| delivery.resend_at = None);
                let unsent = self.pending.keys().copied().collect();
                self.streams
                    .insert(broker, Stream { id: ticket, poll: Some((ticket, now)), unsent })
                    .and_then(|old| old.poll)
            }
        };
        out.extend(ended.map(|(ticket, _)| Effect::Reply(ticket, Reply::PollMarkers(None))));
    }

    /// Answers the polls that have markers or are due.
    pub(super) fn send(&mut self, now: MonoTime, out: &mut Vec<Effect>) {
        for (broker, stream) in &mut self.streams {
            let Some((ticket, due)) = stream.poll else { continue };
            let (mut markers, mut room) = (Vec::new(), BATCH_PARTITIONS_MAX);
            while room > 0
                && let Some(key) = stream.unsent.pop_first()
            {
                let pending = self.pending.get_mut(&key);
                let Some(marker) = pending.and_then(|pending| pending.take(now, *broker, room)) else { continue };
                room -= marker.partitions.len();
                markers.push(marker);
                if room == 0 {
                    stream.unsent.insert(key);
                }
            }
            if !markers.is_empty() || now >= due {
                stream.poll = None;
                out.push(Effect::Reply(ticket, Reply::PollMarkers(Some((stream.id, MarkerBatch { markers })))));
            }
        }
    }

    pub(super) fn next_deadline(&self) -> Option<MonoTime> {
        self.streams.values().filter_map(|stream| Some(stream.poll?.1)).min()
    }

    fn pending_of(&mut self, marker: &TransactionMarker, topic: Option<TopicId>) -> Option<&mut Pending> {
        let pending = self.pending.get_mut(&(marker.producer_id, topic))?;
        (pending.marker.transaction_number == marker.transaction_number || mutant!("txn-report-number"))
            .then_some(pending)
    }
}

impl Pending {
    fn route(&mut self, key: Key, now: MonoTime, state: &State, streams: &mut BTreeMap<NodeId, Stream>) {
        self.partitions.retain(|(topic, index), delivery| {
            let Some(partition) = state.partition(*topic, *index) else { return false };
            let leader = partition.leader.map(|leader| (leader, partition.leader_epoch));
            let is_due = delivery.resend_at.is_some_and(|at| now >= at) && !mutant!("txn-resend");
            if leader != delivery.leader || is_due {
                *delivery = Delivery { leader, resend_at: None };
                if let Some(stream) = partition.leader.and_then(|leader| streams.get_mut(&leader)) {
                    stream.unsent.insert(key);
                }
            }
            true
        });
    }

    /// The marker for up to `count_max` unsent partitions of the broker.
    fn take(&mut self, now: MonoTime, broker: NodeId, count_max: usize) -> Option<TransactionMarker> {
        let unsent =
            self.partitions.iter_mut().filter(|(_, delivery)| delivery.is_for(broker) && delivery.resend_at.is_none());
        let mut partitions = Vec::new();
        for ((topic, partition), delivery) in unsent.take(count_max) {
            delivery.resend_at = Some(now.plus_ms(RESEND_MS));
            partitions.push(TransactionPartition { topic_id: id_bytes(*topic), partition: *partition });
        }
        (!partitions.is_empty()).then_some(TransactionMarker { partitions, ..self.marker })
    }
}

impl Delivery {
    fn is_for(&self, broker: NodeId) -> bool {
        self.leader.is_some_and(|(leader, _)| leader == broker)
    }
}

const POLL_MS: u64 = 1_000;
const RESEND_MS: u64 = 1_500;
/// Keeps a batch near 1 MiB.
const BATCH_PARTITIONS_MAX: usize = 20_000;
