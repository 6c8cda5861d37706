//! Authorization of the requests of streams groups (KIP-1071). The heartbeat handler authorizes the creation of internal topics.

use thalweg_model::acl::ResourceType::{Group, Topic};
use thalweg_wire::messages::streams_group_describe::DescribedGroup;
use thalweg_wire::messages::streams_group_heartbeat::TopicInfo;
use thalweg_wire::messages::{
    StreamsGroupDescribeRequest, StreamsGroupDescribeResponse, StreamsGroupHeartbeatRequest,
    StreamsGroupHeartbeatResponse,
};

use super::Access;
use super::guard::{Admission, Guarded, each, whole};

impl Guarded for StreamsGroupHeartbeatRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        let refuse = |error_code, resource_type| StreamsGroupHeartbeatResponse {
            error_code,
            error_message: access.message(resource_type),
            ..Default::default()
        };
        whole(access.denial(Group, &self.group_id), |code| refuse(code, Group))?;
        let mut topics = self.topology.iter().flat_map(|topology| &topology.subtopologies).flat_map(|one| {
            let internal = [&one.repartition_source_topics, &one.state_changelog_topics];
            names([&one.source_topics, &one.repartition_sink_topics], internal)
        });
        whole(topics.find_map(|name| access.denial(Topic, name)), |code| refuse(code, Topic))
    }
}

impl Guarded for StreamsGroupDescribeRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        let refuse = |id: &String| {
            let error_code = access.denial(Group, id)?.code();
            Some(DescribedGroup { group_id: id.clone(), error_code, ..Default::default() })
        };
        each(&mut self.group_ids, refuse, |groups| StreamsGroupDescribeResponse { groups, ..Default::default() })
    }

    fn complete(access: &Access<'_>, response: &mut Self::Response, denied: Self::Response) {
        for group in &mut response.groups {
            access.restrict(&mut group.authorized_operations, Group, &group.group_id);
            let subtopologies = group.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten());
            let is_hidden = subtopologies
                .flat_map(|one| {
                    let internal = [&one.repartition_source_topics, &one.state_changelog_topics];
                    names([&one.source_topics, &one.repartition_sink_topics], internal)
                })
                .any(|name| !access.allows(Topic, name));
            if is_hidden {
                *group = DescribedGroup {
                    group_id: std::mem::take(&mut group.group_id),
                    error_code: Topic.denial().code(),
                    error_message: Some("the topology has a topic that the caller may not describe".to_owned()),
                    ..Default::default()
                };
            }
        }
        response.groups.extend(denied.groups);
    }
}

fn names<'a>(plain: [&'a Vec<String>; 2], internal: [&'a Vec<TopicInfo>; 2]) -> impl Iterator<Item = &'a String> {
    plain.into_iter().flatten().chain(internal.into_iter().flatten().map(|topic| &topic.name))
}
