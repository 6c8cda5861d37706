//! Confirms with the coordinator that transactional batches belong to an open transaction (REPLICATION T1, KIP-890).
//!
//! Only a transaction's first batch in a partition needs the call. The connection reads no further request meanwhile, which
//! keeps its batches in order.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_model::ErrorCode;
use thalweg_model::collect::CollectTree;
use thalweg_proto::v1;

use crate::api::group_gateway::code_and_message;
use crate::api::services::Services;
use crate::cluster::txn_client;
use crate::partition::ack::AppendOutcome;
use crate::partition::txn_write::{TxnBatch, TxnWrite};
use crate::partition::worker::Append;
use crate::partition::writer::{PartitionWriter, linked_refusal};

/// The batches of one producer that share a call.
struct Call {
    first: TxnBatch,
    /// Each with its position among the appends.
    partitions: Vec<(usize, v1::TransactionPartition)>,
}

/// Returns the appends that may proceed, in order, and answers the others.
pub(crate) async fn verify(services: &Services, appends: Vec<Append>) -> Vec<Append> {
    let (mut calls, mut refused) = (BTreeMap::new(), Vec::new());
    for (position, append) in appends.iter().enumerate() {
        let Some(TxnWrite::Batch(batch)) = append.ack.transactional.as_deref() else { continue };
        let (partition, asked) = (&append.partition, batch.clone());
        // If the replica is gone, the append reports it.
        let start =
            move |writer: &mut PartitionWriter| (!writer.is_linked()).then(|| writer.start_verification(&asked));
        let is_needed = services.workers().ask_inline(partition, start).await;
        if is_needed == Ok(None) {
            refused.push((position, Err(linked_refusal())));
        } else if is_needed == Ok(Some(true)) {
            let key = (Arc::clone(&batch.transactional_id), batch.producer_id, batch.epoch, batch.produce_version);
            let call = calls.entry(key).or_insert_with(|| Call { first: batch.clone(), partitions: Vec::new() });
            call.partitions.push((position, txn_client::partition(partition.topic_id, partition.index)));
        }
    }
    let results = join_all(calls.into_values().map(|call| call.run(services))).await;
    let mut results: BTreeMap<_, _> = results.into_iter().flatten().chain(refused).collect_tree();
    let mut verified = Vec::with_capacity(appends.len());
    for (position, mut append) in appends.into_iter().enumerate() {
        match results.remove(&position).transpose() {
            Ok(number) => {
                if let Some(TxnWrite::Batch(batch)) = append.ack.transactional.as_deref_mut() {
                    batch.verified_number = number;
                }
                verified.push(append);
            }
            Err(outcome) => append.ack.answer(outcome),
        }
    }
    verified
}

impl Call {
    /// The transaction's number or the refusal, for each position.
    async fn run(self, services: &Services) -> Vec<(usize, Result<i32, AppendOutcome>)> {
        let response = self.send(services).await;
        let result = |partition| match &response {
            Ok((number, missing)) if !missing.contains(partition) => Ok(*number),
            Ok(_) if self.first.adds_partition() => Err(self.refusal(ErrorCode::UnknownTopicOrPartition, None)),
            Ok(_) => {
                let message = "the partition is not in an open transaction; send AddPartitionsToTxn first";
                Err(self.refusal(ErrorCode::TransactionAbortable, Some(message.to_owned())))
            }
            Err(outcome) => Err(outcome.clone()),
        };
        self.partitions.iter().map(|(position, partition)| (*position, result(partition))).collect()
    }

    /// The transaction's number, and the partitions that are not in the transaction.
    async fn send(&self, services: &Services) -> Result<(i32, HashSet<v1::TransactionPartition>), AppendOutcome> {
        let batch = &self.first;
        let request = v1::AddToTransactionRequest {
            producer: txn_client::producer(batch.transactional_id.to_string(), batch.producer_id.0, batch.epoch.0),
            partitions: self.partitions.iter().map(|(_, partition)| partition.clone()).collect(),
            group_id: None,
            verify_only: !batch.adds_partition(),
        };
        let response = tokio::time::timeout(TIMEOUT, txn_client::add_to_transaction(services, request)).await;
        let response =
            response.unwrap_or(Err(ErrorCode::CoordinatorNotAvailable)).map_err(|code| self.refusal(code, None))?;
        match code_and_message(response.error.as_ref()) {
            (ErrorCode::None, _) => Ok((response.transaction_number, response.missing.into_iter().collect())),
            (code, message) => Err(self.refusal(code, message)),
        }
    }

    fn refusal(&self, code: ErrorCode, message: Option<String>) -> AppendOutcome {
        let message = message.unwrap_or_else(|| code.message().to_owned());
        let (code, message) = match code {
            ErrorCode::ConcurrentTransactions if self.first.adds_partition() => (code, message),
            // As Kafka: not every client retries these codes in a Produce response.
            ErrorCode::ConcurrentTransactions
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::NotCoordinator => {
                (ErrorCode::NotEnoughReplicas, format!("the transaction cannot be verified now: {message}"))
            }
            code => (code, message),
        };
        AppendOutcome::failed_because(code, message)
    }
}

/// Longer than the coordinator waits for markers, shorter than a shutdown waits for connections.
const TIMEOUT: Duration = Duration::from_secs(4);
