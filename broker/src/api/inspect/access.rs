//! The Inspect requests that explain a principal's rights.

use thalweg_inspect::access::{AccessReport, AccessRequest, CallerReport, Membership, Rights, RightsRequest};
use thalweg_model::acl::{CLUSTER_NAME, GROUP_PREFIX, Operation, ResourceType};
use thalweg_wire::Api;

use crate::api::access::Access;
use crate::api::access::table::{Action, TABLE};
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::config::keys;
use crate::machine::api::authorizer::{Decision, Groups, Query};

/// `None` if the subject is malformed.
pub(super) fn explain(services: &Services, cx: &RequestContext, subject: &str) -> Option<AccessReport> {
    let request: AccessRequest = serde_json::from_str(subject).ok()?;
    let mut names = serde_json::from_str::<Membership>(subject).ok()?.groups;
    // A group stands for a member who has no ACLs of its own.
    let group = request.principal.strip_prefix(GROUP_PREFIX);
    names.extend(group.map(str::to_owned));
    let is_unread = !names.is_empty() && !services.token_validators().iter().any(|tokens| tokens.reads_groups());
    let groups = Groups::of_token((!is_unread).then_some(names));
    let query = Query {
        principal: if group.is_some() { "User:*" } else { &request.principal },
        groups: &groups,
        host: request.host.unwrap_or(cx.connection.peer.ip()).to_canonical(),
        operation: Operation::from_code(request.operation)?,
        resource_type: ResourceType::from_code(request.resource_type)?,
        name: &request.name,
    };
    let image = services.next_image();
    let mut decision = services.authorizer.decide(&image, query);
    let mut reason = decision.to_string();
    // Creating or deleting a topic is also allowed by the same operation on the cluster.
    let has_alternative = query.resource_type == ResourceType::Topic
        && TABLE.iter().any(|row| {
            row.needs == [(query.resource_type, query.operation)] && row.or_cluster == Some(query.operation)
        });
    if has_alternative && !decision.is_allowed() {
        decision = services
            .authorizer
            .decide(&image, Query { resource_type: ResourceType::Cluster, name: CLUSTER_NAME, ..query });
        if decision.is_allowed() {
            reason = format!("for the topic as a whole, the permission on the cluster is enough: {decision}");
        }
    }
    if is_unread && !matches!(decision, Decision::UnknownGroups(_)) {
        reason =
            format!("{reason}; the broker reads no groups until {} is set", keys::SASL_OAUTHBEARER_GROUPS_CLAIM_NAME);
    }
    Some(AccessReport { allowed: decision.is_allowed(), host: query.host.to_string(), reason })
}

pub(super) fn caller(services: &Services, cx: &RequestContext) -> CallerReport {
    let (caller, authorizer) = (cx.caller(), &services.authorizer);
    CallerReport {
        principal: caller.principal.clone(),
        groups: caller.groups.principals().to_vec(),
        host: Some(cx.connection.peer.ip().to_canonical()),
        is_restricted: authorizer.is_enabled && !authorizer.is_super_user(&caller.principal),
        is_open_without_acl: authorizer.opens_without_acls(),
    }
}

/// What the caller may do with each named resource. `None` if the subject is malformed or too large.
pub(super) fn rights(services: &Services, cx: &RequestContext, subject: &str) -> Option<Vec<Rights>> {
    if subject.len() > RIGHTS_BYTES_MAX {
        return None;
    }
    let RightsRequest { resource_type, names } = serde_json::from_str(subject).ok()?;
    let (resource_type, access) = (ResourceType::from_code(resource_type)?, Access::of(services, cx));
    let of = |name: &String| {
        let rights = RIGHTS.iter().filter(|(asked, ..)| *asked == resource_type).map(|&(_, right, action)| {
            let is_allowed = access.as_ref().map(|access| access.to(action)).is_none_or(|access| match action {
                Action::Api(Api::CreateTopics) | Action::Schemas(_) => access.allows_any(ResourceType::Topic),
                _ => access.allows(resource_type, name),
            });
            (right.to_owned(), is_allowed)
        });
        rights.collect::<Rights>()
    };
    // The rights on any topic take a scan of the ACLs.
    let names_max = if resource_type == ResourceType::Cluster { 1 } else { RightsRequest::NAMES_MAX };
    (names.len() <= names_max).then(|| names.iter().map(of).collect())
}

/// The name of each right, and an action that needs it. `create_topic` and `register_schema` hold if they do for any topic.
const RIGHTS: [(ResourceType, &str, Action); 19] = [
    (ResourceType::Cluster, "describe", Action::Inspect("node")),
    (ResourceType::Cluster, "describe_configs", Action::Api(Api::DescribeConfigs)),
    (ResourceType::Cluster, "alter", Action::Api(Api::CreateAcls)),
    (ResourceType::Cluster, "alter_configs", Action::Api(Api::AlterConfigs)),
    (ResourceType::Cluster, "move", Action::Inspect("order")),
    (ResourceType::Cluster, "create_topic", Action::Api(Api::CreateTopics)),
    (ResourceType::Cluster, "register_schema", Action::Schemas("register")),
    (ResourceType::Topic, "read", Action::Api(Api::Fetch)),
    (ResourceType::Topic, "write", Action::Api(Api::Produce)),
    (ResourceType::Topic, "alter", Action::Api(Api::CreatePartitions)),
    (ResourceType::Topic, "trim", Action::Api(Api::DeleteRecords)),
    (ResourceType::Topic, "delete", Action::Api(Api::DeleteTopics)),
    (ResourceType::Topic, "describe_configs", Action::Api(Api::DescribeConfigs)),
    (ResourceType::Topic, "alter_configs", Action::Api(Api::AlterConfigs)),
    (ResourceType::Topic, "clients", Action::Inspect("clients")),
    (ResourceType::Group, "describe", Action::Api(Api::DescribeGroups)),
    (ResourceType::Group, "read", Action::Api(Api::OffsetCommit)),
    (ResourceType::Group, "delete", Action::Api(Api::DeleteGroups)),
    (ResourceType::Group, "pause", Action::Inspect("group-pause")),
];
const RIGHTS_BYTES_MAX: usize = 256 << 10;
