//! AddPartitionsToTxn (key 24, versions 0-5): adds partitions to a transaction, and starts it if necessary.
//!
//! - If a partition does not exist (3), the others are not added (55).
//! - Versions 4 and 5 take several transactions, and can verify without adding (KIP-890). Only Kafka's brokers need them, but
//!   tools tell the release of Kafka by them.

use std::collections::HashSet;
use std::sync::Arc;

use thalweg_model::{ErrorCode, PartitionIndex};
use thalweg_proto::v1;
use thalweg_wire::messages::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
    AddPartitionsToTxnTransaction,
};
use thalweg_wire::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};

use super::outcome::check;
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::cluster::txn_client;
use crate::machine::image::Image;

pub(crate) async fn handle(
    services: &Services,
    cx: &RequestContext,
    request: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    let mut response = AddPartitionsToTxnResponse::default();
    if cx.version() < BATCH_VERSION_MIN {
        let transaction = AddPartitionsToTxnTransaction {
            transactional_id: request.v3_and_below_transactional_id,
            producer_id: request.v3_and_below_producer_id,
            producer_epoch: request.v3_and_below_producer_epoch,
            verify_only: false,
            topics: request.v3_and_below_topics,
        };
        response.results_by_topic_v3_and_below = answer(services, transaction).await.topic_results;
    } else if request.transactions.len() > TRANSACTIONS_MAX {
        response.error_code = ErrorCode::InvalidRequest.code();
    } else {
        for transaction in request.transactions {
            response.results_by_transaction.push(answer(services, transaction).await);
        }
    }
    response
}

async fn answer(services: &Services, transaction: AddPartitionsToTxnTransaction) -> AddPartitionsToTxnResult {
    let image = Arc::clone(&services.next_image());
    let added = add(services, &image, &transaction).await;
    let result = |topic: &str, partition_index: i32| {
        let code = match (find(&image, topic, partition_index), &added) {
            (Some(_), Err(code)) => *code,
            (Some(partition), Ok(missing)) if !missing.contains(&partition) => ErrorCode::None,
            (Some(_), Ok(_)) if transaction.verify_only => ErrorCode::TransactionAbortable,
            _ => ErrorCode::UnknownTopicOrPartition,
        };
        AddPartitionsToTxnPartitionResult { partition_index, partition_error_code: code.code() }
    };
    let topics = transaction.topics.into_iter().map(|topic| AddPartitionsToTxnTopicResult {
        results_by_partition: topic.partitions.iter().map(|index| result(&topic.name, *index)).collect(),
        name: topic.name,
    });
    AddPartitionsToTxnResult { topic_results: topics.collect(), transactional_id: transaction.transactional_id }
}

/// Returns the partitions that are not in the transaction afterwards.
async fn add(
    services: &Services,
    image: &Image,
    transaction: &AddPartitionsToTxnTransaction,
) -> Result<HashSet<v1::TransactionPartition>, ErrorCode> {
    let mut partitions = HashSet::new();
    for topic in &transaction.topics {
        for index in &topic.partitions {
            partitions.insert(find(image, &topic.name, *index).ok_or(ErrorCode::OperationNotAttempted)?);
        }
    }
    let id = transaction.transactional_id.clone();
    let forwarded = v1::AddToTransactionRequest {
        producer: txn_client::producer(id, transaction.producer_id, transaction.producer_epoch),
        partitions: partitions.into_iter().collect(),
        verify_only: transaction.verify_only,
        ..Default::default()
    };
    let response = txn_client::add_to_transaction(services, forwarded).await?;
    check(response.error.as_ref())?;
    Ok(response.missing.into_iter().collect())
}

fn find(image: &Image, topic: &str, index: i32) -> Option<v1::TransactionPartition> {
    let (topic, index) = (image.topic(topic)?, PartitionIndex(index));
    topic.partitions.contains_key(&index).then(|| txn_client::partition(topic.id, index))
}

const BATCH_VERSION_MIN: i16 = 4;
/// Each one is a call to the coordinators.
const TRANSACTIONS_MAX: usize = 100;
