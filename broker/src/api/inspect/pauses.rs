//! The Inspect requests of `thalweg group pause` and `resume`, without the topics that the caller may not describe.

use thalweg_inspect::pause::{Holder, Pause, PauseOrder, PauseOutcome, PauseStatus, Topics};
use thalweg_model::acl::ResourceType;
use thalweg_model::{ErrorCode, Refusal};
use thalweg_proto::v1;

use super::{INVALID, diagnoses};
use crate::api::access::Access;
use crate::api::access::table::Action;
use crate::api::group_gateway::code_and_message;
use crate::api::request::RequestContext;
use crate::api::services::Services;
use crate::share::queue::with_config;

pub(super) async fn change(services: &Services, cx: &RequestContext, subject: &str) -> Result<PauseOutcome, Refusal> {
    let order: PauseOrder = serde_json::from_str(subject).map_err(|_| INVALID)?;
    let access = Access::of(services, cx).map(|access| access.to(ORDER));
    let check = |topic: &String| match access.as_ref().and_then(|access| access.denial(ResourceType::Topic, topic)) {
        Some(code) => Err(Refusal::new(code, "a pause needs Describe on its topics")),
        None => Ok(()),
    };
    order.topics.keys().chain(order.first_offsets.iter().map(|(topic, ..)| topic)).try_for_each(check)?;

    let settings = Some(with_config(services, &order.group, |config| config.consumer_settings()));
    let topic = |(name, partitions)| v1::SelectedTopic { name, partitions: Vec::from_iter(partitions) };
    let offset = |(topic, partition, offset)| v1::CommitOffset {
        topic,
        partition,
        offset,
        leader_epoch: -1,
        ..Default::default()
    };
    let change = v1::ChangePause {
        group_id: order.group,
        is_resume: order.is_resume,
        topics: order.topics.into_iter().map(topic).collect(),
        first_offsets: order.first_offsets.into_iter().map(offset).collect(),
        user: cx.caller().principal.clone(),
        subscribed_topics: Vec::new(),
    };
    let request = v1::ChangePauseRequest { change: Some(change), dry_run: order.dry_run, settings };
    let response = services.consumers.change_pause(request).await?;
    check_response(response.error.as_ref())?;
    response.without_offset.iter().map(|topic| &topic.name).try_for_each(check)?;
    Ok(PauseOutcome { without_offset: topics(response.without_offset, |_| true) })
}

pub(super) async fn status(services: &Services, cx: &RequestContext, group_id: String) -> Result<PauseStatus, Refusal> {
    let settings = Some(with_config(services, &group_id, |config| config.consumer_settings()));
    let request = v1::DescribePausesRequest { group_id, settings };
    let response = services.consumers.describe_pauses(request).await?;
    check_response(response.error.as_ref())?;
    let found = response.group.ok_or(ErrorCode::GroupIdNotFound)?;

    let access = Access::of(services, cx).map(|access| access.to(ORDER));
    let shows = |topic: &str| access.as_ref().is_none_or(|access| access.allows(ResourceType::Topic, topic));
    let holder = |one: v1::PauseHolder| Holder {
        member: diagnoses::member(one.member.unwrap_or_default()),
        topics: topics(one.topics, shows),
    };
    let assignor = Some(found.assignor()).filter(|assignor| *assignor != v1::Assignor::Unset);
    Ok(PauseStatus {
        pause: found.pause.map(|one| pause(one, shows)),
        holders: found.holders.into_iter().map(holder).collect(),
        without_offset: topics(found.without_offset, shows),
        is_classic: found.is_classic,
        is_assigned_by_coordinator: found.is_assigned_by_coordinator,
        wants_coordinator: found.wants_coordinator,
        obstacle: found.obstacle,
        assignor: assignor.map(|assignor| assignor.name().to_owned()),
    })
}

pub(super) fn pause(pause: v1::GroupPause, shows: impl Fn(&str) -> bool) -> Pause {
    let v1::GroupPause { topics: selected, user, paused_at_ms } = pause;
    Pause { user, paused_at_ms, is_whole_group: selected.is_empty(), topics: topics(selected, shows) }
}

fn topics(selected: Vec<v1::SelectedTopic>, shows: impl Fn(&str) -> bool) -> Topics {
    let shown = selected.into_iter().filter(|topic| shows(&topic.name));
    shown.map(|topic| (topic.name, topic.partitions.into_iter().collect())).collect()
}

fn check_response(error: Option<&v1::KafkaError>) -> Result<(), Refusal> {
    let (code, message) = code_and_message(error);
    if code.is_error() { Err(Refusal::new(code, message.unwrap_or_default())) } else { Ok(()) }
}

const ORDER: Action = Action::Inspect("group-pause");
