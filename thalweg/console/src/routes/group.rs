//! The routes `group/*`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::{Value, json};
use thalweg_admin::failure::Failure;
use thalweg_admin::gaps::{Gaps, NOT_COUNTED};
use thalweg_admin::group::consumers::{self, TopicConsumer};
use thalweg_admin::group::describe::GroupStatus;
use thalweg_admin::group::explain::{DEFAULT_COUNT, rebalances};
use thalweg_admin::group::pause::{PauseChange, UnreadFrom, hides_classic_type, paused_among};
use thalweg_admin::group::removal::Removal;
use thalweg_admin::group::seek::{self, Seek};
use thalweg_admin::group::{self, Listed, problems};
use thalweg_admin::position::Position;
use thalweg_admin::selection::Selection;
use thalweg_admin::{Notes, figures};
use thalweg_client::{Offset, TopicPartition};

use super::{flags, live_brokers, shown};
use crate::call::{Call, Reply};
use crate::command_line::CommandLine;
use crate::error::Result;

type Offsets = BTreeMap<TopicPartition, Offset>;

pub(super) async fn list(call: &mut Call) -> Result<Reply> {
    let (topic, mut notes) = (call.parameters.text("topic")?, Notes::new());
    call.parameters.finish()?;
    let mut line = call.command("group/list", None);
    line.option("--topic", &topic);
    let mut gaps = Gaps::default();
    let Some(topic) = &topic else {
        let groups = group::list(&call.admin(), &call.commands(), &mut gaps, &mut notes).await?;
        notes.extend(gaps.notes(NOT_COUNTED));
        let paused = groups.iter().filter(|one| one.diagnosis.as_ref().is_some_and(|found| found.pause.is_some()));
        let ids = Vec::from_iter(paused.map(|one| one.group.group_id.clone()));
        let rows = groups.iter().map(|one| json!(Listed::view(one))).collect();
        return Ok(line.reply(with_pauses(call, rows, &ids).await, notes));
    };
    let found = consumers::of_topic(&call.link.client, topic, &mut gaps, &mut notes).await?;
    notes.extend(gaps.notes(NOT_COUNTED));
    let ids = Vec::from_iter(found.iter().map(|one| one.group.group_id.clone()));
    let rows = found.iter().map(|one| json!(TopicConsumer::view(one))).collect();
    Ok(line.reply(with_pauses(call, rows, &ids).await, notes))
}

/// Adds `pause` and `is_paused_classic` to the rows of those `ids` that are paused.
async fn with_pauses(call: &Call, mut rows: Vec<Value>, ids: &[String]) -> Value {
    let paused = paused_among(&call.admin(), ids).await;
    for row in &mut rows {
        if let Some(status) = row["group"].as_str().and_then(|id| paused.get(id)) {
            (row["pause"], row["is_paused_classic"]) = (json!(status.pause), json!(hides_classic_type(status)));
        }
    }
    rows.into()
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

/// `offsets` are those of a preview. The records that were written after it are then not skipped.
pub(super) async fn seek(call: &mut Call) -> Result<Reply> {
    let parameters = &mut call.parameters;
    let (group, mut position, selections) =
        (parameters.required("group")?, parameters.list("to")?, parameters.list("topic")?);
    let (live, share, undo) = (parameters.switch("live")?, parameters.switch("share")?, parameters.switch("undo")?);
    let offsets = parameters.text("offsets")?;
    let dry_run = parameters.finish_with_dry_run()?;
    let to = flags::optional("--to <POSITION>", &position, str::parse::<Position>)?;
    let topics = flags::values("--topic <TOPIC>", &selections, str::parse::<Selection>)?;
    if live && share {
        return Err(flags::conflict("--live", "--share"));
    }
    if undo && (to.is_some() || !topics.is_empty() || share) {
        return Err(flags::conflict("--undo", "--to, --topic or --share"));
    }
    let mut to = to.or(undo.then_some(Position::By(0))).ok_or_else(|| flags::missing("--to <POSITION>"))?;
    if let Some(text) = position.first_mut() {
        (to, *text) = shown::fixed(to, text.clone());
    }
    let (mut line, mut notes) = (call.command("group/seek", Some(&group)), Notes::new());
    line.option("--to", position);
    line.option("--topic", selections);
    line.switch("--undo", undo);
    line.switch("--live", live);
    line.switch("--share", share);

    let (client, commands) = (&call.link.client, call.commands());
    let mut request = Seek { group, to, topics, dry_run, is_strict: true, live, share };
    let moves = match shown::offsets(client, offsets).await? {
        shown if undo => undo_reset(call, request, shown, &mut notes).await?,
        Some(shown) => {
            // With topics, a reset would create a group that was deleted after the preview.
            if request.topics.is_empty() {
                call.admin().group_details(&request.group).await?;
            }
            (request.to, request.topics) = (Position::By(0), selections_of(&shown));
            request.run_from(Some(&shown), client, &commands, &mut notes).await?
        }
        None => request.run(client, &commands, &mut notes).await?,
    };
    notes.extend(dry_run.then(|| seek::DRY_RUN_NOTE.to_owned()));
    Ok(line.reply(shown::rows(client, to, seek::views(&moves)), notes))
}

async fn undo_reset(call: &Call, request: Seek, shown: Option<Offsets>, notes: &mut Notes) -> Result<seek::Moves> {
    let (client, commands, dry_run) = (&call.link.client, call.commands(), request.dry_run);
    let check = Seek { dry_run: true, ..request };
    if let Some(shown) = shown {
        let moves = check.undo(client, &commands, &mut Notes::new()).await?;
        if !moves.iter().map(|(tp, step)| (tp, &step.to)).eq(&shown) {
            let message = "the undo no longer gives these offsets, as after another reset; nothing was changed";
            return Err(Failure::failed(message).into());
        }
    }
    Ok(Seek { dry_run, ..check }.undo(client, &commands, notes).await?)
}

fn selections_of(offsets: &Offsets) -> Vec<Selection> {
    let mut topics = BTreeMap::<&str, BTreeSet<i32>>::new();
    for tp in offsets.keys() {
        topics.entry(tp.topic.as_str()).or_default().insert(tp.partition.0);
    }
    topics.into_iter().map(|(topic, partitions)| Selection { topic: topic.to_owned(), partitions }).collect()
}

pub(super) async fn pause(call: &mut Call) -> Result<Reply> {
    let ((change, line), mut notes) = (read_pause(call, "group/pause").await?, Notes::new());
    let outcome = change.pause(&call.link.client, RELEASE_WAIT, &mut notes).await?;
    Ok(line.reply(json!(outcome), outcome.unreleased_text(&call.commands()).map_or(notes, |text| vec![text])))
}

pub(super) async fn resume(call: &mut Call) -> Result<Reply> {
    let ((change, line), mut notes) = (read_pause(call, "group/resume").await?, Notes::new());
    let outcome = change.resume(&call.link.client, &mut notes).await?;
    Ok(line.reply(json!(outcome), notes))
}

async fn read_pause(call: &mut Call, verb: &'static str) -> Result<(PauseChange, CommandLine)> {
    let parameters = &mut call.parameters;
    let (group, selections, position) =
        (parameters.required("group")?, parameters.list("topic")?, parameters.list("unread_from")?);
    let offsets = parameters.text("offsets")?;
    let dry_run = parameters.finish_with_dry_run()?;
    let topics = flags::values("--topic <TOPIC>", &selections, str::parse::<Selection>)?;
    let unread_from = flags::optional("--unread-from <POSITION>", &position, str::parse::<UnreadFrom>)?;
    let mut line = call.command(verb, Some(&group));
    line.option("--topic", selections);
    line.option("--unread-from", position);
    let shown = shown::offsets(&call.link.client, offsets).await?.unwrap_or_default();
    Ok((PauseChange { group, topics, unread_from, shown, dry_run }, line))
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
