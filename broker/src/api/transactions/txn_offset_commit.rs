//! TxnOffsetCommit (key 28, versions 0-6): stores offsets that take effect when the transaction commits.
//!
//! - A partition that does not exist is error 3; the others are stored.
//! - Version 3 adds the group member (KIP-447). Version 5 needs no AddOffsetsToTxn (KIP-890).

use thalweg_model::{ErrorCode, PartitionIndex};
use thalweg_proto::v1;
use thalweg_wire::messages::txn_offset_commit::{
    TxnOffsetCommitRequestTopic, TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use thalweg_wire::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};

use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::cluster::rpc::kafka_code;
use crate::cluster::txn_client;
use crate::machine::image::Image;

pub(crate) async fn handle(
    services: &Services,
    cx: &RequestContext,
    request: TxnOffsetCommitRequest,
) -> TxnOffsetCommitResponse {
    let (mut topics, offsets) = split(&services.next_image(), request.topics);
    let count = offsets.len();
    if count == 0 {
        return TxnOffsetCommitResponse { topics, ..Default::default() };
    }
    let forwarded = v1::StageOffsetsRequest {
        producer: txn_client::producer(request.transactional_id, request.producer_id, request.producer_epoch),
        commit: Some(v1::GroupCommit {
            group_id: request.group_id,
            generation_id: request.generation_id_or_member_epoch,
            member_id: request.member_id,
            instance_id: request.group_instance_id,
            offsets,
            ..Default::default()
        }),
        adds_group: cx.version() >= 5,
    };
    let codes = match txn_client::stage_offsets(services, forwarded).await {
        Ok(result) if result.errors.len() == count => result.errors.iter().map(Some).map(kafka_code).collect(),
        Ok(_) => vec![ErrorCode::UnknownServerError; count],
        Err(code) => vec![code; count],
    };
    let partitions = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    for (partition, code) in partitions.filter(|partition| partition.error_code == 0).zip(codes) {
        partition.error_code = code.code();
    }
    TxnOffsetCommitResponse { topics, ..Default::default() }
}

/// The response with error 3 for unknown partitions, and the offsets of all other partitions in order.
fn split(
    image: &Image,
    asked: Vec<TxnOffsetCommitRequestTopic>,
) -> (Vec<TxnOffsetCommitResponseTopic>, Vec<v1::CommitOffset>) {
    let (mut topics, mut offsets) = (Vec::new(), Vec::new());
    for topic in asked {
        let mut partitions = Vec::new();
        for partition in topic.partitions {
            let partition_index = partition.partition_index;
            let exists = image.partition(&topic.name, PartitionIndex(partition_index)).is_some();
            let code = if exists { ErrorCode::None } else { ErrorCode::UnknownTopicOrPartition };
            partitions.push(TxnOffsetCommitResponsePartition { partition_index, error_code: code.code() });
            offsets.extend(exists.then(|| v1::CommitOffset {
                topic: topic.name.clone(),
                partition: partition_index,
                offset: partition.committed_offset,
                leader_epoch: partition.committed_leader_epoch,
                metadata: partition.committed_metadata.unwrap_or_default(),
            }));
        }
        topics.push(TxnOffsetCommitResponseTopic { name: topic.name, partitions, ..Default::default() });
    }
    (topics, offsets)
}
