//! Authorization of the requests of consumer groups (KIP-848). The heartbeat handler filters a pattern's matches.

use thalweg_inspect::group_rebalance::GroupPlan;
use thalweg_model::acl::ResourceType::{Group, Topic};
use thalweg_wire::Api;
use thalweg_wire::messages::consumer_group_describe::DescribedGroup;
use thalweg_wire::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse,
};

use super::Access;
use super::guard::{Admission, Guarded, each, whole};
use super::table::Action;

impl Guarded for ConsumerGroupHeartbeatRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        let refuse = |error_code, resource_type| ConsumerGroupHeartbeatResponse {
            error_code,
            error_message: access.message(resource_type),
            ..Default::default()
        };
        whole(access.denial(Group, &self.group_id), |code| refuse(code, Group))?;
        let denial = self.subscribed_topic_names.iter().flatten().find_map(|name| access.denial(Topic, name));
        whole(denial, |code| refuse(code, Topic))
    }
}

impl Guarded for ConsumerGroupDescribeRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        let refuse = |id: &String| {
            let error_code = access.denial(Group, id)?.code();
            Some(DescribedGroup { group_id: id.clone(), error_code, ..Default::default() })
        };
        each(&mut self.group_ids, refuse, |groups| ConsumerGroupDescribeResponse { groups, ..Default::default() })
    }

    fn complete(access: &Access<'_>, response: &mut Self::Response, denied: Self::Response) {
        let describe = access.to(Action::Api(Api::Metadata));
        for group in &mut response.groups {
            access.restrict(&mut group.authorized_operations, Group, &group.group_id);
            let assignments = group.members.iter().flat_map(|member| [&member.assignment, &member.target_assignment]);
            let is_hidden = assignments
                .flat_map(|one| &one.topic_partitions)
                .any(|topic| !describe.allows(Topic, &topic.topic_name));
            if is_hidden {
                *group = DescribedGroup {
                    group_id: std::mem::take(&mut group.group_id),
                    error_code: Topic.denial().code(),
                    error_message: Some("the group consumes a topic that the caller may not describe".to_owned()),
                    ..Default::default()
                };
            }
        }
        response.groups.extend(denied.groups);
    }
}

impl Access<'_> {
    /// Removes the moves of topics that the caller may not describe.
    pub(crate) fn filter_group_plan(&self, plan: &mut GroupPlan) {
        let describe = self.to(Action::Api(Api::Metadata));
        plan.moves.retain(|planned| describe.allows(Topic, &planned.topic));
    }
}
