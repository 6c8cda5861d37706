//! AddPartitionsToTxn (key 24, versions 0-3): adds partitions to a transaction, and starts it if necessary.
//!
//! If a partition does not exist (3), the others are not added (55). Versions 4 and 5 are used only between Kafka's brokers.

use std::collections::HashSet;
use std::sync::Arc;

use thalweg_model::{ErrorCode, PartitionIndex};
use thalweg_proto::v1;
use thalweg_wire::messages::add_partitions_to_txn::{AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult};
use thalweg_wire::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};

use super::errors::{check, for_version};
use crate::api::context::RequestContext;
use crate::api::services::Services;
use crate::cluster::txn_client;
use crate::machine::image::Image;

pub async fn handle(
    services: &Services,
    cx: &RequestContext,
    request: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    let image = Arc::clone(&services.next_image());
    let added = add(services, &image, &request).await;
    let result = |topic: &str, partition_index: i32| {
        let code = match (find(&image, topic, partition_index), &added) {
            (Some(_), Err(code)) => for_version(cx.header.api_key, cx.version(), *code),
            (Some(partition), Ok(missing)) if !missing.contains(&partition) => ErrorCode::None,
            _ => ErrorCode::UnknownTopicOrPartition,
        };
        AddPartitionsToTxnPartitionResult { partition_index, partition_error_code: code.code() }
    };
    let topics = request.v3_and_below_topics.into_iter().map(|topic| AddPartitionsToTxnTopicResult {
        results_by_partition: topic.partitions.iter().map(|index| result(&topic.name, *index)).collect(),
        name: topic.name,
    });
    AddPartitionsToTxnResponse { results_by_topic_v3_and_below: topics.collect(), ..Default::default() }
}

/// Returns the partitions that the coordinator does not know.
async fn add(
    services: &Services,
    image: &Image,
    request: &AddPartitionsToTxnRequest,
) -> Result<HashSet<v1::TransactionPartition>, ErrorCode> {
    let mut partitions = HashSet::new();
    for topic in &request.v3_and_below_topics {
        for index in &topic.partitions {
            partitions.insert(find(image, &topic.name, *index).ok_or(ErrorCode::OperationNotAttempted)?);
        }
    }
    let id = request.v3_and_below_transactional_id.clone();
    let forwarded = v1::AddToTransactionRequest {
        producer: txn_client::producer(id, request.v3_and_below_producer_id, request.v3_and_below_producer_epoch),
        partitions: partitions.into_iter().collect(),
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
