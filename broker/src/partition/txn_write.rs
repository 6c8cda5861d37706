//! The transactional part of an append.

use std::sync::Arc;

use bytes::Bytes;
use thalweg_model::{ErrorCode, LeaderEpoch, Offset, ProducerEpoch, ProducerId};

use super::ack::{Acks, AppendOutcome};
use super::partitions::Partition;
use super::writer::{Append, RequiredAcks};
use crate::machine::transactions::gate::{MarkerStamp, TxnGate};
use crate::transport::request_budget::BudgetShare;

#[derive(Debug)]
pub(crate) enum TxnWrite {
    Batch(TxnBatch),
    Marker(TxnMarker),
}

/// A producer's transactional batch.
#[derive(Clone, Debug)]
pub(crate) struct TxnBatch {
    pub transactional_id: Arc<str>,
    pub producer_id: ProducerId,
    pub epoch: ProducerEpoch,
    pub base_sequence: i32,
    pub produce_version: i16,
    /// The transaction's number, if the coordinator has confirmed this partition.
    pub verified_number: Option<i32>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct TxnMarker {
    pub producer_id: ProducerId,
    pub stamp: MarkerStamp,
    pub commit: bool,
    /// The hanging transaction that this marker ends.
    pub resolves: Option<OpenTransaction>,
}

/// A transaction without a marker, as a leader found it in its log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OpenTransaction {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
    pub gate: TxnGate,
    pub leader_epoch: LeaderEpoch,
}

impl TxnBatch {
    /// Whether the producer uses KIP-890's second version: Produce adds the partition, and each transaction has a new epoch.
    pub(crate) fn adds_partition(&self) -> bool {
        self.produce_version >= 12
    }
}

impl TxnMarker {
    /// The append for a worker, and its outcome. The writer encodes the batch.
    pub(crate) fn append_to(self, partition: Arc<Partition>) -> (Append, impl Future<Output = AppendOutcome>) {
        let (acks, mut one) = Acks::new(1);
        let mut ack = one.next().expect("one acknowledgement was requested");
        ack.transactional = Some(Box::new(TxnWrite::Marker(self)));
        let (required, memory) = (RequiredAcks::All, Arc::new(BudgetShare::empty()));
        let outcome = async move {
            std::future::poll_fn(|context| acks.poll_done(context)).await;
            acks.take(ErrorCode::RequestTimedOut).remove(0)
        };
        (Append { partition, batch: Bytes::new(), record_count: 0, required, ack, memory }, outcome)
    }
}
