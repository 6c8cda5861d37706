//! ConsumerGroupDescribe (key 69, versions 0-1): state, members and assignments of consumer groups (KIP-848).
//!
//! A missing group, or one of another type, is error 69. Clients then try DescribeGroups.

use std::collections::BTreeSet;

use thalweg_model::ErrorCode;
use thalweg_proto::v1;
use thalweg_wire::messages::consumer_group_describe::{Assignment, DescribedGroup, Member, TopicPartitions};
use thalweg_wire::messages::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse};

use crate::api::authorized_operations::{GROUP_OPERATIONS, if_requested};
use crate::api::group_gateway::code_and_message;
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::machine::image::Image;

pub(crate) async fn handle(
    services: &Services,
    _: &RequestContext,
    request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let operations = if_requested(GROUP_OPERATIONS, request.include_authorized_operations);
    // Once each, so that a small request cannot ask for many copies of a large group.
    let (mut ids, mut seen) = (request.group_ids, BTreeSet::new());
    ids.retain(|id| seen.insert(id.clone()));
    let response = services.consumers.describe(ids.clone()).await;
    let image = services.next_image();
    let groups = match response {
        Ok(response) => response.groups.into_iter().map(|group| described(&image, group, operations)).collect(),
        Err(code) => ids.into_iter().map(|id| failed(id, code, None)).collect(),
    };
    ConsumerGroupDescribeResponse { groups, ..Default::default() }
}

fn described(image: &Image, group: v1::DescribedConsumerGroup, authorized_operations: i32) -> DescribedGroup {
    if group.group_id.is_empty() {
        return failed(group.group_id, ErrorCode::InvalidGroupId, None);
    }
    if let (code, Some(message)) = code_and_message(group.error.as_ref()) {
        return failed(group.group_id, code, Some(format!("{message:.1000}")));
    }
    let assignor_name = group.assignor().name().to_owned();
    let members = group.members.into_iter().map(|(member_id, member)| {
        let profile = member.profile.unwrap_or_default();
        let subscription = group.subscriptions.get(&member.subscription);
        Member {
            member_id,
            member_epoch: member.epoch,
            member_type: i8::from(profile.classic.is_none()),
            instance_id: profile.instance_id,
            rack_id: profile.rack,
            client_id: profile.client_id,
            client_host: profile.client_host,
            subscribed_topic_names: subscription.map(|own| own.topics.clone()).unwrap_or_default(),
            subscribed_topic_regex: subscription.map(|own| own.pattern.clone()),
            assignment: named(image, member.assigned),
            target_assignment: named(image, member.target),
        }
    });
    DescribedGroup {
        members: members.collect(),
        group_id: group.group_id,
        group_state: group.state,
        group_epoch: group.epoch,
        assignment_epoch: group.assignment_epoch,
        assignor_name,
        authorized_operations,
        ..Default::default()
    }
}

/// Leaves out deleted topics.
fn named(image: &Image, sets: Vec<v1::PartitionSet>) -> Assignment {
    let topics = sets.into_iter().filter_map(|set| {
        let topic = image.topic_by_id(set.topic_id())?;
        Some(TopicPartitions { topic_id: topic.id, topic_name: topic.name.to_string(), partitions: set.partitions })
    });
    Assignment { topic_partitions: topics.collect() }
}

fn failed(group_id: String, code: ErrorCode, error_message: Option<String>) -> DescribedGroup {
    DescribedGroup { group_id, error_code: code.code(), error_message, ..Default::default() }
}
