//! The routes `topic/*`, except those for records.

use std::collections::BTreeMap;
use std::slice::from_ref;

use serde_json::{Value, json};
use thalweg_admin::configs::{ignored_warning, ignored_warnings, setting, unit_warning};
use thalweg_admin::gaps::{Gaps, NOT_READ};
use thalweg_admin::position::Position;
use thalweg_admin::selection::Selection;
use thalweg_admin::topic::describe::TopicDetails;
use thalweg_admin::topic::retention::Retention;
use thalweg_admin::topic::trim::Trim;
use thalweg_admin::topic::{change, list, losses, policies};
use thalweg_admin::{Notes, figures};
use thalweg_client::admin::ConfigChange;
use thalweg_client::{ErrorCode, NewTopic, Offset};

use super::records::parse_cursor;
use super::{flags, live_brokers, shown};
use crate::call::{Call, Reply};
use crate::error::{ApiError, Result};

pub(super) async fn list(call: &mut Call) -> Result<Reply> {
    let with_internal = call.parameters.switch("internal")?;
    call.parameters.finish()?;
    let mut line = call.command("topic/list", None);
    line.switch("--internal", with_internal);
    Ok(line.reply(json!(list::list(&call.admin(), with_internal).await?), Notes::new()))
}

pub(super) async fn usage(call: &mut Call) -> Result<Reply> {
    let (cluster, mut notes) = (live_brokers(call).await?, Notes::new());
    let data = json!(figures::topic_usage(&call.admin(), &cluster, &mut notes).await?);
    Ok(Reply { data, command: None, notes })
}

pub(super) async fn policies(call: &mut Call) -> Result<Reply> {
    call.parameters.finish()?;
    Ok(Reply { data: json!(policies::policies(&call.admin()).await?), ..Reply::default() })
}

pub(super) async fn describe(call: &mut Call) -> Result<Reply> {
    let (topic, mut notes) = (call.parameters.required("topic")?, Notes::new());
    call.parameters.finish()?;
    let mut gaps = Gaps::default();
    let details = TopicDetails::fetch(&call.link.client, from_ref(&topic), &mut gaps, &mut notes).await?.remove(0);
    notes.extend(gaps.notes(NOT_READ));
    Ok(call.command("topic/describe", Some(&topic)).reply(json!([details.view()]), notes))
}

pub(super) async fn why_kept(call: &mut Call) -> Result<Reply> {
    let (topic, mut notes) = (call.parameters.required("topic")?, Notes::new());
    call.parameters.finish()?;
    let retention = Retention::fetch(&call.admin(), &topic, &mut notes).await?;
    notes.extend(retention.left_out());
    Ok(call.command("topic/why-kept", Some(&topic)).reply_list(retention.views(), notes))
}

pub(super) async fn create(call: &mut Call) -> Result<Reply> {
    let parameters = &mut call.parameters;
    let (name, partitions) = (parameters.required("topic")?, parameters.list("partitions")?);
    let (replicas, configs) = (parameters.list("replicas")?, parameters.list("config")?);
    let is_dry_run = parameters.finish_with_dry_run()?;
    let partition_count =
        flags::optional("--partitions <PARTITIONS>", &partitions, |text| flags::number(text, 1..=i32::MAX))?;
    let replication_factor =
        flags::optional("--replicas <REPLICAS>", &replicas, |text| flags::number(text, 1..=i16::MAX))?;
    let settings = flags::values("--config <KEY=VALUE>", &configs, setting)?;
    let mut line = call.command("topic/create", Some(&name));
    line.option("--partitions", partitions);
    line.option("--replicas", replicas);
    line.option("--config", configs);
    let mut notes: Notes = settings.iter().filter_map(|(key, value)| ignored_warning(key, value)).collect();
    notes.extend(settings.iter().filter_map(|(key, value)| unit_warning((key, value))));
    let topic = NewTopic {
        partition_count,
        replication_factor,
        configs: settings.into_iter().collect(),
        validate_only: is_dry_run,
        ..NewTopic::new(&name)
    };
    let created = change::create(&call.admin(), from_ref(&topic)).await.remove(0)?;
    if is_dry_run {
        return Ok(line.reply(Value::Null, notes));
    }
    notes.extend(change::creation_notes(&call.admin(), &topic).await);
    Ok(line.reply(json!([created]), notes))
}

pub(super) async fn alter(call: &mut Call) -> Result<Reply> {
    let parameters = &mut call.parameters;
    let (topic, set, unset) = (parameters.required("topic")?, parameters.list("set")?, parameters.list("unset")?);
    let (append, topic_id) = (parameters.list("append")?, parameters.text("topic_id")?);
    let is_dry_run = parameters.finish_with_dry_run()?;
    let appended = flags::values("--append <KEY=VALUE>", &append, setting)?;
    let mut changes = Vec::from_iter(appended.into_iter().map(|(key, value)| ConfigChange::Append(key, value)));
    if changes.is_empty() || !set.is_empty() || !unset.is_empty() {
        changes.extend(flags::changes(&set, &unset)?);
    }
    shown::topic(&call.link.client, &topic, topic_id).await?;
    let (mut line, mut notes) = (call.command("topic/alter", Some(&topic)), Notes::new());
    line.option("--set", set);
    line.option("--unset", unset);
    line.option("--append", append);
    change::alter(&call.admin(), from_ref(&topic), &changes, is_dry_run, &mut notes).await?;
    notes.extend(ignored_warnings(&changes));
    if !is_dry_run {
        return Ok(line.reply(Value::Null, notes));
    }
    let lost = losses::of_alterations(&call.link.client, &[(topic.clone(), changes)]).await?.remove(0);
    Ok(line.reply_losses(&lost, notes))
}

pub(super) async fn add_partitions(call: &mut Call) -> Result<Reply> {
    let (topic, given) = (call.parameters.required("topic")?, call.parameters.list("to")?);
    let topic_id = call.parameters.text("topic_id")?;
    let is_dry_run = call.parameters.finish_with_dry_run()?;
    let count = flags::optional("--to <N>", &given, |text| flags::number(text, 1..=i32::MAX))?;
    let count = count.ok_or_else(|| flags::missing("--to <N>"))?;
    shown::topic(&call.link.client, &topic, topic_id).await?;
    let mut line = call.command("topic/add-partitions", Some(&topic));
    line.option("--to", given);
    let notes = match is_dry_run {
        true => change::preview_added_partitions(&call.link.client, &topic, |_| count).await?,
        false => change::add_partitions(&call.admin(), &topic, |_| count).await?,
    };
    Ok(line.reply(Value::Null, notes))
}

/// `topic_id` and the offsets in `until` are those of a preview. They protect the records that were written after it.
pub(super) async fn trim(call: &mut Call) -> Result<Reply> {
    let parameters = &mut call.parameters;
    let (topic, to) = (parameters.required("topic")?, parameters.required("to")?);
    let topic_id = parameters.text("topic_id")?;
    let until = parameters.text("until")?.map(|text| parse_cursor(Some(text))).transpose()?;
    let is_dry_run = parameters.finish_with_dry_run()?;
    let selection = flags::value("<TOPIC>", &topic, str::parse::<Selection>)?;
    let (position, to) = shown::fixed(flags::value("--to <POSITION>", &to, str::parse::<Position>)?, to);
    let mut trim = Trim::plan(&call.link.client, from_ref(&selection), position).await?;
    trim.check(&call.admin()).await.map_err(|failure| match failure.error_code() {
        Some(ErrorCode::PolicyViolation) => ApiError::invalid(failure.message()),
        _ => failure.into(),
    })?;
    shown::topic(&call.link.client, &selection.topic, topic_id).await?;
    if let Some(until) = until {
        for (tp, (start, to)) in &mut trim.cuts {
            *to = until.get(&tp.partition.0).map_or(*start, |offset| Offset(*offset).min(*to).max(*start));
        }
    }
    if !is_dry_run {
        trim.apply(&call.admin()).await?;
    }
    let mut line = call.command("topic/trim", Some(&topic));
    line.option("--to", [to]);
    let notes = if is_dry_run { trim.live_clients(&call.link.client).await } else { Notes::new() };
    Ok(line.reply(shown::rows(&call.link.client, position, trim.views()), notes))
}

pub(super) async fn delete(call: &mut Call) -> Result<Reply> {
    let (topic, mut notes) = (call.parameters.required("topic")?, Notes::new());
    let topic_id = call.parameters.text("topic_id")?;
    let is_dry_run = call.parameters.finish_with_dry_run()?;
    let line = call.command("topic/delete", Some(&topic));
    let shown = shown::topic(&call.link.client, &topic, topic_id).await?;
    if is_dry_run {
        let info = call.admin().topic(&topic).await?;
        return Ok(line.reply_losses(&losses::of_deletions(&call.link.client, &[info], &BTreeMap::new()).await?, notes));
    }
    change::delete(&call.admin(), from_ref(&topic), &shown, false, &mut notes).await?;
    Ok(line.reply(Value::Null, notes))
}
