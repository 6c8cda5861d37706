//! Authorization of share group requests. ShareFetch and ShareAcknowledge check each topic in their handlers.

use std::collections::HashMap;
use std::ops::ControlFlow::Continue;

use thalweg_model::ErrorCode;
use thalweg_model::acl::ResourceType::{Group, Topic};
use thalweg_wire::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequestTopic, AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use thalweg_wire::messages::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequestTopic, DeleteShareGroupOffsetsResponseTopic,
};
use thalweg_wire::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequestTopic, DescribeShareGroupOffsetsResponseGroup,
    DescribeShareGroupOffsetsResponsePartition, DescribeShareGroupOffsetsResponseTopic,
};
use thalweg_wire::messages::share_group_describe::DescribedGroup;
use thalweg_wire::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse,
    ShareGroupDescribeRequest, ShareGroupDescribeResponse, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};

use super::Access;
use super::guard::{Admission, Guarded, each, guard_whole, whole};
use crate::share::{dead_letter_topic, peers};

guard_whole! {
    ShareFetchRequest => ShareFetchResponse + error_message: Group, |request| request.group_id.as_deref().unwrap_or_default();
    ShareAcknowledgeRequest => ShareAcknowledgeResponse + error_message:
        Group, |request| request.group_id.as_deref().unwrap_or_default();
}

impl Access<'_> {
    /// A broker needs a follower's permission, not an ACL, to write to a dead-letter topic.
    pub(crate) fn produce_denial(&self, topic: &str) -> Option<ErrorCode> {
        if self.cx.client_id() == peers::CLIENT_ID
            && dead_letter_topic::is_enabled(&self.image, topic)
            && self.follower_denial().is_none()
        {
            return None;
        }
        self.denial(Topic, topic)
    }
}

impl Guarded for ShareGroupHeartbeatRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        let refuse = |error_code, resource_type| ShareGroupHeartbeatResponse {
            error_code,
            error_message: access.message(resource_type),
            ..Default::default()
        };
        whole(access.denial(Group, &self.group_id), |code| refuse(code, Group))?;
        let denial = self.subscribed_topic_names.iter().flatten().find_map(|name| access.denial(Topic, name));
        whole(denial, |code| refuse(code, Topic))
    }
}

impl Guarded for ShareGroupDescribeRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        let refuse = |id: &String| Some(refused_group(id, access.denial(Group, id)?));
        each(&mut self.group_ids, refuse, |groups| ShareGroupDescribeResponse { groups, ..Default::default() })
    }

    fn complete(access: &Access<'_>, response: &mut Self::Response, denied: Self::Response) {
        for group in &mut response.groups {
            access.restrict(&mut group.authorized_operations, Group, &group.group_id);
            let mut topics = group.members.iter().flat_map(|member| &member.subscribed_topic_names);
            if let Some(code) = topics.find_map(|name| access.denial(Topic, name)) {
                *group = refused_group(&group.group_id, code);
            }
        }
        response.groups.extend(denied.groups);
    }
}

fn refused_group(id: &str, code: ErrorCode) -> DescribedGroup {
    DescribedGroup { group_id: id.to_owned(), error_code: code.code(), ..Default::default() }
}

impl Guarded for DescribeShareGroupOffsetsRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        let mut groups = Vec::new();
        self.groups.retain(|group| {
            let denial = access.denial(Group, &group.group_id);
            let named = group.topics.iter().flatten().filter(|_| denial.is_none());
            groups.push(DescribeShareGroupOffsetsResponseGroup {
                group_id: group.group_id.clone(),
                topics: named.filter_map(|topic| refused_offsets(access, topic)).collect(),
                error_code: denial.map_or(0, ErrorCode::code),
                error_message: None,
            });
            denial.is_none()
        });
        Continue(DescribeShareGroupOffsetsResponse { groups, ..Default::default() })
    }

    fn complete(access: &Access<'_>, response: &mut Self::Response, denied: Self::Response) {
        let mut denied: HashMap<_, _> =
            denied.groups.into_iter().map(|group| (group.group_id.clone(), group)).collect();
        for group in &mut response.groups {
            group.topics.retain(|topic| access.allows(Topic, &topic.topic_name));
            group.topics.extend(denied.remove(&group.group_id).into_iter().flat_map(|denied| denied.topics));
        }
        response.groups.extend(denied.into_values());
    }
}

fn refused_offsets(
    access: &Access<'_>,
    topic: &DescribeShareGroupOffsetsRequestTopic,
) -> Option<DescribeShareGroupOffsetsResponseTopic> {
    let error_code = access.denial(Topic, &topic.topic_name)?.code();
    let partitions = topic.partitions.iter().map(|index| DescribeShareGroupOffsetsResponsePartition {
        partition_index: *index,
        start_offset: -1,
        error_code,
        ..Default::default()
    });
    let topic_name = topic.topic_name.clone();
    Some(DescribeShareGroupOffsetsResponseTopic { topic_name, partitions: partitions.collect(), ..Default::default() })
}

impl Guarded for AlterShareGroupOffsetsRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        let denial = access.denial(Group, &self.group_id);
        whole(denial, |error_code| AlterShareGroupOffsetsResponse { error_code, ..Default::default() })?;
        let refuse = |topic: &AlterShareGroupOffsetsRequestTopic| {
            let error_code = access.denial(Topic, &topic.topic_name)?.code();
            let partitions = topic.partitions.iter().map(|partition| AlterShareGroupOffsetsResponsePartition {
                partition_index: partition.partition_index,
                error_code,
                error_message: None,
            });
            let topic_name = topic.topic_name.clone();
            Some(AlterShareGroupOffsetsResponseTopic {
                topic_name,
                partitions: partitions.collect(),
                ..Default::default()
            })
        };
        each(&mut self.topics, refuse, |responses| AlterShareGroupOffsetsResponse { responses, ..Default::default() })
    }

    fn complete(_: &Access<'_>, response: &mut Self::Response, denied: Self::Response) {
        response.responses.extend(denied.responses);
    }
}

impl Guarded for DeleteShareGroupOffsetsRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        let denial = access.denial(Group, &self.group_id);
        whole(denial, |error_code| DeleteShareGroupOffsetsResponse { error_code, ..Default::default() })?;
        let refuse = |topic: &DeleteShareGroupOffsetsRequestTopic| {
            let error_code = access.denial(Topic, &topic.topic_name)?.code();
            Some(DeleteShareGroupOffsetsResponseTopic {
                topic_name: topic.topic_name.clone(),
                error_code,
                ..Default::default()
            })
        };
        each(&mut self.topics, refuse, |responses| DeleteShareGroupOffsetsResponse { responses, ..Default::default() })
    }

    fn complete(_: &Access<'_>, response: &mut Self::Response, denied: Self::Response) {
        response.responses.extend(denied.responses);
    }
}
