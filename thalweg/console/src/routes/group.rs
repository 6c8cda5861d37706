//! The routes `group/*`.

use std::time::Duration;

use serde_json::{Value, json};
use thalweg_admin::failure::Failure;
use thalweg_admin::gaps::{Gaps, NOT_COUNTED};
use thalweg_admin::group::consumers::{self, TopicConsumer};
use thalweg_admin::group::describe::GroupStatus;
use thalweg_admin::group::explain::{DEFAULT_COUNT, rebalances};
use thalweg_admin::group::pause::{PauseChange, UnreadFrom};
use thalweg_admin::group::removal::Removal;
use thalweg_admin::group::seek::{self, Seek};
use thalweg_admin::group::{self, Listed, problems};
use thalweg_admin::position::Position;
use thalweg_admin::selection::Selection;
use thalweg_admin::{Notes, figures};

use super::{flags, live_brokers};
use crate::call::{Call, Reply};
use crate::command_line::CommandLine;
use crate::error::Result;

pub(super) async fn list(call: &mut Call) -> Result<Reply> {
    let (topic, mut notes) = (call.parameters.text("topic")?, Notes::new());
    call.parameters.finish()?;
    let mut line = call.command("group/list", None);
    line.option("--topic", &topic);
    let mut gaps = Gaps::default();
    let Some(topic) = &topic else {
        let groups = group::list(&call.admin(), &call.commands(), &mut gaps, &mut notes).await?;
        notes.extend(gaps.notes(NOT_COUNTED));
        return Ok(line.reply_list(groups.iter().map(Listed::view), notes));
    };
    let found = consumers::of_topic(&call.link.client, topic, &mut gaps, &mut notes).await?;
    notes.extend(gaps.notes(NOT_COUNTED));
    Ok(line.reply_list(found.iter().map(TopicConsumer::view), notes))
}

pub(super) async fn lags(call: &mut Call) -> Result<Reply> {
    let (cluster, mut notes) = (live_brokers(call).await?, Notes::new());
    let data = json!(figures::group_lags(&call.admin(), &cluster, &mut notes).await?);
    Ok(Reply { data, command: None, notes })
}

pub(super) async fn lag_history(call: &mut Call) -> Result<Reply> {
    let group = call.parameters.required("group")?;
    let (cluster, mut notes) = (live_brokers(call).await?, Notes::new());
    let data = json!(figures::lag_history(&call.admin(), &cluster, &group, &mut notes).await?);
    Ok(Reply { data, command: None, notes })
}

pub(super) async fn with_problems(call: &mut Call) -> Result<Reply> {
    call.parameters.finish()?;
    let problems = group::with_problems(&call.admin(), &call.commands(), PROBLEMS_MAX).await?;
    Ok(Reply { data: json!(problems), ..Reply::default() })
}

pub(super) async fn queue_problems(call: &mut Call) -> Result<Reply> {
    let only = call.parameters.text("group")?;
    call.parameters.finish()?;
    let problems = problems::queue_problems(&call.admin(), only.as_deref(), &call.commands()).await;
    Ok(Reply { data: json!(problems), ..Reply::default() })
}

pub(super) async fn describe(call: &mut Call) -> Result<Reply> {
    let (group, mut gaps) = (call.parameters.required("group")?, Gaps::default());
    call.parameters.finish()?;
    let status = GroupStatus::fetch(&call.link.client, &group, &call.commands(), &mut gaps).await?;
    let notes = gaps.notes(NOT_COUNTED).into_iter().chain(gaps.undated_note()).collect();
    Ok(call.command("group/describe", Some(&group)).reply(json!([status.view()]), notes))
}

pub(super) async fn explain(call: &mut Call) -> Result<Reply> {
    let (group, given) = (call.parameters.required("group")?, call.parameters.list("count")?);
    call.parameters.finish()?;
    let count = flags::optional("--count <N>", &given, str::parse::<usize>)?.unwrap_or(DEFAULT_COUNT);
    let mut line = call.command("group/explain", Some(&group));
    line.option("--count", given);
    Ok(line.reply(json!(rebalances(&call.admin(), &group, count).await?), Notes::new()))
}

pub(super) async fn seek(call: &mut Call) -> Result<Reply> {
    let parameters = &mut call.parameters;
    let (group, position, selections) =
        (parameters.required("group")?, parameters.list("to")?, parameters.list("topic")?);
    let (live, share) = (parameters.switch("live")?, parameters.switch("share")?);
    let dry_run = parameters.finish_with_dry_run()?;
    let to = flags::optional("--to <POSITION>", &position, str::parse::<Position>)?;
    let topics = flags::values("--topic <TOPIC>", &selections, str::parse::<Selection>)?;
    if live && share {
        return Err(flags::conflict("--live", "--share"));
    }
    let to = to.ok_or_else(|| flags::missing("--to <POSITION>"))?;
    let (mut line, mut notes) = (call.command("group/seek", Some(&group)), Notes::new());
    line.option("--to", position);
    line.option("--topic", selections);
    line.switch("--live", live);
    line.switch("--share", share);
    let request = Seek { group, to, topics, dry_run, live, share };
    let moves = request.run(&call.link.client, &call.commands(), &mut notes).await?;
    notes.extend(dry_run.then(|| seek::DRY_RUN_NOTE.to_owned()));
    Ok(line.reply_list(seek::views(&moves), notes))
}

pub(super) async fn pause(call: &mut Call) -> Result<Reply> {
    let ((change, line), mut notes) = (read_pause(call, "group/pause")?, Notes::new());
    let outcome = change.pause(&call.link.client, RELEASE_WAIT, &mut notes).await?;
    Ok(line.reply(json!(outcome), outcome.unreleased_text(&call.commands()).map_or(notes, |text| vec![text])))
}

pub(super) async fn resume(call: &mut Call) -> Result<Reply> {
    let ((change, line), mut notes) = (read_pause(call, "group/resume")?, Notes::new());
    let outcome = change.resume(&call.link.client, &mut notes).await?;
    Ok(line.reply(json!(outcome), notes))
}

fn read_pause(call: &mut Call, verb: &'static str) -> Result<(PauseChange, CommandLine)> {
    let parameters = &mut call.parameters;
    let (group, selections, position) =
        (parameters.required("group")?, parameters.list("topic")?, parameters.list("unread_from")?);
    let dry_run = parameters.finish_with_dry_run()?;
    let topics = flags::values("--topic <TOPIC>", &selections, str::parse::<Selection>)?;
    let unread_from = flags::optional("--unread-from <POSITION>", &position, str::parse::<UnreadFrom>)?;
    let mut line = call.command(verb, Some(&group));
    line.option("--topic", selections);
    line.option("--unread-from", position);
    Ok((PauseChange { group, topics, unread_from, dry_run }, line))
}

pub(super) async fn remove_member(call: &mut Call) -> Result<Reply> {
    let (group, members) = (call.parameters.required("group")?, call.parameters.list("member")?);
    let dry_run = call.parameters.finish_with_dry_run()?;
    if members.is_empty() {
        return Err(flags::missing("<MEMBER>..."));
    }
    let (mut line, mut notes) = (call.command("group/remove-member", Some(&group)), Notes::new());
    members.iter().for_each(|member| line.operand(member));
    let removed = Removal { group, members, dry_run }.run(&call.admin(), &call.commands(), &mut notes).await?;
    Ok(line.reply_list(removed.iter(), notes))
}

pub(super) async fn delete(call: &mut Call) -> Result<Reply> {
    let name = call.parameters.required("group")?;
    let line = call.command("group/delete", Some(&name));
    if call.parameters.finish_with_dry_run()? {
        return Ok(line.reply(Value::Null, group::deletion_losses(&call.admin(), &[name], false).await?));
    }
    Ok(line.reply(Value::Null, Failure::all(group::delete(&call.admin(), &[name], false).await)?))
}

/// Well within the time that a call has.
const RELEASE_WAIT: Duration = Duration::from_secs(15);
const PROBLEMS_MAX: usize = 5;
