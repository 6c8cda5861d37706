//! The state transitions of one transactional id, and the records that they produce.

use thalweg_model::{ErrorCode, Timestamp, mutant};
use thalweg_proto::v1::record::Kind;
use thalweg_proto::v1::transactional_id_record::Phase;
use thalweg_proto::v1::{
    KafkaError, LatestTransaction, OffsetRecord, PreviousProducer, ProducerIdsRecord, ProducerResponse, Record,
    TransactionalIdRecord,
};

use super::table::partition_record;
use super::{Decision, concurrent};
use crate::registry::outcome::Outcome;
use crate::registry::state::State;
use crate::registry::{error, offsets, ok};

/// A working copy of one transactional id. Dropping it changes nothing.
pub(super) struct Change<'a> {
    state: &'a State,
    time: Timestamp,
    pub id: TransactionalIdRecord,
    records: Vec<Record>,
}

impl<'a> Change<'a> {
    pub(super) fn new(state: &'a State, time: Timestamp, id: TransactionalIdRecord) -> Change<'a> {
        Change { state, time, id, records: Vec::new() }
    }

    pub(super) fn push(&mut self, kind: Kind) {
        self.records.push(Record { kind: Some(kind) });
    }

    /// The open transaction. Starts one if there is none.
    pub(super) fn open(&mut self) -> Result<&mut LatestTransaction, KafkaError> {
        match self.id.phase() {
            Phase::Ongoing => return Ok(self.id.latest.get_or_insert_default()),
            Phase::PrepareCommit | Phase::PrepareAbort => return Err(concurrent()),
            Phase::Empty | Phase::CompleteCommit | Phase::CompleteAbort => {}
        }
        let before = self.latest_of_producer();
        let Some(number) = before.map_or(0, |latest| latest.number).checked_add(1) else {
            let message = "the producer id has run 2,147,483,647 transactions; initialize the producer again";
            return Err(error(ErrorCode::InvalidProducerIdMapping, message));
        };
        self.id.set_phase(Phase::Ongoing);
        self.id.previous = None;
        Ok(self.id.latest.insert(LatestTransaction {
            producer_id: self.id.producer_id,
            marker_epoch: self.id.producer_epoch,
            number,
            started_at_ms: self.time.0,
            accepts_offsets: false,
            aborted_number: before.map_or(-1, |latest| latest.aborted_number),
            aborted_epoch: before.map_or(-1, |latest| latest.aborted_epoch),
        }))
    }

    /// Decides the open transaction, and commits its offsets in the same step (REPLICATION T5).
    pub(super) fn commit(&mut self) {
        self.id.set_phase(Phase::PrepareCommit);
        self.unstage(!mutant!("txn-commit-offsets"));
    }

    pub(super) fn abort(&mut self) {
        self.id.set_phase(Phase::PrepareAbort);
        let latest = self.id.latest.get_or_insert_default();
        (latest.aborted_number, latest.aborted_epoch) = (latest.number, latest.marker_epoch);
        self.unstage(mutant!("txn-abort-offsets"));
    }

    /// Aborts without the producer's request. The bump keeps it from committing the rest as a transaction of its own.
    pub(super) fn time_out(&mut self) {
        self.abort();
        if !mutant!("txn-timeout-bump") {
            self.bump_epoch();
            self.id.previous.get_or_insert_default().timed_out = true;
        }
    }

    /// Fences the current epoch (REPLICATION T2). The markers of a transaction that was just decided carry the bump.
    pub(super) fn bump_epoch(&mut self) {
        self.remember_producer();
        self.id.producer_epoch += 1;
        if super::is_ending(&self.id) {
            self.id.latest.get_or_insert_default().marker_epoch = self.id.producer_epoch;
        }
        let has_few_numbers = self.latest_of_producer().is_some_and(|latest| latest.number > i32::MAX / 2);
        if self.id.producer_epoch > PRODUCER_EPOCH_MAX || has_few_numbers {
            self.take_new_producer_id();
        }
    }

    /// Lets a retry with the current id and epoch find their successors.
    pub(super) fn remember_producer(&mut self) {
        let TransactionalIdRecord { producer_id, producer_epoch, .. } = self.id;
        self.id.previous = Some(PreviousProducer { producer_id, producer_epoch, timed_out: false });
    }

    /// At most once in a change.
    pub(super) fn take_new_producer_id(&mut self) {
        (self.id.producer_id, self.id.producer_epoch) = (self.state.next_producer_id(), 0);
        self.push(Kind::ProducerIds(ProducerIdsRecord { next_producer_id: self.id.producer_id + 1 }));
    }

    pub(super) fn complete(&mut self) {
        let is_commit = self.id.phase() == Phase::PrepareCommit;
        self.id.set_phase(if is_commit { Phase::CompleteCommit } else { Phase::CompleteAbort });
        let producer_id = self.id.latest.unwrap_or_default().producer_id;
        for key in self.state.transactions().partitions_of(producer_id) {
            self.push(partition_record(producer_id, key, true));
        }
    }

    pub(super) fn finish(mut self, outcome: Outcome) -> Decision {
        if self.state.transactions().by_id(&self.id.transactional_id) != Some(&self.id) {
            self.id.updated_at_ms = self.time.0;
            self.records.push(Record { kind: Some(Kind::TransactionalId(self.id)) });
        }
        (outcome, self.records)
    }

    pub(super) fn finish_with_producer(self) -> Decision {
        let TransactionalIdRecord { producer_id, producer_epoch, .. } = self.id;
        self.finish(Outcome::Producer(ProducerResponse { error: Some(ok()), producer_id, producer_epoch }))
    }

    fn latest_of_producer(&self) -> Option<LatestTransaction> {
        self.id.latest.filter(|latest| latest.producer_id == self.id.producer_id)
    }

    fn unstage(&mut self, commits: bool) {
        let all = self.state.transactions().staged();
        for staged in all.of_producer(self.id.producer_id) {
            let offset = &staged.offset;
            if commits && offsets::has_topic(self.state, offset) {
                self.records.extend(all.removals(&offset.group_id, &offset.topic, offset.partition, staged.order));
                self.push(Kind::Offset(OffsetRecord { committed_at_ms: self.time.0, ..offset.clone() }));
            } else {
                self.records.push(staged.removal(self.id.producer_id));
            }
        }
    }
}

/// The highest that a producer gets. One more is left for the markers that fence it.
const PRODUCER_EPOCH_MAX: i32 = i16::MAX as i32 - 1;
