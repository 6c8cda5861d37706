//! What the leader refuses before Raft, so that no entry is too costly to apply or too large to deliver.
//!
//! These checks do not run when an entry is applied. They hold at every feature level, and changing one needs no new level.

mod fields;
pub(crate) mod links;
pub(crate) mod schemas;

use std::collections::BTreeMap;

use prost::Message;
use thalweg_model::collect::CollectTree;
use thalweg_model::limits::{CHANGES_MAX, STRING_BYTES_MAX};
use thalweg_model::{ErrorCode, NodeId};
use thalweg_proto::v1::command::Kind;
use thalweg_proto::v1::{
    AlterConfigs, ChangePause, ConsumerHeartbeat, GroupCommit, GrowTopic, JoinRequest, KafkaError, NewTopic,
    RegisterBrokerRequest, StreamsHeartbeat,
};

use super::brokers::is_same_storage;
use super::outcome::Outcome;
use super::starts::new_partitions::{self, bytes_per_partition};
use super::state::State;
use super::{configs, error, security};

type Checked = Result<(), KafkaError>;

/// The limits that hold in any state. The proposer applies them to every command.
///
/// Commands that repeat what is stored have none here: an earlier release may have stored more, and that must still expire.
pub(crate) fn check(kind: &Kind) -> Checked {
    check_sizes(kind)?;
    let bytes = fields::longest(kind);
    if bytes <= STRING_BYTES_MAX {
        return Ok(());
    }
    // A broker stops on this code, and retries after any other.
    let code = if matches!(kind, Kind::RegisterBroker(_)) {
        ErrorCode::InvalidRegistration
    } else {
        ErrorCode::InvalidRequest
    };
    Err(error(code, format!("a name or id in the request has {bytes} bytes, and the limit is {STRING_BYTES_MAX}")))
}

fn check_sizes(kind: &Kind) -> Checked {
    match kind {
        Kind::CreateTopics(command) => {
            check_admin(command, command.topics.len(), "topics")?;
            check_new_topics(&command.topics, command.partitions_max)
        }
        Kind::DeleteTopics(command) => check_admin(command, command.topics.len(), "topics"),
        Kind::CreatePartitions(command) => check_admin(command, command.topics.len(), "topics"),
        Kind::AlterConfigs(command) => check_settings(command),
        Kind::AlterSecurity(request) => check_admin(request, security::change_count(request), "changes"),
        Kind::ElectLeaders(request) => {
            check_bytes(request, ADMIN_BYTES_MAX)?;
            check_count(request.topics.iter().map(|topic| topic.partitions.len()).sum(), PARTITIONS_MAX, "partitions")?;
            // The result of each partition repeats its topic's name.
            let copies = request.topics.iter().map(|topic| topic.topic.len().saturating_mul(topic.partitions.len()));
            check_count(copies.fold(0, usize::saturating_add), ADMIN_BYTES_MAX, "bytes of topic names, one for each partition")
        }
        Kind::AlterReassignments(request) => {
            check_bytes(request, ADMIN_BYTES_MAX)?;
            check_count(request.partitions.len(), PARTITIONS_MAX, "partitions")
        }
        Kind::StartPlan(command) => check_bytes(command, ADMIN_BYTES_MAX),
        Kind::RegisterBroker(command) => command.request.iter().try_for_each(check_registration),
        Kind::CreateToken(command) => check_bytes(command, SMALL_BYTES_MAX),
        Kind::RevokeToken(command) => check_bytes(command, SMALL_BYTES_MAX),
        Kind::AdmitNode(command) => check_bytes(command, SMALL_BYTES_MAX),
        Kind::OfferCoordinator(command) => check_bytes(command, SMALL_BYTES_MAX),
        Kind::RevokeCertificates(command) => check_bytes(command, SMALL_BYTES_MAX),
        // The session checks it with `check_streams`.
        Kind::ChangeStreamsGroup(_) => Ok(()),
        Kind::StartAutomaticPlan(plan) => check_bytes(plan, ADMIN_BYTES_MAX),
        Kind::CommitHeads(request) => check_count(request.changes.len(), PARTITIONS_MAX, "changes"),
        Kind::ForgetTopics(emptied) => check_count(emptied.topic_ids.len(), PARTITIONS_MAX, "topics"),
        Kind::ChangePause(change) => check_pause(change),
        Kind::StoreStarts(command) => check_bytes(command, ADMIN_BYTES_MAX),
        Kind::ChangeRestorable(change) => check_bytes(change, ADMIN_BYTES_MAX),
        Kind::ChangeLimit(command) => check_bytes(command, LIMIT_BYTES_MAX),
        Kind::MarkLimit(command) => check_bytes(command, LIMIT_BYTES_MAX),
        Kind::ChangeLink(change) => links::check(change),
        Kind::ChangeSchemas(change) => schemas::check(change),
        // These store no new names.
        Kind::ExpireShareGroups(_)
        | Kind::ReportDrained(_)
        | Kind::MarkDormant(_)
        | Kind::ConfirmCuts(_)
        | Kind::ClaimBucket(_) => Ok(()),
        // The session checks these with `check_join`, `check_consumer` and `check_commit`.
        Kind::SaveGeneration(_)
        | Kind::SaveAssignment(_)
        | Kind::ReplaceMember(_)
        | Kind::ChangeConsumerGroup(_)
        | Kind::CommitOffsets(_)
        // These have only the limit on each field.
        | Kind::Transaction(_)
        | Kind::Share(_)
        // These store nothing whose length a caller chooses, or the registry bounds it.
        | Kind::InitCluster(_)
        | Kind::VerifyHash(_)
        | Kind::ForceLevel(_)
        | Kind::RaiseLevel(_)
        | Kind::FenceBroker(_)
        | Kind::UnfenceBroker(_)
        | Kind::BeginShutdown(_)
        | Kind::MarkBroker(_)
        | Kind::MarkSlow(_)
        | Kind::MarkSynced(_)
        | Kind::UnregisterBroker(_)
        | Kind::ReportResources(_)
        | Kind::TakeOffline(_)
        | Kind::AlterIsr(_)
        | Kind::WithdrawReplicas(_)
        | Kind::ElectReplica(_)
        | Kind::EndPlan(_)
        | Kind::AllocateProducerIds(_)
        | Kind::AdmitCoordinator(_)
        | Kind::ReadmitCoordinator(_)
        | Kind::RetireCoordinator(_)
        | Kind::DeleteGroup(_)
        | Kind::DeleteOffsets(_)
        | Kind::ExpireOffsets(_)
        | Kind::ExpireUnsubscribed(_)
        // A recovery must take whatever the brokers have.
        | Kind::AdoptLogs(_) => Ok(()),
    }
}

/// The outcome of an administrative command that is not to be proposed; `None` if it is. Includes [`check`].
pub(crate) fn precheck(state: &State, kind: &Kind) -> Option<Outcome> {
    let checked = check(kind).and_then(|()| match kind {
        Kind::AlterConfigs(command) => configs::precheck(state, command),
        Kind::CreateTopics(command) => check_room_for_settings(state, &command.topics).map(|()| None),
        Kind::CreatePartitions(command) => check_growth(state, &command.topics, command.partitions_max).map(|()| None),
        _ => Ok(None),
    });
    checked.unwrap_or_else(|refused| Some(Outcome::Refused(refused)))
}

/// What [`precheck`] costs, in rows of a query. Checking one topic's settings costs about as much as reading a hundred.
pub(crate) fn row_count(command: &AlterConfigs) -> usize {
    100 * command.resources.len() + command.encoded_len() / 16
}

/// A broker that is registered may always register again.
pub(crate) fn check_room_for_broker(state: &State, request: &RegisterBrokerRequest) -> Checked {
    let is_known = match request.broker_id {
        -1 => state.brokers().any(|(_, stored)| is_same_storage(stored, request)),
        id => state.broker(NodeId(id)).is_some(),
    };
    if is_known || state.brokers().count() < BROKERS_MAX {
        return Ok(());
    }
    let message =
        format!("a cluster has at most {BROKERS_MAX} brokers; remove those that are gone: thalweg broker remove ID");
    Err(error(ErrorCode::InvalidRegistration, message))
}

pub(crate) fn check_join(state: &State, request: &JoinRequest) -> Checked {
    check_count(request.protocols.len(), PROTOCOLS_MAX, "protocols")?;
    let names = [&request.protocol_type, &request.client_id, &request.client_host];
    let protocols = request.protocols.iter().map(|protocol| &protocol.name);
    check_strings(names.into_iter().chain(&request.instance_id).chain(protocols).chain(&request.hidden_topics))?;
    check_group(state, &request.group_id)
}

pub(crate) fn check_consumer(state: &State, group_id: &str, request: &ConsumerHeartbeat) -> Checked {
    let names = [&request.member_id, &request.client_id, &request.client_host].into_iter();
    let topics = request.topics.iter().flat_map(|topics| &topics.names);
    let pattern = request.pattern.iter().flat_map(|resolved| resolved.matches.iter().chain([&resolved.pattern]));
    check_strings(names.chain(&request.instance_id).chain(&request.rack).chain(topics).chain(pattern))?;
    check_group(state, group_id)
}

pub(crate) fn check_streams(state: &State, group_id: &str, request: &StreamsHeartbeat) -> Checked {
    let names = [&request.member_id, &request.client_id, &request.client_host];
    let optional = [&request.instance_id, &request.rack, &request.process_id].into_iter().flatten();
    check_strings(names.into_iter().chain(optional).chain(request.endpoint.iter().map(|endpoint| &endpoint.host)))?;
    check_strings(request.tags.iter().flat_map(|all| all.tags.keys().chain(all.tags.values())))?;
    check_strings(request.settings.iter().flat_map(|settings| &settings.rack_tags))?;
    for one in request.topology.iter().flat_map(|topology| &topology.subtopologies) {
        let joined = one.copartition_groups.iter().flat_map(|group| &group.topics);
        check_strings(one.source_topics.iter().chain(&one.repartition_sinks).chain(joined))?;
        for topic in one.repartition_sources.iter().chain(&one.changelogs) {
            check_strings(topic.configs.keys().chain(topic.configs.values()).chain([&topic.name]))?;
        }
    }
    check_group(state, group_id)
}

fn check_pause(change: &ChangePause) -> Checked {
    check_count(change.first_offsets.len(), PARTITIONS_MAX, "offsets")?;
    // The record of each offset repeats the group id.
    let copies = change.group_id.len().saturating_mul(change.first_offsets.len());
    check_count(copies, ADMIN_BYTES_MAX, "bytes of the group id, once for each offset")?;
    check_bytes(change, ADMIN_BYTES_MAX)
}

pub(crate) fn check_commit(state: &State, commit: &GroupCommit) -> Checked {
    check_group(state, &commit.group_id)?;
    state.usage().check_metadata(state, commit)
}

/// The id that a classic member is given: its name, shortened if the id would not fit a string, and `fresh_id`.
pub(crate) fn member_id(name: &str, fresh_id: &str) -> String {
    format!("{}-{fresh_id}", thalweg_model::limits::prefix(name, STRING_BYTES_MAX - 1 - fresh_id.len()))
}

pub(super) fn check_count(count: usize, max: usize, items: &str) -> Checked {
    if count <= max {
        return Ok(());
    }
    Err(error(ErrorCode::PolicyViolation, format!("a request takes at most {max} {items}; split it")))
}

pub(super) fn check_strings<'a>(texts: impl IntoIterator<Item = &'a String>) -> Checked {
    texts.into_iter().try_for_each(|text| check_string(text))
}

fn check_string(text: &str) -> Checked {
    if text.len() <= STRING_BYTES_MAX {
        return Ok(());
    }
    let message = format!("'{text:.40}...' has {} bytes, and the limit is {STRING_BYTES_MAX}", text.len());
    Err(error(ErrorCode::InvalidRequest, message))
}

fn check_bytes(command: &impl Message, max: usize) -> Checked {
    let bytes = command.encoded_len();
    if bytes <= max {
        return Ok(());
    }
    Err(error(ErrorCode::PolicyViolation, format!("the request takes {bytes} bytes, and the limit is {max}; split it")))
}

fn check_admin(command: &impl Message, count: usize, items: &str) -> Checked {
    check_count(count, CHANGES_MAX, items)?;
    check_bytes(command, ADMIN_BYTES_MAX)
}

fn check_group(state: &State, id: &str) -> Checked {
    check_string(id)?;
    // The limit is rarely reached, so most requests need no lookup.
    let has_room = state.usage().check(state.usage().with_group(id));
    has_room.or_else(|refused| state.group(id).map(drop).ok_or(refused))
}

fn check_new_topics(topics: &[NewTopic], per_topic_max: i32) -> Checked {
    let settings = topics.iter().flat_map(|topic| &topic.configs);
    check_strings(settings.flat_map(|entry| std::iter::once(&entry.key).chain(&entry.value)))?;
    let count = |topic: &NewTopic| topic.assignments.len().max(usize::try_from(topic.partitions).unwrap_or(0));
    check_new_partitions(topics.iter().map(count), per_topic_max)
}

fn check_growth(state: &State, topics: &[GrowTopic], per_topic_max: i32) -> Checked {
    // The registry refuses a topic that is named twice, so counting its partitions once is enough.
    let wanted: BTreeMap<&str, i32> = topics.iter().map(|topic| (topic.name.as_str(), topic.partitions)).collect_tree();
    let grown =
        Vec::from_iter(wanted.into_iter().filter(|(_, count)| *count <= per_topic_max).filter_map(|(name, count)| {
            let topic = state.topic(name)?;
            Some((name, topic, usize::try_from(count).ok()?.checked_sub(state.partition_count_of(topic.id))?))
        }));
    check_new_partitions(grown.iter().map(|(_, _, added)| *added), per_topic_max)?;

    let bytes =
        grown.iter().map(|(name, topic, added)| bytes_per_partition(state, name, topic.id).saturating_mul(*added));
    if bytes.fold(0, usize::saturating_add) <= new_partitions::BYTES_MAX {
        return Ok(());
    }
    let message = format!(
        "each group that reads the topic gets an offset in each new partition, and one request stores at most {} MiB of them; \
         add the partitions in smaller steps, or delete unused groups",
        new_partitions::BYTES_MAX >> 20
    );
    Err(error(ErrorCode::PolicyViolation, message))
}

/// A topic above `per_topic_max` does not count: the registry refuses it with an error of its own.
fn check_new_partitions(counts: impl Iterator<Item = usize>, per_topic_max: i32) -> Checked {
    let per_topic_max = usize::try_from(per_topic_max).unwrap_or(0);
    let total = counts.filter(|count| *count <= per_topic_max).sum();
    check_count(total, PARTITIONS_MAX.max(per_topic_max), "new partitions")
}

fn check_room_for_settings(state: &State, topics: &[NewTopic]) -> Checked {
    let mut after = state.usage();
    for topic in topics.iter().filter(|topic| state.topic(&topic.name).is_none()) {
        for entry in &topic.configs {
            after = after.with_setting(&topic.name, &entry.key, entry.value());
        }
    }
    state.usage().check(after)
}

/// Names may be longer than a string, so that what an earlier release stored under such a name can be deleted.
fn check_settings(AlterConfigs { resources, file_defaults }: &AlterConfigs) -> Checked {
    check_count(resources.len(), RESOURCES_MAX, "resources")?;
    let mut bytes: usize = file_defaults.iter().map(|(key, value)| key.len() + value.len() + 6).sum();
    for resource in resources {
        for change in &resource.changes {
            check_strings(&change.value)?;
            // Each record repeats the name.
            bytes += resource.name.len() + change.encoded_len() + 2;
        }
    }
    check_count(bytes, SETTINGS_BYTES_MAX, "bytes of settings")
}

/// Every broker gets the registration, and Metadata shows its addresses and rack.
fn check_registration(request: &RegisterBrokerRequest) -> Checked {
    let endpoint_bytes: usize = request.endpoints.iter().map(|endpoint| endpoint.encoded_len() + 2).sum();
    let texts = [request.rack(), &request.version, &request.boot_id];
    let bytes = endpoint_bytes + texts.map(str::len).iter().sum::<usize>() + request.process_id.len();
    check_strings(request.endpoints.iter().map(|endpoint| &endpoint.host).chain(&request.rack))
        .map_err(|refused| error(ErrorCode::InvalidRegistration, refused.message))?;
    if bytes <= REGISTRATION_BYTES_MAX && request.log_dirs.len() <= LOG_DIRS_MAX {
        return Ok(());
    }
    let message =
        format!("a broker has at most {LOG_DIRS_MAX} log directories, and {REGISTRATION_BYTES_MAX} bytes of addresses");
    Err(error(ErrorCode::InvalidRegistration, message))
}

/// Ten times Kafka's limit, because one topic may have this many.
const PARTITIONS_MAX: usize = 100_000;
/// Tools such as MirrorMaker name every topic in one request. Only settings that change count against [`CHANGES_MAX`].
const RESOURCES_MAX: usize = 100_000;
const SETTINGS_BYTES_MAX: usize = 64 << 20;
const ADMIN_BYTES_MAX: usize = 32 << 20;
/// Of commands that hold only ids, hashes and an address.
const SMALL_BYTES_MAX: usize = 4 << 10;
/// Holds the largest valid limit on prefixes.
const LIMIT_BYTES_MAX: usize = 16 << 10;
/// A listener on all interfaces has an endpoint for each.
const REGISTRATION_BYTES_MAX: usize = 1 << 20;
/// Brokers that are down count until they are removed.
const BROKERS_MAX: usize = 10_000;
const LOG_DIRS_MAX: usize = 1_000;
/// The election of a protocol compares each member's list with the others'. Clients offer up to four.
const PROTOCOLS_MAX: usize = 100;
