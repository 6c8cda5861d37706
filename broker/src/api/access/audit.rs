//! The audit log of denials and administrative changes. It holds no credential, and no configuration value but the bucket's URL.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use thalweg_model::ErrorCode;
use thalweg_model::acl::{AclFilter, ResourceType};
use thalweg_model::collect::CollectTree;
use thalweg_proto::SECURITY_CHANGES_MAX;
use thalweg_wire::obstacles::RefusalCause;
use thalweg_wire::{Api, Request, messages};
use tracing::{field, info};

use super::{Access, inspect};
use crate::api::acl_records;
use crate::machine::image::Image;

macro_rules! audit {
    ($access:ident, $event:literal, $($fields:tt)+) => {
        info!(
            target: "audit",
            event = $event,
            principal = &*$access.caller.principal,
            peer = %$access.cx.connection.peer,
            listener = %$access.cx.connection.listener.name,
            api = %$access.cx.header.api,
            $($fields)+
        )
    };
}

pub(super) fn denied(access: &Access<'_>, resource_type: ResourceType, name: &str, reason: impl Display) {
    let services = access.services;
    services.metrics.authorization_denials.inc();

    // Tools, `doctor` among them, ask these of every topic that they see, and do without the answer.
    let api = access.cx.header.api;
    if !matches!(api, Api::DescribeConfigs | Api::DescribeProducers) {
        let topic = if resource_type == ResourceType::Topic { name } else { "" };
        let denial = format!("{api} is denied on a {resource_type}");
        services.note_refusal(RefusalCause::Denied, topic, &access.cx.client_name(), &denial);
    }

    let Some(skipped_count) = services.denial_limit.admit(services.clock.mono()) else { return };
    let (operation, client_id) =
        (access.operation(resource_type).map(field::display), shortened(access.cx.client_id()));
    let (resource, reason) = (shortened(name), reason.to_string());
    audit!(access, "denied", operation, %resource_type, resource, reason, skipped_count, client_id);
}

pub fn requested(access: &Access<'_>, changes: &[String]) {
    let distinct: BTreeSet<&String> = changes.iter().collect_tree();
    for change in distinct.iter().take(SECURITY_CHANGES_MAX) {
        audit!(access, "admin", change = shortened(change));
    }
    if distinct.len() > SECURITY_CHANGES_MAX {
        audit!(access, "admin", skipped_count = distinct.len() - SECURITY_CHANGES_MAX);
    }
}

pub(super) fn finished(access: &Access<'_>, error_codes: &[i16]) {
    let mut errors: BTreeMap<&str, usize> = BTreeMap::new();
    for code in error_codes.iter().filter_map(|code| ErrorCode::from_code(*code)).filter(|code| code.is_error()) {
        *errors.entry(code.name()).or_default() += 1;
    }
    // A JSON object, such as {"TOPIC_ALREADY_EXISTS": 1}.
    let counts = joined(errors.iter().map(|(name, count)| format!("\"{name}\": {count}")), ", ");
    audit!(access, "admin_result", errors = %format!("{{{counts}}}"));
}

pub(super) fn shortened(text: &str) -> &str {
    text.char_indices().nth(TEXT_CHARS_MAX).map_or(text, |(end, _)| &text[..end])
}

/// A request type cannot have a handler without this trait.
pub trait Audited: Request {
    /// One line for each administrative change that the request asks for.
    fn changes(&self, _image: &Image) -> Vec<String> {
        Vec::new()
    }

    fn error_codes(_response: &Self::Response) -> Vec<i16> {
        Vec::new()
    }
}

macro_rules! audited {
    ($($name:ident: |$request:ident, $image:pat_param| $changes:expr, |$response:ident| $codes:expr;)+) => {$(
        impl Audited for messages::$name {
            fn changes(&self, $image: &Image) -> Vec<String> {
                let $request = self;
                Vec::from_iter($changes)
            }

            fn error_codes($response: &Self::Response) -> Vec<i16> {
                Vec::from_iter($codes)
            }
        }
    )+};
    (not: $($name:ident)+) => { $(impl Audited for messages::$name {})+ };
}

audited! {
    CreateTopicsRequest:
        |request, _| request.topics.iter().filter(|_| !request.validate_only).map(|topic| topic.name.clone()),
        |response| response.topics.iter().map(|topic| topic.error_code);
    DeleteTopicsRequest:
        |request, image| request.topic_names.iter().cloned().chain(request.topics.iter().filter_map(|topic| {
            topic.name.clone().or_else(|| Some(image.topic_by_id(topic.topic_id)?.name.to_string()))
        })),
        |response| response.responses.iter().map(|topic| topic.error_code);
    CreatePartitionsRequest:
        |request, _| request.topics.iter().filter(|_| !request.validate_only).map(|topic| {
            let lists = topic.assignments.iter().flatten().map(|one| format!(" {}", joined(&one.broker_ids, ",")));
            let lists = joined(lists, "");
            let placement = if lists.is_empty() { "" } else { ", the new ones on" };
            format!("{} to {} partitions{placement}{lists}", topic.name, topic.count)
        }),
        |response| response.results.iter().map(|topic| topic.error_code);
    DeleteRecordsRequest:
        |request, _| request.topics.iter().map(|topic| {
            let trims = topic.partitions.iter().map(|one| format!("{} before {}", one.partition_index, one.offset));
            partitions(&topic.name, trims)
        }),
        |response| response.topics.iter().flat_map(|topic| &topic.partitions).map(|result| result.error_code);
    DeleteGroupsRequest:
        |request, _| request.groups_names.iter().cloned(),
        |response| response.results.iter().map(|result| result.error_code);
    OffsetDeleteRequest:
        |request, _| [of_group(&request.group_id, request.topics.iter().map(|topic| {
            partitions(&topic.name, topic.partitions.iter().map(|one| one.partition_index))
        }))],
        |response| response.topics.iter().flat_map(|topic| &topic.partitions)
            .map(|result| result.error_code).chain([response.error_code]);
    AlterShareGroupOffsetsRequest:
        |request, _| [of_group(&request.group_id, request.topics.iter().map(|topic| {
            let seeks = topic.partitions.iter().map(|one| format!("{} to {}", one.partition_index, one.start_offset));
            partitions(&topic.topic_name, seeks)
        }))],
        |response| response.responses.iter().flat_map(|topic| &topic.partitions)
            .map(|result| result.error_code).chain([response.error_code]);
    DeleteShareGroupOffsetsRequest:
        |request, _| [of_group(&request.group_id, request.topics.iter().map(|topic| topic.topic_name.clone()))],
        |response| response.responses.iter().map(|result| result.error_code).chain([response.error_code]);
    ElectLeadersRequest:
        |request, _| [election(request)],
        |response| response.replica_election_results.iter().flat_map(|topic| &topic.partition_result)
            .map(|result| result.error_code).chain([response.error_code]);
    AlterPartitionReassignmentsRequest:
        |request, _| request.topics.iter().map(|topic| {
            partitions(&topic.name, topic.partitions.iter().map(|one| match &one.replicas {
                Some(replicas) => format!("{} to {}", one.partition_index, joined(replicas, ",")),
                None => format!("{} cancelled", one.partition_index),
            }))
        }),
        |response| response.responses.iter().flat_map(|topic| &topic.partitions)
            .map(|result| result.error_code).chain([response.error_code]);
    AlterReplicaLogDirsRequest:
        |request, _| request.dirs.iter().map(|dir| {
            let topics = dir.topics.iter().map(|topic| partitions(&topic.name, &topic.partitions));
            format!("to {}: {}", dir.path, joined(topics, "; "))
        }),
        |response| response.results.iter().flat_map(|topic| &topic.partitions).map(|result| result.error_code);
    WriteTxnMarkersRequest:
        |request, _| request.markers.iter().map(|marker| {
            let topics = marker.topics.iter().map(|topic| partitions(&topic.name, &topic.partition_indexes));
            format!(
                "{} for producer {}, epoch {}, coordinator epoch {}: {}",
                if marker.transaction_result { "commit" } else { "abort" },
                marker.producer_id, marker.producer_epoch, marker.coordinator_epoch, joined(topics, "; ")
            )
        }),
        |response| response.markers.iter().flat_map(|marker| &marker.topics).flat_map(|topic| &topic.partitions)
            .map(|result| result.error_code);
    UpdateFeaturesRequest:
        |request, _| request.feature_updates.iter().filter(|_| !request.validate_only).map(|update| {
            let downgrade = if update.allow_downgrade || update.upgrade_type > 1 { ", as a downgrade" } else { "" };
            format!("{} to level {}{downgrade}", update.feature, update.max_version_level)
        }),
        |response| response.results.iter().map(|result| result.error_code).chain([response.error_code]);
    UnregisterBrokerRequest: |request, _| [format!("broker {}", request.broker_id)], |response| [response.error_code];
    CreateAclsRequest:
        |request, _| request.creations.iter().filter_map(|one| Some(acl_records::record(one).to_acl()?.to_string())),
        |response| response.results.iter().map(|result| result.error_code);
    DeleteAclsRequest:
        |request, _| request.filters.iter().filter_map(|one| acl_records::filter(one).to_filter().map(acl_filter)),
        |response| response.filter_results.iter().map(|result| result.error_code);
    AlterUserScramCredentialsRequest:
        |request, _| request.deletions.iter().map(|one| format!("delete mechanism {} of {}", one.mechanism, one.name))
            .chain(request.upsertions.iter().map(|one| format!("set mechanism {} of {}", one.mechanism, one.name))),
        |response| response.results.iter().map(|result| result.error_code);
    InspectRequest: |request, _| inspect::change(request), |response| [response.error_code];
}

audited! {
    not: ApiVersionsRequest SaslHandshakeRequest SaslAuthenticateRequest MetadataRequest ListOffsetsRequest
    InitProducerIdRequest OffsetForLeaderEpochRequest OffsetCommitRequest OffsetFetchRequest FindCoordinatorRequest
    JoinGroupRequest HeartbeatRequest LeaveGroupRequest SyncGroupRequest DescribeGroupsRequest ListGroupsRequest
    ShareGroupHeartbeatRequest ShareGroupDescribeRequest ShareFetchRequest ShareAcknowledgeRequest
    DescribeShareGroupOffsetsRequest
    ConsumerGroupHeartbeatRequest ConsumerGroupDescribeRequest StreamsGroupHeartbeatRequest StreamsGroupDescribeRequest
    AddPartitionsToTxnRequest AddOffsetsToTxnRequest EndTxnRequest TxnOffsetCommitRequest DescribeTransactionsRequest
    ListTransactionsRequest DescribeConfigsRequest ListPartitionReassignmentsRequest DescribeLogDirsRequest
    DescribeProducersRequest DescribeClusterRequest DescribeQuorumRequest ListConfigResourcesRequest
    DescribeTopicPartitionsRequest DescribeAclsRequest DescribeUserScramCredentialsRequest
}

pub(super) fn joined(items: impl IntoIterator<Item = impl Display>, separator: &str) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(separator)
}

fn partitions(topic: &str, partitions: impl IntoIterator<Item = impl Display>) -> String {
    format!("{topic} partitions {}", joined(partitions, ", "))
}

fn of_group(group: &str, topics: impl Iterator<Item = String>) -> String {
    format!("group {group}: {}", joined(topics, "; "))
}

fn election(request: &messages::ElectLeadersRequest) -> String {
    let kind = match request.election_type {
        0 => "preferred",
        1 => "unclean",
        _ => "unknown",
    };
    match &request.topic_partitions {
        Some(topics) => {
            let topics = topics.iter().map(|one| partitions(&one.topic, &one.partitions));
            format!("{kind} election: {}", joined(topics, "; "))
        }
        None => format!("{kind} election: all partitions"),
    }
}

/// As an ACL is shown, with `(any)` for each part that the filter leaves open.
fn acl_filter(filter: AclFilter) -> String {
    fn part(value: Option<impl Display>) -> String {
        value.map_or_else(|| "(any)".to_owned(), |value| value.to_string())
    }
    let AclFilter { resource_type, name, pattern, principal, host, operation, permission } = filter;
    let (who, resource) = (part(principal), format!("{}:{pattern}:{}", part(resource_type), part(name)));
    format!("{} {who} from {} to {} {resource}", part(permission), part(host), part(operation))
}

const TEXT_CHARS_MAX: usize = 1_200;
