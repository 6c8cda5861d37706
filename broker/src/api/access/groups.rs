//! Authorization of group requests.

use std::ops::ControlFlow::Continue;

use thalweg_model::ErrorCode;
use thalweg_model::acl::ResourceType::{Cluster, Group, Topic, TransactionalId};
use thalweg_wire::messages::delete_groups::DeletableGroupResult;
use thalweg_wire::messages::find_coordinator::Coordinator;
use thalweg_wire::messages::offset_commit::{
    OffsetCommitRequestTopic, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use thalweg_wire::messages::offset_delete::{
    OffsetDeleteRequestTopic, OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use thalweg_wire::messages::offset_fetch::{
    OffsetFetchRequestTopic, OffsetFetchRequestTopics, OffsetFetchResponseGroup, OffsetFetchResponsePartition,
    OffsetFetchResponsePartitions, OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use thalweg_wire::messages::{
    DeleteGroupsRequest, DeleteGroupsResponse, DescribeGroupsRequest, DescribeGroupsResponse, FindCoordinatorRequest,
    FindCoordinatorResponse, ListGroupsRequest, ListGroupsResponse, OffsetCommitRequest, OffsetCommitResponse,
    OffsetDeleteRequest, OffsetDeleteResponse, OffsetFetchRequest, OffsetFetchResponse, describe_groups,
};

use super::Access;
use super::guard::{Admission, Guarded, each, guard_whole, whole};

guard_whole! {
    JoinGroupRequest => JoinGroupResponse: Group, |request| &request.group_id;
    SyncGroupRequest => SyncGroupResponse: Group, |request| &request.group_id;
    HeartbeatRequest => HeartbeatResponse: Group, |request| &request.group_id;
    LeaveGroupRequest => LeaveGroupResponse: Group, |request| &request.group_id;
}

impl Guarded for FindCoordinatorRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        let resource_type = match self.key_type {
            0 => Group,
            1 => TransactionalId,
            _ => Cluster,
        };
        if access.cx.version() < 4 {
            return whole(access.denial(resource_type, &self.key), |error_code| FindCoordinatorResponse {
                error_code,
                error_message: access.message(resource_type),
                node_id: -1,
                port: -1,
                ..Default::default()
            });
        }
        let refuse = |key: &String| {
            let error_code = access.denial(resource_type, key)?.code();
            Some(Coordinator { key: key.clone(), error_code, node_id: -1, port: -1, ..Default::default() })
        };
        each(&mut self.coordinator_keys, refuse, |coordinators| FindCoordinatorResponse {
            coordinators,
            ..Default::default()
        })
    }

    fn complete(_: &Access<'_>, response: &mut Self::Response, denied: Self::Response) {
        response.coordinators.extend(denied.coordinators);
    }
}

impl Guarded for ListGroupsRequest {
    fn admit(&mut self, _: &Access<'_>) -> Admission<Self::Response> {
        Continue(ListGroupsResponse::default())
    }

    fn complete(access: &Access<'_>, response: &mut Self::Response, _: Self::Response) {
        response.groups.retain(|group| access.allows(Group, &group.group_id));
    }
}

impl Guarded for DescribeGroupsRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        let refuse = |id: &String| {
            let error_code = access.denial(Group, id)?.code();
            Some(describe_groups::DescribedGroup { group_id: id.clone(), error_code, ..Default::default() })
        };
        each(&mut self.groups, refuse, |groups| DescribeGroupsResponse { groups, ..Default::default() })
    }

    fn complete(access: &Access<'_>, response: &mut Self::Response, denied: Self::Response) {
        for group in &mut response.groups {
            access.restrict(&mut group.authorized_operations, Group, &group.group_id);
        }
        response.groups.extend(denied.groups);
    }
}

impl Guarded for DeleteGroupsRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        let refuse = |id: &String| {
            let error_code = access.denial(Group, id)?.code();
            Some(DeletableGroupResult { group_id: id.clone(), error_code, ..Default::default() })
        };
        each(&mut self.groups_names, refuse, |results| DeleteGroupsResponse { results, ..Default::default() })
    }

    fn complete(_: &Access<'_>, response: &mut Self::Response, denied: Self::Response) {
        response.results.extend(denied.results);
    }
}

impl Guarded for OffsetCommitRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        let denial = access.denial(Group, &self.group_id);
        let refuse = |topic: &OffsetCommitRequestTopic| {
            let error_code = denial.or_else(|| access.denial(Topic, &topic.name))?.code();
            let partitions = topic
                .partitions
                .iter()
                .map(|one| OffsetCommitResponsePartition { partition_index: one.partition_index, error_code });
            Some(OffsetCommitResponseTopic {
                name: topic.name.clone(),
                partitions: partitions.collect(),
                ..Default::default()
            })
        };
        each(&mut self.topics, refuse, |topics| OffsetCommitResponse { topics, ..Default::default() })
    }

    fn complete(_: &Access<'_>, response: &mut Self::Response, denied: Self::Response) {
        response.topics.extend(denied.topics);
    }
}

impl Guarded for OffsetDeleteRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        whole(access.denial(Group, &self.group_id), |error_code| OffsetDeleteResponse {
            error_code,
            ..Default::default()
        })?;
        let refuse = |topic: &OffsetDeleteRequestTopic| {
            let error_code = access.denial(Topic, &topic.name)?.code();
            let partitions = topic
                .partitions
                .iter()
                .map(|one| OffsetDeleteResponsePartition { partition_index: one.partition_index, error_code });
            Some(OffsetDeleteResponseTopic { name: topic.name.clone(), partitions: partitions.collect() })
        };
        each(&mut self.topics, refuse, |topics| OffsetDeleteResponse { topics, ..Default::default() })
    }

    fn complete(_: &Access<'_>, response: &mut Self::Response, denied: Self::Response) {
        response.topics.extend(denied.topics);
    }
}

impl Guarded for OffsetFetchRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        if access.cx.version() < 8 {
            return admit_single_fetch(access, self);
        }
        let mut groups = Vec::new();
        self.groups.retain_mut(|group| {
            let denial = access.denial(Group, &group.group_id);
            let topics = match &mut group.topics {
                Some(topics) if denial.is_none() => take_denied_topics(access, topics),
                _ => Vec::new(),
            };
            let error_code = denial.map_or(0, ErrorCode::code);
            groups.push(OffsetFetchResponseGroup {
                group_id: group.group_id.clone(),
                topics,
                error_code,
                ..Default::default()
            });
            denial.is_none()
        });
        Continue(OffsetFetchResponse { groups, ..Default::default() })
    }

    fn complete(access: &Access<'_>, response: &mut Self::Response, denied: Self::Response) {
        // A request for all topics gets only the visible ones.
        response.topics.retain(|topic| access.allows(Topic, &topic.name));
        response.topics.extend(denied.topics);
        // `denied` has an entry for every group, and the handler keeps the order of those that it got.
        let fetched = std::mem::replace(&mut response.groups, denied.groups).into_iter();
        for (group, mut fetched) in response.groups.iter_mut().filter(|group| group.error_code == 0).zip(fetched) {
            fetched.topics.retain(|topic| access.allows(Topic, &topic.name));
            fetched.subscribed_names.retain(|name| access.allows(Topic, name));
            fetched.topics.append(&mut group.topics);
            *group = fetched;
        }
    }
}

fn admit_single_fetch(access: &Access<'_>, request: &mut OffsetFetchRequest) -> Admission<OffsetFetchResponse> {
    let denial = access.denial(Group, &request.group_id);
    // Version 1 has error codes only at the partitions.
    let Some(topics) = request.topics.as_mut().filter(|_| denial.is_none() || access.cx.version() < 2) else {
        return whole(denial, |error_code| OffsetFetchResponse { error_code, ..Default::default() });
    };
    let refuse = |topic: &OffsetFetchRequestTopic| {
        let error_code = denial.or_else(|| access.denial(Topic, &topic.name))?.code();
        let partitions = topic.partition_indexes.iter().map(|index| OffsetFetchResponsePartition {
            partition_index: *index,
            committed_offset: -1,
            error_code,
            ..Default::default()
        });
        Some(OffsetFetchResponseTopic { name: topic.name.clone(), partitions: partitions.collect() })
    };
    each(topics, refuse, |topics| OffsetFetchResponse { topics, ..Default::default() })
}

fn take_denied_topics(
    access: &Access<'_>,
    topics: &mut Vec<OffsetFetchRequestTopics>,
) -> Vec<OffsetFetchResponseTopics> {
    let denied = topics.extract_if(.., |topic| access.denial(Topic, &topic.name).is_some());
    let partition = |partition_index| OffsetFetchResponsePartitions {
        partition_index,
        committed_offset: -1,
        error_code: Topic.denial().code(),
        ..Default::default()
    };
    let results = denied.map(|topic| OffsetFetchResponseTopics {
        name: topic.name,
        topic_id: topic.topic_id,
        partitions: topic.partition_indexes.into_iter().map(partition).collect(),
    });
    results.collect()
}
