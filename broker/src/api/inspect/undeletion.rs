//! The Inspect requests that list deleted topics and restore one.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use thalweg_inspect::undeletion::{DeletedTopic, KeptLog, KeptLogs, UndeleteOrder, UndeletedPartition, Undeletion};
use thalweg_inspect::{TypedQuestion, typed};
use thalweg_model::acl::ResourceType;
use thalweg_model::{ErrorCode, NodeId, Refusal, TopicId};
use thalweg_proto::undeletion::{GRACE_KEY, grace_ms};
use thalweg_proto::v1;
use thalweg_proto::v1::undeletion_client::UndeletionClient;
use thalweg_wire::Api;
use tokio::time::timeout;
use tracing::warn;

use super::INVALID;
use crate::api::access::Access;
use crate::api::access::table::Action;
use crate::api::admin_calls::{ANSWER_BYTES_MAX, refused};
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::cluster::rpc::in_time;
use crate::config::keys;
use crate::machine::api::offsets_topic;
use crate::machine::image::ConfigScope;

/// Oldest first.
pub(super) async fn list(services: &Services, cx: &RequestContext) -> Vec<DeletedTopic> {
    services.catch_up.prefer().await;
    let (image, access) = (services.next_image(), Access::of(services, cx));
    let grace_ms = grace_ms(image.overrides(&ConfigScope::BrokerDefault).get(GRACE_KEY));
    let mut topics = Vec::from_iter(image.restorable.iter().filter(|(_, topic)| shows(access.as_ref(), &topic.name)));
    topics.sort_by_key(|(_, topic)| topic.index);
    let described = topics.into_iter().map(|(id, topic)| {
        let v1::Deleter { principal, host } = topic.deleter.clone().unwrap_or_default();
        DeletedTopic {
            name: topic.name.clone(),
            topic_id: id.to_base64(),
            deleted_at_ms: topic.deleted_at_ms,
            expires_at_ms: topic.expires_at_ms(grace_ms),
            deleted_by: principal,
            deleted_from: host,
            partition_count: topic.partition_count,
            replication_factor: topic.replication_factor,
            brokers: topic.holders.iter().map(|holder| holder.broker_id).collect(),
            bucket_bytes: topic.bucket_bytes,
        }
    });
    described.collect()
}

/// `subject`: a topic id, or empty for all topics.
pub(super) async fn kept(services: &Services, cx: &RequestContext, subject: &str) -> KeptLogs {
    services.catch_up.prefer().await;
    let last_index = services.next_image().restorable.values().map(|topic| topic.index).max();
    has_set_aside(services, last_index.unwrap_or(0), LISTING_WAIT).await;
    let (image, access, wanted) = (services.next_image(), Access::of(services, cx), TopicId::from_base64(subject));
    own_logs(services, |id| {
        (subject.is_empty() || wanted == Some(id))
            && image.restorable.get(&id).is_some_and(|topic| shows(access.as_ref(), &topic.name))
    })
}

/// For the broker that restores a topic. `subject`: its id, and the index of its deletion.
pub(super) async fn surviving(services: &Services, subject: &str) -> Result<KeptLogs, Refusal> {
    let (id, index): (String, u64) = serde_json::from_str(subject).map_err(|_| INVALID)?;
    if !has_set_aside(services, index, SURVEY_WAIT).await {
        return Err(Refusal::new(ErrorCode::RequestTimedOut, "the broker is still closing the topic's logs"));
    }
    let wanted = TopicId::from_base64(&id);
    Ok(own_logs(services, |id| wanted == Some(id)))
}

/// Returns when this broker has the topic.
pub(super) async fn undelete(services: &Services, cx: &RequestContext, subject: &str) -> Result<Undeletion, Refusal> {
    let order: UndeleteOrder = serde_json::from_str(subject).map_err(|_| INVALID)?;
    let parse = |text: &str| {
        TopicId::from_base64(text).ok_or_else(|| Refusal::new(INVALID, format!("'{text:.64}' is not a topic id")))
    };
    let (id, replaced) = (parse(&order.topic_id)?, order.replaced_id.as_deref().map(parse).transpose()?);
    services.catch_up.require().await?;
    let topic = services.next_image().restorable.get(&id).cloned().ok_or_else(|| {
        Refusal::new(ErrorCode::UnknownTopicId, "no such topic can be restored; see `thalweg topic list --deleted`")
    })?;
    check_order(services, cx, &topic.name, &order)?;

    let surveyed = survey(services, id, &topic).await;
    let size_bytes = size_of_one_copy(&surveyed);
    check_bytes(services, &order.name, replaced.is_some(), size_bytes)?;
    let topic = v1::UndeleteTopic {
        topic_id: id.0.to_vec().into(),
        index: topic.index,
        name: order.name,
        replaced_id: replaced.map(|id| id.0.to_vec()).unwrap_or_default().into(),
        accepts_loss: order.accepts_loss,
        brokers: surveyed.iter().map(|(broker, logs)| held(*broker, logs)).collect(),
        deleter: Some(cx.deleter()),
    };
    let request = v1::UndeleteRequest { topic: Some(topic), validate_only: order.dry_run };
    let call = services.coordinators.call_change(TIMEOUT, |channel| {
        let (request, client) = (request.clone(), UndeletionClient::new(channel));
        async move { in_time(TIMEOUT, client.max_decoding_message_size(ANSWER_BYTES_MAX).undelete(request)).await }
    });
    let response = call.await.map_err(|error| Refusal::new(error.admin_code(), error.to_string()))?;
    refused(response.error.as_ref())?;
    services.applied(response.index).await;
    Ok(report(Access::of(services, cx), response, size_bytes))
}

/// Ends the grace of all deleted topics with these names, and returns when this broker knows of that. The caller authorizes it.
pub(super) async fn purge(services: &Services, names: Vec<String>) -> Result<(), Refusal> {
    services.catch_up.require().await?;
    let wanted = std::collections::BTreeSet::from_iter(&names);
    if !services.next_image().restorable.values().any(|topic| wanted.contains(&topic.name)) {
        return Ok(());
    }
    let call = services.coordinators.call_change(TIMEOUT, |channel| {
        let request = v1::PurgeTopics { names: names.clone() };
        async move { in_time(TIMEOUT, UndeletionClient::new(channel).purge(request)).await }
    });
    let response = call.await.map_err(|error| Refusal::new(error.admin_code(), error.to_string()))?;
    refused(response.error.as_ref())?;
    services.applied(response.index).await;
    Ok(())
}

/// The caller could have copied the records itself, and could have purged them.
fn check_order(services: &Services, cx: &RequestContext, former: &str, order: &UndeleteOrder) -> Result<(), Refusal> {
    let (name, replaces) = (order.name.as_str(), order.replaced_id.is_some());
    let needs = [(Api::Fetch, former), (Api::DeleteTopics, former), (Api::CreateTopics, name), (Api::Produce, name)];
    if let Some(access) = Access::of(services, cx) {
        for (api, topic) in needs.into_iter().chain(replaces.then_some((Api::DeleteTopics, name))) {
            if let Some(code) = access.to(Action::Api(api)).denial(ResourceType::Topic, topic) {
                let message = "an undeletion needs Read and Delete on the former name, Create and Write on the new one, and \
                    Delete on a topic that it replaces";
                return Err(Refusal::new(code, message));
            }
        }
    }
    if offsets_topic::is_managed(&services.next_image(), name) {
        return Err(Refusal::new(ErrorCode::PolicyViolation, offsets_topic::READ_ONLY));
    }
    if replaces && !services.config.properties.read(keys::DELETE_TOPIC_ENABLE) {
        let message = format!("broker {} has delete.topic.enable=false", services.node_id());
        return Err(Refusal::new(ErrorCode::TopicDeletionDisabled, message));
    }
    Ok(())
}

/// A replaced topic frees an unknown part of a limit, so then only the restored topic's own size is compared.
fn check_bytes(services: &Services, name: &str, replaces: bool, size_bytes: u64) -> Result<(), Refusal> {
    for usage in services.limit_usage.report(services).limits {
        let used_bytes = usage.used_bytes.filter(|_| !replaces).unwrap_or(0);
        if let Some(max) = usage.limit.bytes.filter(|max| used_bytes.saturating_add(size_bytes) > *max)
            && usage.limit.prefixes.iter().any(|prefix| name.starts_with(prefix))
        {
            let message = format!(
                "limit '{}' allows {max} bytes; its topics have {used_bytes}, and topic '{name}' would add {size_bytes}; \
                 delete records, or have the limit raised",
                usage.limit.name
            );
            return Err(Refusal::new(ErrorCode::PolicyViolation, message));
        }
    }
    Ok(())
}

/// Asks each live broker, because an entry from a backup may lack replicas. One that does not answer is left out.
async fn survey(services: &Services, id: TopicId, topic: &v1::RestorableTopic) -> Vec<(NodeId, KeptLogs)> {
    let (image, subject) =
        (services.next_image().clone(), serde_json::json!([id.to_base64(), topic.index]).to_string());
    let brokers = image.brokers.keys().copied();
    let asked = brokers.filter(|id| image.brokers.get(id).is_some_and(|broker| !broker.fenced)).map(async |broker| {
        let logs = if broker == services.node_id() {
            surviving(services, &subject).await.map_err(|refusal| refusal.message)
        } else {
            ask(services, broker, &subject).await
        };
        let logs =
            logs.inspect_err(|error| warn!(%broker, %error, "a broker has not listed its logs for an undeletion"));
        Some((broker, logs.ok()?))
    });
    join_all(Vec::from_iter(asked)).await.into_iter().flatten().collect()
}

async fn ask(services: &Services, broker: NodeId, subject: &str) -> Result<KeptLogs, String> {
    let response = services.retention_peers.call(services, broker, 0, &typed::SurvivingLogs::about(subject)).await?;
    match response.error_code {
        0 => serde_json::from_str(&response.document).map_err(|error| error.to_string()),
        code => Err(response.error_message.unwrap_or_else(|| format!("error {code}"))),
    }
}

pub(super) async fn has_set_aside(services: &Services, index: u64, wait: Duration) -> bool {
    let mut cleared = services.cleared.subscribe();
    timeout(wait, async { cleared.wait_for(|cleared| *cleared >= index).await.is_ok() }).await.unwrap_or(false)
}

fn own_logs(services: &Services, is_wanted: impl Fn(TopicId) -> bool) -> KeptLogs {
    let own = services.image().brokers.get(&services.node_id()).map(|broker| broker.epoch.0);
    let mut report = KeptLogs { broker_epoch: own.unwrap_or(-1), topics: BTreeMap::new() };
    for kept in services.dirs().into_iter().flat_map(|dirs| dirs.kept()).filter(|kept| is_wanted(kept.log.topic_id)) {
        report.topics.entry(kept.log.topic_id.to_base64()).or_default().push(KeptLog {
            partition: kept.log.partition.0,
            leader_epoch: kept.log.leader_epoch.0,
            log_start_offset: kept.log.log_start_offset.0,
            high_watermark: kept.log.high_watermark.0,
            log_end_offset: kept.log.log_end_offset.0,
            is_whole: kept.log.is_whole,
            size_bytes: kept.size_bytes,
        });
    }
    report
}

/// The furthest of a partition's logs comes last, and so counts.
fn held(broker: NodeId, kept: &KeptLogs) -> v1::HeldLogs {
    let mut logs = Vec::from_iter(kept.topics.values().flatten().map(|log| v1::HeldLog {
        partition: log.partition,
        leader_epoch: log.leader_epoch,
        log_start_offset: log.log_start_offset,
        high_watermark: log.high_watermark,
        log_end_offset: log.log_end_offset,
        is_whole: log.is_whole,
    }));
    logs.sort_by_key(|log| (log.partition, log.leader_epoch, log.log_end_offset));
    v1::HeldLogs { broker_id: broker.0, broker_epoch: kept.broker_epoch, logs }
}

fn size_of_one_copy(surveyed: &[(NodeId, KeptLogs)]) -> u64 {
    let mut sizes = BTreeMap::<i32, u64>::new();
    for log in surveyed.iter().flat_map(|(_, kept)| kept.topics.values().flatten()) {
        let size = sizes.entry(log.partition).or_default();
        *size = log.size_bytes.max(*size);
    }
    sizes.into_values().sum()
}

fn report(access: Option<Access<'_>>, response: v1::UndeleteResponse, size_bytes: u64) -> Undeletion {
    let v1::UndeleteResponse { partitions, group_ids: mut groups, moved_group_ids: mut moved_groups, configs, .. } =
        response;
    let mut hidden = std::collections::BTreeSet::new();
    if let Some(access) = access.map(|access| access.to(Action::Api(Api::DescribeGroups))) {
        for ids in [&mut groups, &mut moved_groups] {
            hidden.extend(ids.extract_if(.., |id| !access.allows(ResourceType::Group, id)));
        }
    }
    let partitions = partitions.into_iter().map(|one| UndeletedPartition {
        log_start_offset: one.log_start_offset,
        log_end_offset: one.log_end_offset,
        holders: one.holders,
        is_complete: one.is_complete,
        known_end_offset: one.known_end_offset,
        absent_brokers: one.absent_brokers,
    });
    Undeletion {
        partitions: partitions.collect(),
        size_bytes,
        configs: configs.into_iter().filter_map(|entry| Some((entry.key, entry.value?))).collect(),
        groups,
        moved_groups,
        hidden_group_count: hidden.len(),
    }
}

pub(super) fn shows(access: Option<&Access<'_>>, topic: &str) -> bool {
    access.is_none_or(|access| access.to(Action::Inspect("usage")).allows(ResourceType::Topic, topic))
}

const TIMEOUT: Duration = Duration::from_secs(20);
const LISTING_WAIT: Duration = Duration::from_secs(2);
/// Below the timeout of a call between brokers.
const SURVEY_WAIT: Duration = Duration::from_secs(8);
