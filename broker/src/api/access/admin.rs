//! Authorization of admin requests.

use std::collections::BTreeSet;
use std::ops::ControlFlow::Continue;

use thalweg_model::acl::ResourceType::{Cluster, Topic};
use thalweg_model::acl::{CLUSTER_NAME, ResourceType};
use thalweg_model::collect::CollectTree;
use thalweg_model::{ErrorCode, TopicId};
use thalweg_wire::Api;
use thalweg_wire::messages::alter_replica_log_dirs::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use thalweg_wire::messages::alter_user_scram_credentials::AlterUserScramCredentialsResult;
use thalweg_wire::messages::create_acls::AclCreationResult;
use thalweg_wire::messages::create_partitions::{CreatePartitionsTopic, CreatePartitionsTopicResult};
use thalweg_wire::messages::create_topics::{CreatableTopic, CreatableTopicResult};
use thalweg_wire::messages::delete_acls::DeleteAclsFilterResult;
use thalweg_wire::messages::delete_topics::DeletableTopicResult;
use thalweg_wire::messages::describe_configs::{DescribeConfigsResource, DescribeConfigsResult};
use thalweg_wire::messages::describe_user_scram_credentials::DescribeUserScramCredentialsResult;
use thalweg_wire::messages::elect_leaders::{PartitionResult, ReplicaElectionResult};
use thalweg_wire::messages::{
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, AlterUserScramCredentialsRequest,
    AlterUserScramCredentialsResponse, CreateAclsRequest, CreateAclsResponse, CreatePartitionsRequest,
    CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse, DeleteAclsRequest, DeleteAclsResponse,
    DeleteTopicsRequest, DeleteTopicsResponse, DescribeClusterRequest, DescribeClusterResponse, DescribeConfigsRequest,
    DescribeConfigsResponse, DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
    ElectLeadersRequest, ElectLeadersResponse,
};

use super::Access;
use super::guard::{Admission, Guarded, each, guard_whole, whole};
use super::table::Action;
use crate::api::config_resource::{KIND_GROUP, KIND_TOPIC};

guard_whole! {
    AlterPartitionReassignmentsRequest => AlterPartitionReassignmentsResponse + error_message:
        Cluster, |_| CLUSTER_NAME;
    ListPartitionReassignmentsRequest => ListPartitionReassignmentsResponse + error_message:
        Cluster, |_| CLUSTER_NAME;
    DescribeQuorumRequest => DescribeQuorumResponse + error_message: Cluster, |_| CLUSTER_NAME;
    DescribeAclsRequest => DescribeAclsResponse + error_message: Cluster, |_| CLUSTER_NAME;
    UnregisterBrokerRequest => UnregisterBrokerResponse + error_message: Cluster, |_| CLUSTER_NAME;
    UpdateFeaturesRequest => UpdateFeaturesResponse + error_message: Cluster, |_| CLUSTER_NAME;
    DescribeLogDirsRequest => DescribeLogDirsResponse: Cluster, |_| CLUSTER_NAME;
    ListConfigResourcesRequest => ListConfigResourcesResponse: Cluster, |_| CLUSTER_NAME;
}

impl Guarded for DescribeClusterRequest {
    fn admit(&mut self, _: &Access<'_>) -> Admission<Self::Response> {
        Continue(DescribeClusterResponse::default())
    }

    fn complete(access: &Access<'_>, response: &mut Self::Response, _: Self::Response) {
        access.restrict(&mut response.cluster_authorized_operations, Cluster, CLUSTER_NAME);
    }
}

impl Guarded for CreateTopicsRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        let refuse = |topic: &CreatableTopic| {
            let error_code = access.denial(Topic, &topic.name)?.code();
            Some(CreatableTopicResult {
                name: topic.name.clone(),
                error_code,
                error_message: access.message(Topic),
                ..Default::default()
            })
        };
        each(&mut self.topics, refuse, |topics| CreateTopicsResponse { topics, ..Default::default() })
    }

    fn complete(access: &Access<'_>, response: &mut Self::Response, denied: Self::Response) {
        let configs = access.to(Action::Api(Api::DescribeConfigs));
        for topic in &mut response.topics {
            if topic.error_code == 0 && !configs.allows(Topic, &topic.name) {
                topic.topic_config_error_code = Topic.denial().code();
                (topic.configs, topic.num_partitions, topic.replication_factor) = (Some(Vec::new()), -1, -1);
            }
        }
        response.topics.extend(denied.topics);
    }
}

impl Guarded for DeleteTopicsRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        let respond = |responses| DeleteTopicsResponse { responses, ..Default::default() };
        if access.cx.version() < 6 {
            return each(
                &mut self.topic_names,
                |name| refuse_deletion(access, Some(name.as_str()), TopicId::ZERO),
                respond,
            );
        }
        each(&mut self.topics, |topic| refuse_deletion(access, topic.name.as_deref(), topic.topic_id), respond)
    }

    fn complete(_: &Access<'_>, response: &mut Self::Response, denied: Self::Response) {
        response.responses.extend(denied.responses);
    }
}

fn refuse_deletion(access: &Access<'_>, name: Option<&str>, topic_id: TopicId) -> Option<DeletableTopicResult> {
    let refuse = |code: ErrorCode, name: Option<&str>, error_message| {
        Some(DeletableTopicResult { name: name.map(str::to_owned), topic_id, error_code: code.code(), error_message })
    };
    if name.is_some() != topic_id.is_zero() {
        return refuse(ErrorCode::InvalidRequest, name, Some("name a topic either by name or by id".to_owned()));
    }
    // An id that only the coordinator knows yet cannot be authorized, so it is not forwarded.
    let Some(resolved) = name.or_else(|| Some(access.image.topic_by_id(topic_id)?.name.as_str())) else {
        return refuse(ErrorCode::UnknownTopicId, None, None);
    };
    let code = access.denial(Topic, resolved)?;
    let is_visible = access.to(Action::Api(Api::Metadata)).allows(Topic, resolved);
    if is_visible && access.image.topic(resolved).is_none() {
        return refuse(ErrorCode::UnknownTopicOrPartition, name, None);
    }
    refuse(code, if is_visible { Some(resolved) } else { name }, access.message(Topic))
}

impl Guarded for CreatePartitionsRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        let refuse = |topic: &CreatePartitionsTopic| {
            let error_code = access.denial(Topic, &topic.name)?.code();
            Some(CreatePartitionsTopicResult {
                name: topic.name.clone(),
                error_code,
                error_message: access.message(Topic),
            })
        };
        each(&mut self.topics, refuse, |results| CreatePartitionsResponse { results, ..Default::default() })
    }

    fn complete(_: &Access<'_>, response: &mut Self::Response, denied: Self::Response) {
        response.results.extend(denied.results);
    }
}

impl Guarded for DescribeConfigsRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        let refuse = |resource: &DescribeConfigsResource| {
            let (resource_type, name) = config_resource(resource.resource_type, &resource.resource_name);
            let error_code = access.denial(resource_type, name)?.code();
            Some(DescribeConfigsResult {
                error_code,
                error_message: access.message(resource_type),
                resource_type: resource.resource_type,
                resource_name: resource.resource_name.clone(),
                configs: Vec::new(),
            })
        };
        each(&mut self.resources, refuse, |results| DescribeConfigsResponse { results, ..Default::default() })
    }

    fn complete(_: &Access<'_>, response: &mut Self::Response, denied: Self::Response) {
        response.results.extend(denied.results);
    }
}

/// Every configuration but a topic's or a group's belongs to the cluster.
pub(super) fn config_resource(kind: i8, name: &str) -> (ResourceType, &str) {
    match kind {
        KIND_TOPIC => (Topic, name),
        KIND_GROUP => (ResourceType::Group, name),
        _ => (Cluster, CLUSTER_NAME),
    }
}

impl Guarded for ElectLeadersRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        whole(access.cluster_denial(), |error_code| {
            let results = self.topic_partitions.iter().flatten().map(|topic| {
                let results = topic.partitions.iter().map(|index| PartitionResult {
                    partition_id: *index,
                    error_code,
                    error_message: None,
                });
                ReplicaElectionResult { topic: topic.topic.clone(), partition_result: results.collect() }
            });
            ElectLeadersResponse { error_code, replica_election_results: results.collect(), ..Default::default() }
        })
    }
}

impl Guarded for AlterReplicaLogDirsRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        whole(access.cluster_denial(), |error_code| {
            let results = self.dirs.iter().flat_map(|dir| &dir.topics).map(|topic| {
                let partitions = topic
                    .partitions
                    .iter()
                    .map(|index| AlterReplicaLogDirPartitionResult { partition_index: *index, error_code });
                AlterReplicaLogDirTopicResult { topic_name: topic.name.clone(), partitions: partitions.collect() }
            });
            AlterReplicaLogDirsResponse { results: results.collect(), ..Default::default() }
        })
    }
}

impl Guarded for CreateAclsRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        whole(access.cluster_denial(), |error_code| {
            let result = AclCreationResult { error_code, error_message: access.message(Cluster) };
            CreateAclsResponse { results: vec![result; self.creations.len()], ..Default::default() }
        })
    }
}

impl Guarded for DeleteAclsRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        whole(access.cluster_denial(), |error_code| {
            let result =
                DeleteAclsFilterResult { error_code, error_message: access.message(Cluster), ..Default::default() };
            DeleteAclsResponse { filter_results: vec![result; self.filters.len()], ..Default::default() }
        })
    }
}

impl Guarded for DescribeUserScramCredentialsRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        whole(access.cluster_denial(), |error_code| {
            let results = self.users.iter().flatten().map(|user| DescribeUserScramCredentialsResult {
                user: user.name.clone(),
                error_code,
                ..Default::default()
            });
            DescribeUserScramCredentialsResponse {
                error_code,
                error_message: access.message(Cluster),
                results: results.collect(),
                ..Default::default()
            }
        })
    }
}

impl Guarded for AlterUserScramCredentialsRequest {
    fn admit(&mut self, access: &Access<'_>) -> Admission<Self::Response> {
        let deleted = self.deletions.iter().map(|one| &one.name);
        let users: BTreeSet<&String> = deleted.chain(self.upsertions.iter().map(|one| &one.name)).collect_tree();
        let has_super_user = users.iter().any(|user| access.services.authorizer.is_super_user(&format!("User:{user}")));
        let denial =
            if has_super_user { access.to(Action::AlterSuperUser).cluster_denial() } else { access.cluster_denial() };
        whole(denial, |error_code| {
            let results = users.into_iter().map(|user| AlterUserScramCredentialsResult {
                user: user.clone(),
                error_code,
                error_message: access.message(Cluster),
            });
            AlterUserScramCredentialsResponse { results: results.collect(), ..Default::default() }
        })
    }
}
