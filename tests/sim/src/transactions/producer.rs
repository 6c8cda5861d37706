//! Transactional producers of both protocols. Several processes may use one transactional id at once.

use std::collections::VecDeque;

use thalweg_coordinator::registry::outcome::Outcome;
use thalweg_coordinator::session::events::Call;
use thalweg_model::ErrorCode;
use thalweg_proto::v1::transaction_command::Action;
use thalweg_proto::v1::{
    AbortTransactionRequest, AddToTransactionRequest, CommitOffset, EndTransactionRequest, GroupCommit,
    InitTransactionsRequest, StageOffsetsRequest, TransactionalProducer,
};

use super::coordinator::{Caller, TOPIC};
use super::partition::{Batch, address};
use super::{Event, PARTITION_COUNT, Scenario};

pub(super) struct Producer {
    identity: Identity,
    /// KIP-890.
    is_v2: bool,
    /// The first is in progress. Empty once the process has ended.
    steps: VecDeque<Step>,
    step_number: u64,
    is_sent: bool,
    transaction: usize,
    sequences: [i32; PARTITION_COUNT],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Identity {
    /// The transactional id.
    pub id: usize,
    pub producer_id: i64,
    pub epoch: i32,
}

/// Shared by a request and its retries.
#[derive(Clone, Copy, Debug)]
pub(super) struct RequestId {
    producer: usize,
    step_number: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    Init,
    AddPartition(usize),
    Produce(usize),
    AddOffsets,
    Stage,
    End { commit: bool },
}

impl Identity {
    fn new(id: usize) -> Identity {
        Identity { id, producer_id: -1, epoch: -1 }
    }

    pub(super) fn to_proto(self) -> TransactionalProducer {
        TransactionalProducer {
            transactional_id: self.id.to_string(),
            producer_id: self.producer_id,
            producer_epoch: self.epoch,
        }
    }
}

impl Scenario<'_> {
    /// Earlier processes with this id continue as zombies.
    pub(super) fn start_producer(&mut self, id: usize) {
        self.producers.push(Producer {
            identity: Identity::new(id),
            is_v2: self.rng.chance(500),
            steps: VecDeque::from([Step::Init]),
            step_number: 0,
            is_sent: false,
            transaction: 0,
            sequences: Default::default(),
        });
        self.schedule_step(self.producers.len() - 1);
    }

    pub(super) fn crash_producers(&mut self, id: usize) {
        self.note(format_args!("the producers of id {id} crash"));
        self.producers
            .iter_mut()
            .filter(|producer| producer.identity.id == id)
            .for_each(|producer| producer.steps.clear());
        self.within(1_000, Event::StartProducer { id });
    }

    pub(super) fn abort_as_operator(&mut self, id: usize) {
        let abort = Action::Abort(AbortTransactionRequest { producer: Some(Identity::new(id).to_proto()) });
        self.transmit(Event::Call(Caller::Nobody, Box::new(Call::Transaction(abort))));
    }

    /// In the older protocol, no server can tell a late EndTxn or TxnOffsetCommit from one of the next transaction in the same
    /// epoch (KIP-890). The network drops those.
    pub(super) fn is_unfenceable(&self, request: RequestId, call: &Call) -> bool {
        let producer = &self.producers[request.producer];
        let Call::Transaction(
            Action::End(EndTransactionRequest { producer: Some(sender), .. })
            | Action::Stage(StageOffsetsRequest { producer: Some(sender), .. }),
        ) = call
        else {
            return false;
        };
        !producer.is_v2
            && producer.step_number != request.step_number
            && sender.producer_epoch == producer.identity.epoch
    }

    pub(super) fn send_request(&mut self, request: RequestId) {
        let Some(step) = self.step_of(request) else { return };
        let is_retry = std::mem::replace(&mut self.producers[request.producer].is_sent, true);
        if is_retry && matches!(step, Step::Produce(_) | Step::Stage) && !self.is_healed() && self.rng.chance(300) {
            return self.abandon_transaction(request.producer);
        }
        self.after(RETRY_MS, Event::Send(request));
        let Producer { identity, is_v2, transaction, sequences, .. } = self.producers[request.producer];
        let (producer, group_id) = (Some(identity.to_proto()), identity.id.to_string());
        let action = match step {
            Step::Produce(partition) => {
                let batch = Batch {
                    request,
                    identity,
                    partition,
                    sequence: sequences[partition],
                    transaction,
                    verify_only: !is_v2,
                };
                return self.transmit(Event::Produce(batch));
            }
            Step::Init => Action::Init(InitTransactionsRequest {
                producer,
                timeout_ms: TIMEOUT_MS,
                timeout_ms_max: TIMEOUT_MS,
                expiration_ms: i64::MAX,
            }),
            Step::AddPartition(index) => Action::Add(AddToTransactionRequest {
                producer,
                partitions: vec![address(index)],
                ..Default::default()
            }),
            Step::AddOffsets => {
                Action::Add(AddToTransactionRequest { producer, group_id: Some(group_id), ..Default::default() })
            }
            Step::Stage => {
                let offsets =
                    vec![CommitOffset { topic: TOPIC.to_owned(), offset: transaction as i64, ..Default::default() }];
                let commit = Some(GroupCommit { group_id, generation_id: -1, offsets, ..GroupCommit::default() });
                Action::Stage(StageOffsetsRequest { producer, commit, adds_group: is_v2 })
            }
            Step::End { commit } => {
                if commit {
                    self.checker.commit_requested(transaction);
                }
                Action::End(EndTransactionRequest { producer, commit, bumps_epoch: is_v2 })
            }
        };
        self.transmit(Event::Call(Caller::Producer(request), Box::new(Call::Transaction(action))));
    }

    pub(super) fn receive_response(&mut self, request: RequestId, outcome: &Outcome) {
        let Some(step) = self.step_of(request) else { return };
        if let Outcome::Refused(refused) = outcome {
            if refused.code != i32::from(ErrorCode::ConcurrentTransactions.code()) {
                self.recover(request.producer, step);
            }
            return;
        }
        let producer = &mut self.producers[request.producer];
        if let Outcome::Producer(response) = outcome {
            let identity =
                Identity { producer_id: response.producer_id, epoch: response.producer_epoch, ..producer.identity };
            if std::mem::replace(&mut producer.identity, identity) != identity {
                producer.sequences = Default::default();
            }
        }
        match step {
            Step::Init => self.checker.initialized(producer.identity),
            Step::Produce(partition) => producer.sequences[partition] += 1,
            Step::End { commit: true } => self.checker.commit_acknowledged(producer.transaction),
            Step::End { commit: false } | Step::AddPartition(_) | Step::AddOffsets | Step::Stage => {}
        }
        producer.steps.pop_front();
        if self.checker.has_recovered(producer.identity.id) && self.rng.chance(500) {
            // The process ends at any step, and may leave its transaction to the timeout.
            producer.steps.clear();
            if self.rng.chance(200) {
                // No further request tells the new leader about this transaction.
                self.fail_over();
            }
            return;
        }
        if producer.steps.is_empty() {
            self.plan_transaction(request.producer, step);
        }
        self.schedule_step(request.producer);
    }

    fn plan_transaction(&mut self, index: usize, previous: Step) {
        let is_healed = self.is_healed();
        let producer = &mut self.producers[index];
        let (record_count, has_offset) = (1 + self.rng.index(3), self.rng.chance(500));
        for _ in 0..record_count {
            let partition = self.rng.index(PARTITION_COUNT);
            // Later in an epoch, such a write could precede the previous transaction's marker, and no server could tell.
            let forgets_to_add = previous == Step::Init && !is_healed && self.rng.chance(80);
            producer.steps.extend((!producer.is_v2 && !forgets_to_add).then_some(Step::AddPartition(partition)));
            producer.steps.push_back(Step::Produce(partition));
        }
        producer.steps.extend((has_offset && !producer.is_v2).then_some(Step::AddOffsets));
        producer.steps.extend(has_offset.then_some(Step::Stage));
        producer.steps.push_back(Step::End { commit: is_healed || self.rng.chance(700) });
        producer.transaction = self.checker.begin(producer.identity, record_count, has_offset, is_healed);
    }

    fn recover(&mut self, index: usize, failed: Step) {
        match failed {
            Step::Init => {
                self.producers[index].steps.clear();
                let id = self.producers[index].identity.id;
                if self.producers.iter().all(|other| other.identity.id != id || other.steps.is_empty()) {
                    self.start_producer(id);
                }
            }
            Step::End { .. } => {
                self.producers[index].steps = VecDeque::from([Step::Init]);
                self.schedule_step(index);
            }
            Step::AddPartition(_) | Step::Produce(_) | Step::AddOffsets | Step::Stage => {
                self.abandon_transaction(index)
            }
        }
    }

    /// Aborts while a request may be in flight. The older protocol then needs a new epoch (KIP-360).
    fn abandon_transaction(&mut self, index: usize) {
        let producer = &mut self.producers[index];
        producer.steps = VecDeque::from([Step::End { commit: false }]);
        producer.steps.extend((!producer.is_v2).then_some(Step::Init));
        self.schedule_step(index);
    }

    fn schedule_step(&mut self, index: usize) {
        let pause_ms_max = if !self.is_healed() && self.rng.chance(20) { 1_200 } else { 10 };
        let producer = &mut self.producers[index];
        (producer.step_number, producer.is_sent) = (producer.step_number + 1, false);
        let request = RequestId { producer: index, step_number: producer.step_number };
        self.within(pause_ms_max, Event::Send(request));
    }

    /// `None` if the producer no longer waits for this request.
    fn step_of(&self, request: RequestId) -> Option<Step> {
        let producer = &self.producers[request.producer];
        producer.steps.front().copied().filter(|_| producer.step_number == request.step_number)
    }
}

const RETRY_MS: u64 = 150;
const TIMEOUT_MS: i32 = 600;
