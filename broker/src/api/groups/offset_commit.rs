//! OffsetCommit (key 8, versions 0-10): stores a group's positions.
//!
//! - A partition that does not exist gets error 3. The request's other partitions are still committed.
//! - An error of the member (22, 25, 27, 82) is repeated for every partition. A missing group is error 69 from version 9
//!   on (KIP-848); earlier clients expect 22.
//! - Null metadata counts as empty.

use thalweg_inspect::reset::SEEK_GENERATION;
use thalweg_model::{ErrorCode, PartitionIndex};
use thalweg_proto::v1;
use thalweg_wire::messages::offset_commit::{
    OffsetCommitRequestPartition, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use thalweg_wire::messages::{OffsetCommitRequest, OffsetCommitResponse};

use super::member_request::MemberRequest;
use crate::api::access::audit;
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::cluster::rpc::kafka_code;
use crate::machine::image::Image;

pub(crate) async fn handle(
    services: &Services,
    cx: &RequestContext,
    request: OffsetCommitRequest,
) -> OffsetCommitResponse {
    let record = MemberRequest::begin(services, cx);
    let mut topics = outline(&services.next_image(), &request);
    let commit = forwarded(request, &topics);
    if !commit.offsets.is_empty() {
        let count = commit.offsets.len();
        let result = match commit.generation_id < 0 {
            true => audit::offsets::commit(services, cx, commit).await,
            false => services.groups.commit(commit).await,
        };
        let codes = match result {
            Ok(result) if result.errors.len() == count => {
                result.errors.iter().map(|error| kafka_code(Some(error))).collect()
            }
            Ok(_) => vec![ErrorCode::UnknownServerError; count],
            Err(code) => vec![code; count],
        };
        fill(&mut topics, codes);
    }

    record.committed(topics.iter().flat_map(|topic| &topic.partitions).any(|partition| partition.error_code != 0));
    OffsetCommitResponse { topics, ..Default::default() }
}

/// The response as far as the image decides it: error 3 for unknown partitions, and 0 for those left to the coordinator.
fn outline(image: &Image, request: &OffsetCommitRequest) -> Vec<OffsetCommitResponseTopic> {
    let partition = |topic: &str, partition_index: i32| {
        let exists = image.partition(topic, PartitionIndex(partition_index)).is_some();
        let code = if exists { ErrorCode::None } else { ErrorCode::UnknownTopicOrPartition };
        OffsetCommitResponsePartition { partition_index, error_code: code.code() }
    };
    let topics = request.topics.iter();
    topics
        .map(|topic| OffsetCommitResponseTopic {
            name: topic.name.clone(),
            partitions: topic.partitions.iter().map(|asked| partition(&topic.name, asked.partition_index)).collect(),
            ..Default::default()
        })
        .collect()
}

/// The commit for the coordinator: the offsets of the partitions that have no error in `outline`, in order.
fn forwarded(request: OffsetCommitRequest, outline: &[OffsetCommitResponseTopic]) -> v1::GroupCommit {
    let offset = |topic: &str, asked: OffsetCommitRequestPartition| v1::CommitOffset {
        topic: topic.to_owned(),
        partition: asked.partition_index,
        offset: asked.committed_offset,
        leader_epoch: asked.committed_leader_epoch,
        metadata: asked.committed_metadata.unwrap_or_default(),
    };

    let mut offsets = Vec::new();
    for (topic, answers) in request.topics.into_iter().zip(outline) {
        let undecided = topic.partitions.into_iter().zip(&answers.partitions);
        let undecided = undecided.filter(|(_, answer)| answer.error_code == ErrorCode::None.code());
        offsets.extend(undecided.map(|(asked, _)| offset(&topic.name, asked)));
    }

    let is_seek = request.generation_id_or_member_epoch == SEEK_GENERATION;
    v1::GroupCommit {
        group_id: request.group_id,
        generation_id: if is_seek { -1 } else { request.generation_id_or_member_epoch },
        member_id: request.member_id,
        instance_id: request.group_instance_id,
        offsets,
        user: None,
        is_seek,
    }
}

/// Puts the coordinator's codes into the partitions that have no error yet.
fn fill(topics: &mut [OffsetCommitResponseTopic], codes: Vec<ErrorCode>) {
    let open = topics.iter_mut().flat_map(|topic| &mut topic.partitions).filter(|partition| partition.error_code == 0);
    open.zip(codes).for_each(|(partition, code)| partition.error_code = code.code());
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::testing;
    use thalweg_wire::messages::offset_commit::OffsetCommitRequestTopic;

    /// Goal: one missing partition does not spoil the others. Method: 5 partitions of 2 topics, 2 of them missing.
    #[test]
    fn missing_partitions_are_answered_here_and_the_coordinators_codes_land_at_the_others() {
        let image = testing::image(&[("a", 2)]);
        let topic = |name: &str, partitions: &[i32]| OffsetCommitRequestTopic {
            name: name.into(),
            partitions: partitions
                .iter()
                .map(|index| OffsetCommitRequestPartition {
                    partition_index: *index,
                    committed_metadata: None,
                    ..Default::default()
                })
                .collect(),
            ..Default::default()
        };
        let request =
            OffsetCommitRequest { topics: vec![topic("b", &[0]), topic("a", &[0, 2, 1, -1])], ..Default::default() };
        let mut topics = outline(&image, &request);
        let commit = forwarded(request, &topics);
        let sent: Vec<_> = commit.offsets.iter().map(|offset| (offset.topic.as_str(), offset.partition)).collect();
        assert_eq!(sent, [("a", 0), ("a", 1)]);
        assert!(commit.offsets.iter().all(|offset| offset.metadata.is_empty() && offset.leader_epoch == -1));
        fill(&mut topics, vec![ErrorCode::None, ErrorCode::RebalanceInProgress]);
        let codes: Vec<Vec<i16>> = topics
            .iter()
            .map(|topic| topic.partitions.iter().map(|partition| partition.error_code).collect())
            .collect();
        assert_eq!(codes, [vec![3], vec![0, 3, 27, 3]]);
    }
}
