//! The changes that each type of request asks for, with the values that they replace.

use std::fmt::Display;
use std::iter::once;

use thalweg_model::PartitionIndex;
use thalweg_model::acl::{Acl, AclFilter};
use thalweg_model::audit::{Change, Changes, HIDDEN, NONE, by_partition, joined, list, offset};
use thalweg_proto::v1;
use thalweg_wire::messages;
use thalweg_wire::messages::create_topics::CreatableTopic;

use super::Audited;
use crate::api::access::{configs, inspect};
use crate::api::acl_records;
use crate::api::services::Services;
use crate::machine::image::{ConfigScope, Image};

macro_rules! audited {
    ($($name:ident: |$request:ident, $image:pat_param $(, $services:ident)?| $changes:expr, |$response:ident| $codes:expr;)+) => {$(
        impl Audited for messages::$name {
            fn changes(&self, services: &Services) -> Changes {
                let image = services.next_image();
                let ($request, $image): (_, &Image) = (self, &image);
                $(let $services = services;)?
                Changes::from_iter($changes)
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
        |request, _| request.topics.iter().filter(|_| !request.validate_only).flat_map(creation),
        |response| response.topics.iter().map(|topic| topic.error_code);
    DeleteTopicsRequest:
        |request, image| request.topic_names.iter().map(String::as_str).chain(request.topics.iter().filter_map(|topic| {
            topic.name.as_deref().or_else(|| Some(image.topic_by_id(topic.topic_id)?.name.as_str()))
        })).flat_map(|name| deletion(image, name)),
        |response| response.responses.iter().map(|topic| topic.error_code);
    CreatePartitionsRequest:
        |request, image| request.topics.iter().filter(|_| !request.validate_only).map(|topic| {
            let lists = topic.assignments.iter().flatten().map(|one| format!(" {}", joined(&one.broker_ids, ",")));
            let lists = joined(lists, "");
            let placement = if lists.is_empty() { "" } else { ", the new ones on" };
            let change = Change::from(format!("{} to {} partitions{placement}{lists}", topic.name, topic.count));
            change.before(or_none(image.topic(&topic.name).map(|known| known.partitions.len()))).after(topic.count)
        }),
        |response| response.results.iter().map(|topic| topic.error_code);
    DeleteRecordsRequest:
        |request, image, services| request.topics.iter().flat_map(|topic| {
            let known = image.topic(&topic.name);
            by_partition(format!("{:.255}: log start offsets", topic.name), topic.partitions.iter().map(move |one| {
                let replica = known.and_then(|_| services.partitions.partition(&topic.name, PartitionIndex(one.partition_index)));
                let after = if one.offset == -1 { "end".to_owned() } else { offset(one.offset) };
                (one.partition_index, or_none(replica.map(|replica| replica.log_start_offset())), after)
            }))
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
    // A member that leaves names its own id, and gives no such reason.
    LeaveGroupRequest:
        |request, _| request.members.iter()
            .filter(|one| one.member_id.is_empty() || one.reason.as_deref().is_some_and(|why| why.contains(" admin")))
            .map(|one| {
                let member = one.group_instance_id.as_deref().unwrap_or(&one.member_id);
                format!("group {:.255}: remove member {member}", request.group_id)
            }),
        |response| response.members.iter().map(|result| result.error_code).chain([response.error_code]);
    ElectLeadersRequest:
        |request, image| election(image, request),
        |response| response.replica_election_results.iter().flat_map(|topic| &topic.partition_result)
            .map(|result| result.error_code).chain([response.error_code]);
    AlterPartitionReassignmentsRequest:
        |request, image| request.topics.iter().flat_map(|topic| {
            let known = image.topic(&topic.name);
            by_partition(format!("{:.255}: replicas", topic.name), topic.partitions.iter().map(move |one| {
                let known = known.and_then(|known| known.partitions.get(&PartitionIndex(one.partition_index)));
                let after = one.replicas.as_ref().map_or_else(|| "cancelled".to_owned(), list);
                (one.partition_index, or_none(known.map(|known| list(&known.replicas))), after)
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
        |request, image| request.feature_updates.iter().filter(|_| !request.validate_only).map(|update| {
            let downgrade = if update.allow_downgrade || update.upgrade_type > 1 { ", as a downgrade" } else { "" };
            let change = Change::from(format!("{} to level {}{downgrade}", update.feature, update.max_version_level));
            change.before(or_none(image.features.get(&update.feature))).after(update.max_version_level)
        }),
        |response| response.results.iter().map(|result| result.error_code).chain([response.error_code]);
    UnregisterBrokerRequest: |request, _| [format!("broker {}", request.broker_id)], |response| [response.error_code];
    CreateAclsRequest:
        |request, _| request.creations.iter().filter_map(|one| Some(acl_records::record(one).to_acl()?.to_string())),
        |response| response.results.iter().map(|result| result.error_code);
    AlterUserScramCredentialsRequest:
        |request, image| request.deletions.iter()
            .map(|one| credential(image, "delete", &one.name, one.mechanism).after(NONE))
            .chain(request.upsertions.iter().map(|one| credential(image, "set", &one.name, one.mechanism).after(HIDDEN))),
        |response| response.results.iter().map(|result| result.error_code);
    InspectRequest: |request, image| inspect::changes(image, request), |response| [response.error_code];
}

impl Audited for messages::DeleteAclsRequest {
    fn changes(&self, _: &Services) -> Changes {
        self.filters.iter().filter_map(|one| acl_records::filter(one).to_filter().map(acl_filter)).collect()
    }

    fn effects(response: &Self::Response) -> Changes {
        let deleted = response.filter_results.iter().flat_map(|result| &result.matching_acls).filter_map(|one| {
            let record = v1::AclRecord {
                resource_type: one.resource_type.into(),
                name: one.resource_name.clone(),
                pattern: one.pattern_type.into(),
                principal: one.principal.clone(),
                host: one.host.clone(),
                operation: one.operation.into(),
                permission: one.permission_type.into(),
                removed: true,
            };
            record.to_acl()
        });
        deleted.map(|acl: Acl| Change::from("deleted ACL".to_owned()).before(acl).after(NONE)).collect()
    }

    fn error_codes(response: &Self::Response) -> Vec<i16> {
        response.filter_results.iter().map(|result| result.error_code).collect()
    }
}

// The handler of OffsetCommit audits resets.
audited! {
    not: ApiVersionsRequest SaslHandshakeRequest SaslAuthenticateRequest MetadataRequest ListOffsetsRequest
    InitProducerIdRequest OffsetForLeaderEpochRequest OffsetCommitRequest OffsetFetchRequest FindCoordinatorRequest
    JoinGroupRequest HeartbeatRequest SyncGroupRequest DescribeGroupsRequest ListGroupsRequest
    ShareGroupHeartbeatRequest ShareGroupDescribeRequest ShareFetchRequest ShareAcknowledgeRequest
    DescribeShareGroupOffsetsRequest
    ConsumerGroupHeartbeatRequest ConsumerGroupDescribeRequest StreamsGroupHeartbeatRequest StreamsGroupDescribeRequest
    AddPartitionsToTxnRequest AddOffsetsToTxnRequest EndTxnRequest TxnOffsetCommitRequest DescribeTransactionsRequest
    ListTransactionsRequest DescribeConfigsRequest ListPartitionReassignmentsRequest DescribeLogDirsRequest
    DescribeProducersRequest DescribeClusterRequest DescribeQuorumRequest ListConfigResourcesRequest
    DescribeTopicPartitionsRequest DescribeAclsRequest DescribeUserScramCredentialsRequest
}

fn creation(topic: &CreatableTopic) -> impl Iterator<Item = Change> {
    let (count, factor) = match topic.assignments.first() {
        Some(first) => (topic.assignments.len().to_string(), first.broker_ids.len().to_string()),
        None => (or_default(topic.num_partitions), or_default(topic.replication_factor.into())),
    };
    let settings = topic.configs.iter().map(|config| {
        let (change, value) = configs::of_topic(&topic.name, &config.name, config.value.as_deref().unwrap_or_default());
        change.after(value)
    });
    once(Change::from(topic.name.clone()).after(format!("partitions {count}, replicas {factor}"))).chain(settings)
}

fn deletion<'a>(image: &'a Image, name: &'a str) -> impl Iterator<Item = Change> {
    let layout = image.topic(name).map(|topic| {
        let factor = topic.partitions.values().next().map_or(0, |first| first.factor());
        format!("partitions {}, replicas {factor}", topic.partitions.len())
    });
    let settings = image.overrides(&ConfigScope::Topic(name.to_owned())).iter().map(move |(key, value)| {
        let (change, value) = configs::of_topic(name, key, value);
        change.before(value).after(NONE)
    });
    once(Change::from(name.to_owned()).before(or_none(layout)).after(NONE)).chain(settings)
}

fn election<'a>(image: &'a Image, request: &'a messages::ElectLeadersRequest) -> impl Iterator<Item = Change> {
    let is_preferred = request.election_type == 0;
    let kind = match request.election_type {
        0 => "preferred",
        1 => "unclean",
        _ => "unknown",
    };
    let named = request.topic_partitions.iter().flatten().flat_map(move |topic| {
        let known = image.topic(&topic.topic);
        let leaders = topic.partitions.iter().map(move |index| {
            let known = known.and_then(|known| known.partitions.get(&PartitionIndex(*index)));
            let preferred = known.and_then(|known| known.replicas.first()).filter(|_| is_preferred);
            let after = preferred.map_or_else(|| "any".to_owned(), ToString::to_string);
            (*index, or_none(known.and_then(|known| known.leader)), after)
        });
        by_partition(format!("{kind} election: {:.255}", topic.topic), leaders)
    });
    let all = request.topic_partitions.is_none().then(|| Change::from(format!("{kind} election: all partitions")));
    named.chain(all)
}

fn credential(image: &Image, verb: &str, user: &str, mechanism: i8) -> Change {
    let exists = image.users.get(user).is_some_and(|credentials| credentials.contains_key(&i32::from(mechanism)));
    Change::from(format!("{verb} mechanism {mechanism} of {user}")).before(if exists { HIDDEN } else { NONE })
}

fn or_none(value: Option<impl Display>) -> String {
    value.map_or_else(|| NONE.to_owned(), |value| value.to_string())
}

fn or_default(count: i32) -> String {
    if count == -1 { "default".to_owned() } else { count.to_string() }
}

fn partitions(topic: &str, partitions: impl IntoIterator<Item = impl Display>) -> String {
    format!("{topic} partitions {}", joined(partitions, ", "))
}

fn of_group(group: &str, topics: impl Iterator<Item = String>) -> String {
    format!("group {group}: {}", joined(topics, "; "))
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
