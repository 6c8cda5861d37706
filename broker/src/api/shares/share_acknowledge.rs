//! ShareAcknowledge (key 79, versions 1-2): responds once the acknowledgements are durable. It cannot open a session.

use thalweg_model::{ErrorCode, PartitionIndex, Refusal};
use thalweg_wire::messages::share_acknowledge::{PartitionData, ShareAcknowledgeTopicResponse};
use thalweg_wire::messages::{ShareAcknowledgeRequest, ShareAcknowledgeResponse};

use super::acknowledgements::{Exchange, check_acknowledged};
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::cluster::share_client::failure;
use crate::machine::share::sessions::{FINAL_EPOCH, INITIAL_EPOCH};

pub(crate) async fn handle(
    services: &Services,
    cx: &RequestContext,
    request: ShareAcknowledgeRequest,
) -> ShareAcknowledgeResponse {
    acknowledge(services, cx, request).await.unwrap_or_else(|Refusal { code, message }| ShareAcknowledgeResponse {
        error_code: code.code(),
        error_message: Some(message),
        ..Default::default()
    })
}

async fn acknowledge(
    services: &Services,
    cx: &RequestContext,
    request: ShareAcknowledgeRequest,
) -> Result<ShareAcknowledgeResponse, Refusal> {
    let mut exchange = Exchange::new(services, cx, request.group_id.as_deref(), request.member_id.as_deref())?;
    if request.share_session_epoch == INITIAL_EPOCH {
        return Err(failure(ErrorCode::InvalidShareSessionEpoch));
    }
    check_acknowledged(request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| (topic.topic_id, PartitionIndex(partition.partition_index)))
    }))?;
    exchange.advance_session(request.share_session_epoch, |_| ())?;
    for topic in &request.topics {
        for partition in &topic.partitions {
            let id = (topic.topic_id, PartitionIndex(partition.partition_index));
            exchange.acknowledge(id, &partition.acknowledgement_batches, request.is_renew_ack);
        }
    }
    if request.share_session_epoch == FINAL_EPOCH {
        services.queues.end_session(&exchange.member);
    }
    let response = exchange.respond().await;
    let topics = response.responses.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|partition| PartitionData {
            partition_index: partition.partition_index,
            error_code: partition.acknowledge_error_code,
            error_message: partition.acknowledge_error_message,
            current_leader: partition.current_leader,
        });
        ShareAcknowledgeTopicResponse { topic_id: topic.topic_id, partitions: partitions.collect() }
    });
    Ok(ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms: response.acquisition_lock_timeout_ms,
        responses: topics.collect(),
        node_endpoints: response.node_endpoints,
        ..Default::default()
    })
}
