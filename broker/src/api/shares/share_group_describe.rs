//! ShareGroupDescribe (key 77, version 1): the members of share groups. A group that is named twice is described once.

use std::collections::HashSet;

use thalweg_model::Refusal;
use thalweg_proto::v1;
use thalweg_wire::messages::share_group_describe::{Assignment, DescribedGroup, Member, TopicPartitions};
use thalweg_wire::messages::{ShareGroupDescribeRequest, ShareGroupDescribeResponse};

use super::topic_id;
use crate::api::authorized_operations::{GROUP_OPERATIONS, if_requested};
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::cluster::share_client;

pub(crate) async fn handle(
    services: &Services,
    _: &RequestContext,
    mut request: ShareGroupDescribeRequest,
) -> ShareGroupDescribeResponse {
    let mut seen = HashSet::new();
    request.group_ids.retain(|id| seen.insert(id.clone()));
    let (mut groups, mut outage) = (Vec::new(), None::<Refusal>);
    for group_id in request.group_ids {
        let result = match outage {
            Some(failure) => Err(failure),
            None => share_client::describe(services, v1::ShareGroupRequest { group_id: group_id.clone() }).await,
        };
        outage = result.as_ref().err().filter(|refusal| refusal.code.is_retriable()).cloned();
        groups.push(match result {
            Ok(group) => DescribedGroup {
                group_id,
                group_state: group.state,
                group_epoch: group.epoch,
                assignment_epoch: group.epoch,
                assignor_name: "simple".to_owned(),
                members: group.members.into_iter().map(member).collect(),
                authorized_operations: if_requested(GROUP_OPERATIONS, request.include_authorized_operations),
                ..Default::default()
            },
            Err(Refusal { code, message }) => {
                DescribedGroup { group_id, error_code: code.code(), error_message: Some(message), ..Default::default() }
            }
        });
    }
    ShareGroupDescribeResponse { groups, ..Default::default() }
}

fn member(described: v1::DescribedShareMember) -> Member {
    let record = described.member.unwrap_or_default();
    let topics = described.assignment.into_iter().map(|topic| TopicPartitions {
        topic_id: topic_id(&topic.topic_id),
        topic_name: topic.topic,
        partitions: topic.partitions,
    });
    Member {
        member_id: record.member_id,
        rack_id: record.rack,
        member_epoch: described.member_epoch,
        client_id: record.client_id,
        client_host: record.client_host,
        subscribed_topic_names: record.topics,
        assignment: Assignment { topic_partitions: topics.collect() },
    }
}
