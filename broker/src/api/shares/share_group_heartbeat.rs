//! ShareGroupHeartbeat (key 76, version 1): joins, stays in or leaves a share group.

use thalweg_model::{ErrorCode, Refusal};
use thalweg_proto::v1;
use thalweg_wire::messages::share_group_heartbeat::{Assignment, TopicPartitions};
use thalweg_wire::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

use super::acknowledgements::check_ids;
use super::topic_id;
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::cluster::share_client;
use crate::config::groups::check_shares_are_on;
use crate::config::{group_keys, keys};
use crate::share::queue::with_config;

pub(crate) async fn handle(
    services: &Services,
    cx: &RequestContext,
    request: ShareGroupHeartbeatRequest,
) -> ShareGroupHeartbeatResponse {
    heartbeat(services, cx, request).await.unwrap_or_else(|Refusal { code, message }| ShareGroupHeartbeatResponse {
        error_code: code.code(),
        error_message: Some(message),
        ..Default::default()
    })
}

async fn heartbeat(
    services: &Services,
    cx: &RequestContext,
    request: ShareGroupHeartbeatRequest,
) -> Result<ShareGroupHeartbeatResponse, Refusal> {
    check_shares_are_on(&services.config.properties)?;
    check_ids(&request.group_id, &request.member_id)?;
    check(&request).map_err(|message| Refusal::new(ErrorCode::InvalidRequest, message))?;
    let ShareGroupHeartbeatRequest { group_id, member_id, member_epoch, rack_id, subscribed_topic_names } = request;
    let [session_timeout_ms, interval_ms, member_count_max] = with_config(services, &group_id, |config| {
        [
            config.read(group_keys::SHARE_SESSION_TIMEOUT_MS),
            config.read(group_keys::SHARE_HEARTBEAT_INTERVAL_MS),
            config.of_broker(keys::GROUP_SHARE_MAX_SIZE),
        ]
        .map(|value| value as u32)
    });
    let has_topics = subscribed_topic_names.is_some();
    let mut topics = subscribed_topic_names.unwrap_or_default();
    topics.sort_unstable();
    topics.dedup();
    let member = Some(v1::ShareMemberRecord {
        group_id,
        member_id: member_id.clone(),
        rack: rack_id,
        client_id: cx.client_id().to_owned(),
        client_host: cx.client_host(),
        topics,
        session_timeout_ms,
        removed: false,
    });
    let request = v1::ShareHeartbeatRequest { member, member_epoch, has_topics, member_count_max };
    let response = share_client::heartbeat(services, request).await?;
    let topics = response.assignment.into_iter();
    let topics =
        topics.map(|topic| TopicPartitions { topic_id: topic_id(&topic.topic_id), partitions: topic.partitions });
    Ok(ShareGroupHeartbeatResponse {
        member_id: Some(member_id),
        member_epoch: response.member_epoch,
        heartbeat_interval_ms: if member_epoch < 0 { 0 } else { interval_ms as i32 },
        assignment: response.has_assignment.then(|| Assignment { topic_partitions: topics.collect() }),
        ..Default::default()
    })
}

fn check(request: &ShareGroupHeartbeatRequest) -> Result<(), &'static str> {
    let topics = request.subscribed_topic_names.as_deref().unwrap_or_default();
    if request.member_epoch < -1 {
        Err("the member epoch must be -1 or more")
    } else if request.member_epoch == 0 && topics.is_empty() {
        Err("a member must subscribe to a topic when it joins")
    } else if request.rack_id.as_ref().is_some_and(|rack| rack.trim().is_empty()) {
        Err("the rack id must not be empty")
    } else if topics.iter().map(|name| name.len() + 1).sum::<usize>() > SUBSCRIPTION_BYTES_MAX {
        Err("the subscribed topic names exceed 256 KiB")
    } else {
        Ok(())
    }
}

const SUBSCRIPTION_BYTES_MAX: usize = 256 << 10;
