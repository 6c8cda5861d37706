//! StreamsGroupDescribe (key 89, versions 0-1): topology, members and tasks of streams groups (KIP-1071).
//!
//! A missing group, or one of another type, is error 69. The message of a group that is not ready says why, beside error 0.

use std::collections::BTreeSet;

use thalweg_model::ErrorCode;
use thalweg_proto::v1;
use thalweg_wire::messages::streams_group_describe::{Assignment, DescribedGroup, Member};
use thalweg_wire::messages::streams_group_heartbeat::{KeyValue, TaskOffset};
use thalweg_wire::messages::{StreamsGroupDescribeRequest, StreamsGroupDescribeResponse};

use super::streams_group_heartbeat::{endpoint, task_ids};
use super::streams_topology;
use crate::api::authorized_operations::{GROUP_OPERATIONS, if_requested};
use crate::api::group_gateway::code_and_message;
use crate::api::request::RequestContext;
use crate::api::services::Services;

pub(crate) async fn handle(
    services: &Services,
    _: &RequestContext,
    request: StreamsGroupDescribeRequest,
) -> StreamsGroupDescribeResponse {
    let template = DescribedGroup {
        authorized_operations: if_requested(GROUP_OPERATIONS, request.include_authorized_operations),
        topology_description_status: if request.include_topology_description { NOT_STORED } else { 0 },
        assignor_name: Some("sticky".to_owned()),
        ..Default::default()
    };
    // Once each, so that a small request cannot ask for many copies of a large group.
    let (mut ids, mut seen) = (request.group_ids, BTreeSet::new());
    ids.retain(|id| seen.insert(id.clone()));
    let response = services.consumers.describe_streams(ids.clone()).await;
    let groups = match response {
        Ok(response) => response.groups.into_iter().map(|group| described(group, &template)).collect(),
        Err(code) => ids.into_iter().map(|id| failed(id, code, None)).collect(),
    };
    StreamsGroupDescribeResponse { groups, ..Default::default() }
}

fn described(group: v1::DescribedStreamsGroup, template: &DescribedGroup) -> DescribedGroup {
    if group.group_id.is_empty() {
        return failed(group.group_id, ErrorCode::InvalidGroupId, None);
    }
    if let (code, Some(message)) = code_and_message(group.error.as_ref()) {
        return failed(group.group_id, code, Some(format!("{message:.1000}")));
    }
    DescribedGroup {
        error_message: group.problem.filter(|_| !group.members.is_empty()).map(|problem| problem.detail),
        group_id: group.group_id,
        group_state: group.state,
        group_epoch: group.epoch,
        assignment_epoch: group.assignment_epoch,
        topology: group.topology.map(streams_topology::described),
        members: group.members.into_iter().map(member).collect(),
        ..template.clone()
    }
}

fn member(described: v1::DescribedStreamsMember) -> Member {
    let member = described.member.unwrap_or_default();
    let profile = member.profile.unwrap_or_default();
    let offset = |one: v1::StreamsTaskOffset| TaskOffset {
        subtopology_id: one.subtopology,
        partition: one.partition,
        offset: one.offset,
    };
    let assignment = |tasks: v1::StreamsTasks| Assignment {
        active_tasks: task_ids(tasks.active),
        standby_tasks: task_ids(tasks.standby),
        warmup_tasks: Vec::new(),
    };
    Member {
        member_id: described.member_id,
        member_epoch: member.epoch,
        instance_id: profile.instance_id,
        rack_id: profile.rack,
        client_id: profile.client_id,
        client_host: profile.client_host,
        topology_epoch: profile.topology_epoch,
        process_id: profile.process_id,
        user_endpoint: profile.endpoint.map(endpoint),
        client_tags: profile.tags.into_iter().map(|(key, value)| KeyValue { key, value }).collect(),
        task_offsets: described.offsets.into_iter().map(offset).collect(),
        task_end_offsets: described.end_offsets.into_iter().map(offset).collect(),
        assignment: assignment(member.assigned.unwrap_or_default()),
        target_assignment: assignment(member.target.unwrap_or_default()),
        is_classic: false,
    }
}

fn failed(group_id: String, code: ErrorCode, error_message: Option<String>) -> DescribedGroup {
    DescribedGroup { group_id, error_code: code.code(), error_message, ..Default::default() }
}

/// The status of a topology description (KIP-1331), as in Kafka without a plugin that stores them.
const NOT_STORED: i8 = 1;
