//! Partition leaders: transactional batches, markers, elections, and a `read_committed` consumer.

use std::sync::LazyLock;

use thalweg_broker::machine::transactions::gate::{BatchVerdict, MarkerStamp, TxnGate};
use thalweg_coordinator::registry::error;
use thalweg_coordinator::registry::outcome::Outcome;
use thalweg_coordinator::registry::state::id_bytes;
use thalweg_coordinator::registry::transactions::queries;
use thalweg_coordinator::session::Ticket;
use thalweg_coordinator::session::events::Call;
use thalweg_model::{ErrorCode, NodeId, Offset, ProducerEpoch, ProducerId, Timestamp};
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::transaction_command::Action;
use thalweg_proto::v1::{
    AddToTransactionRequest, OpenTransaction, PartitionRecord, ReportMarkersRequest, TransactionMarker,
    TransactionPartition,
};
use thalweg_storage::{AbortedTxn, LogConfig, Marker, ProducedBatch, ProducerState, Verdict};

use super::coordinator::{Caller, TOPIC_ID};
use super::producer::{Identity, RequestId};
use super::{BROKER_COUNT, Event, PARTITION_COUNT, Scenario};

#[derive(Default)]
pub(super) struct Partition {
    leader: usize,
    leader_epoch: i32,
    /// When the leader learns of its election.
    serves_from_ms: u64,
    /// One record or marker at each offset.
    log: Vec<(ProducedBatch, Option<Batch>)>,
    high_watermark: usize,
    producers: ProducerState,
    aborted: Vec<AbortedTxn>,
    /// Messages to send once the high watermark reaches an offset.
    waiters: Vec<(usize, Event)>,
    consumed: usize,
}

/// A Produce request with one record.
#[derive(Clone, Copy, Debug)]
pub(super) struct Batch {
    pub request: RequestId,
    pub identity: Identity,
    pub partition: usize,
    pub sequence: i32,
    /// The checker's index of the transaction that the application wrote it in.
    pub transaction: usize,
    pub verify_only: bool,
}

/// A leader's question about a transaction that is open in its log.
#[derive(Clone, Copy, Debug)]
pub(super) struct Question {
    partition: usize,
    leader_epoch: i32,
    producer_id: i64,
    first_offset: Offset,
    gate: TxnGate,
}

impl Partition {
    /// Whether no transaction holds the consumer back.
    pub(super) fn is_consumed(&self) -> bool {
        self.consumed == self.log.len()
    }

    fn gate(&self, producer_id: i64) -> TxnGate {
        self.producers.transaction_state(ProducerId(producer_id)).map_or(TxnGate::UNKNOWN, |state| TxnGate {
            epoch: state.epoch,
            last_marker_number: state.coordinator_epoch,
            is_open: state.is_open,
            last_offset: state.last_offset,
        })
    }

    fn header(&self, producer_id: i64, producer_epoch: ProducerEpoch, base_sequence: i32) -> ProducedBatch {
        let offset = Offset(self.log.len() as i64);
        ProducedBatch {
            producer_id: ProducerId(producer_id),
            producer_epoch,
            base_sequence,
            base_offset: offset,
            last_offset: offset,
            max_timestamp: Timestamp(1),
            transactional: true,
            marker: None,
        }
    }

    fn append(&mut self, header: ProducedBatch, batch: Option<Batch>) {
        self.aborted.extend(self.producers.apply(&header, &CONFIG));
        self.log.push((header, batch));
    }

    fn append_marker(&mut self, sent: &TransactionMarker, stamp: MarkerStamp) {
        let marker = Some(Marker { committed: sent.commit, coordinator_epoch: stamp.number });
        self.append(ProducedBatch { marker, ..self.header(sent.producer_id, stamp.epoch, -1) }, None);
    }

    fn truncate(&mut self, end: usize) {
        (self.producers, self.aborted) = Default::default();
        (self.high_watermark, self.consumed) = (self.high_watermark.min(end), self.consumed.min(end));
        for (header, batch) in std::mem::take(&mut self.log).into_iter().take(end) {
            self.append(header, batch);
        }
    }
}

impl Scenario<'_> {
    pub(super) fn produce(&mut self, batch: Batch, verified_number: Option<i32>) {
        let partition = &mut self.partitions[batch.partition];
        if self.now_ms < partition.serves_from_ms {
            return;
        }
        let (producer_id, epoch) = (batch.identity.producer_id, epoch_of(batch.identity.epoch));
        match partition.gate(producer_id).batch(epoch, verified_number) {
            BatchVerdict::Append => {}
            BatchVerdict::Blocked => return,
            BatchVerdict::Fenced | BatchVerdict::Ended => return self.refuse(batch),
            BatchVerdict::Verify => {
                let request = AddToTransactionRequest {
                    producer: Some(batch.identity.to_proto()),
                    partitions: vec![address(batch.partition)],
                    group_id: None,
                    verify_only: batch.verify_only,
                };
                return self
                    .transmit(Event::Call(Caller::Verifier(batch), Box::new(Call::Transaction(Action::Add(request)))));
            }
        }
        let header = partition.header(producer_id, epoch, batch.sequence);
        match partition.producers.check(&header) {
            Ok(Verdict::Append) => {
                partition.append(header, Some(batch));
                self.checker.appended(batch);
            }
            Ok(Verdict::Duplicate(_)) => {}
            Err(_) => return self.refuse(batch),
        }
        self.send_when_committed(batch.partition, Event::Response(batch.request, Outcome::Done));
    }

    pub(super) fn verified(&mut self, batch: Batch, outcome: Outcome) {
        match outcome {
            Outcome::AddedToTransaction(added) if added.missing.is_empty() => {
                self.produce(batch, Some(added.transaction_number))
            }
            Outcome::AddedToTransaction(_) => self.refuse(batch),
            refused => self.transmit(Event::Response(batch.request, refused)),
        }
    }

    pub(super) fn write_marker(&mut self, broker: usize, marker: &TransactionMarker) {
        let report = |written, failed| {
            Event::Call(Caller::Nobody, Box::new(Call::ReportMarkers(ReportMarkersRequest { written, failed })))
        };
        for target in &marker.partitions {
            let index = target.partition as usize;
            let partition = &mut self.partitions[index];
            let reported = vec![TransactionMarker { partitions: vec![target.clone()], ..*marker }];
            if partition.leader != broker || self.now_ms < partition.serves_from_ms {
                self.transmit(report(Vec::new(), reported));
                continue;
            }
            if let Some(stamp) = partition.gate(marker.producer_id).marker(stamp_of(marker)) {
                partition.append_marker(marker, stamp);
            }
            self.send_when_committed(index, report(reported, Vec::new()));
        }
    }

    /// Advances the high watermark, and lets the consumer read up to the last stable offset.
    pub(super) fn replicate(&mut self, index: usize) {
        let partition = &mut self.partitions[index];
        let high_watermark = partition.log.len().min(partition.high_watermark + 1 + self.rng.index(3));
        partition.high_watermark = high_watermark;
        partition.producers.advance_high_watermark(Offset(high_watermark as i64));
        let unstable = partition.producers.first_unstable_offset().map_or(usize::MAX, |offset| offset.0 as usize);
        while partition.consumed < unstable.min(high_watermark) {
            let (header, batch) = &partition.log[partition.consumed];
            let covers = |aborted: &AbortedTxn| {
                aborted.producer_id == header.producer_id
                    && (aborted.first_offset..aborted.last_offset).contains(&header.base_offset)
            };
            if let Some(batch) = batch.filter(|_| !partition.aborted.iter().any(covers)) {
                self.checker.consumed(batch);
            }
            partition.consumed += 1;
        }
        let ready: Vec<_> = partition.waiters.extract_if(.., |(offset, _)| *offset <= high_watermark).collect();
        if high_watermark < partition.log.len() {
            self.within(REPLICATION_MS_MAX, Event::Replicate { partition: index });
        }
        ready.into_iter().for_each(|(_, event)| self.transmit(event));
    }

    /// The new leader has the committed records and any prefix of the rest.
    pub(super) fn elect(&mut self, index: usize) {
        let partition = &mut self.partitions[index];
        let end = self.rng.between(partition.high_watermark as u64, partition.log.len() as u64) as usize;
        partition.truncate(end);
        partition.waiters.clear();
        partition.leader = self.rng.index(BROKER_COUNT);
        partition.leader_epoch += 1;
        partition.serves_from_ms = self.now_ms + self.rng.below(150);
        let leader = partition.leader as i32;
        self.coordinator.store(Kind::Partition(PartitionRecord {
            topic_id: id_bytes(TOPIC_ID),
            partition: index as i32,
            replicas: vec![leader],
            leader,
            leader_epoch: partition.leader_epoch,
            ..PartitionRecord::default()
        }));
        self.note(format_args!("broker {leader} leads partition {index} from offset {end}"));
        self.within(REPLICATION_MS_MAX, Event::Replicate { partition: index });
    }

    /// An unclean election of a replica that lacks only the final marker.
    pub(super) fn lose_marker(&mut self, index: usize) {
        let partition = &mut self.partitions[index];
        if let Some((header, None)) = partition.log.last() {
            self.checker.lost_marker(header.producer_id.0, index);
            partition.truncate(partition.log.len() - 1);
            self.elect(index);
        }
    }

    pub(super) fn drop_waiters(&mut self, index: usize) {
        self.partitions[index].waiters.clear();
    }

    pub(super) fn maintain(&mut self) {
        for broker in 0..BROKER_COUNT {
            if self.now_ms > self.polls[broker].1 + STREAM_SILENCE_MS_MAX {
                self.poll(broker, None);
            }
        }
        (0..PARTITION_COUNT).for_each(|index| self.ask_about_open(index));
        self.within(400, Event::Maintain);
    }

    pub(super) fn poll(&mut self, broker: usize, stream: Option<Ticket>) {
        let poll = self.polls[broker].0 + 1;
        self.polls[broker] = (poll, self.now_ms);
        let call = Call::PollMarkers { broker: NodeId(broker as i32), stream };
        self.within(8, Event::Call(Caller::Poller { broker, poll }, Box::new(call)));
    }

    /// Asks about every open transaction, however young: safety must not depend on its age.
    pub(super) fn ask_about_open(&mut self, index: usize) {
        let partition = &self.partitions[index];
        let questions = partition.producers.open_transactions().map(|(first_offset, ProducerId(producer_id))| {
            let gate = partition.gate(producer_id);
            Question { partition: index, leader_epoch: partition.leader_epoch, producer_id, first_offset, gate }
        });
        for question in questions.collect::<Vec<_>>() {
            self.transmit(Event::Resolve(question));
        }
    }

    pub(super) fn resolve(&mut self, question: Question) {
        let open = OpenTransaction {
            partition: Some(address(question.partition)),
            producer_id: question.producer_id,
            producer_epoch: question.gate.epoch.0.into(),
            last_marker_number: question.gate.last_marker_number,
        };
        if let Some(marker) = queries::resolve(self.coordinator.state(), &open).marker {
            self.transmit(Event::Resolved(question, marker));
        }
    }

    pub(super) fn write_resolution(&mut self, question: Question, marker: &TransactionMarker) {
        let partition = &mut self.partitions[question.partition];
        if partition.leader_epoch == question.leader_epoch
            && let Some(stamp) = partition.gate(marker.producer_id).resolution(&question.gate, stamp_of(marker))
        {
            partition.append_marker(marker, stamp);
            if let Some(first) = partition.log[question.first_offset.0 as usize].1.filter(|_| marker.commit) {
                self.checker.resolved_as_committed(first);
            }
            self.within(REPLICATION_MS_MAX, Event::Replicate { partition: question.partition });
        }
    }

    fn send_when_committed(&mut self, index: usize, event: Event) {
        let partition = &mut self.partitions[index];
        partition.waiters.push((partition.log.len(), event));
        self.within(REPLICATION_MS_MAX, Event::Replicate { partition: index });
    }

    fn refuse(&mut self, batch: Batch) {
        self.transmit(Event::Response(batch.request, Outcome::Refused(error(ErrorCode::TransactionAbortable, ""))));
    }
}

pub(super) fn address(partition: usize) -> TransactionPartition {
    TransactionPartition { topic_id: id_bytes(TOPIC_ID), partition: partition as i32 }
}

fn stamp_of(marker: &TransactionMarker) -> MarkerStamp {
    MarkerStamp { epoch: epoch_of(marker.producer_epoch), number: marker.transaction_number }
}

fn epoch_of(epoch: i32) -> ProducerEpoch {
    ProducerEpoch(i16::try_from(epoch).expect("the coordinator keeps epochs within 16 bits"))
}

static CONFIG: LazyLock<LogConfig> = LazyLock::new(LogConfig::default);
const REPLICATION_MS_MAX: u64 = 20;
const STREAM_SILENCE_MS_MAX: u64 = 1_100;
