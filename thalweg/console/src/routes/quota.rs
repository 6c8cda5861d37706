//! The routes `quota/*` and `limit/list`.

use serde_json::Value;
use thalweg_admin::{Notes, limit, quota};
use thalweg_client::admin::quota::QuotaEntity;

use super::flags;
use crate::call::{Call, Reply};
use crate::command_line::CommandLine;
use crate::error::{ApiError, Result};

pub(super) async fn list(call: &mut Call) -> Result<Reply> {
    call.parameters.finish()?;
    let mut notes = Notes::new();
    let listed = quota::list(&call.admin(), &mut notes).await?;
    Ok(call.command("quota/list", None).reply_list(listed.iter().map(quota::QuotaView::of), notes))
}

pub(super) async fn throttled(call: &mut Call) -> Result<Reply> {
    call.parameters.finish()?;
    let (mut line, mut notes) = (call.command("quota/list", None), Notes::new());
    line.switch("--throttled", true);
    let users = quota::throttled(&call.link.client, &mut notes).await?;
    Ok(line.reply_list(users.iter(), notes))
}

pub(super) async fn limits(call: &mut Call) -> Result<Reply> {
    call.parameters.finish()?;
    let mut notes = Notes::new();
    let listed = limit::visible(&call.admin(), &mut notes).await?;
    Ok(call.command("limit/list", None).reply_list(listed.iter(), notes))
}

pub(super) async fn set(call: &mut Call) -> Result<Reply> {
    let (entity, mut line) = read_entity(call, "quota/set")?;
    let parameters = &mut call.parameters;
    let given = [parameters.list("produce")?, parameters.list("fetch")?, parameters.list("request_time")?];
    let is_dry_run = parameters.finish_with_dry_run()?;
    quota::check_new(&entity)?;
    let limits = [
        flags::optional("--produce <SIZE>", &given[0], quota::byte_rate)?,
        flags::optional("--fetch <SIZE>", &given[1], quota::byte_rate)?,
        flags::optional("--request-time <PERCENT>", &given[2], quota::percentage)?,
    ];
    if limits.iter().all(Option::is_none) {
        return Err(flags::missing("<--produce <SIZE>|--fetch <SIZE>|--request-time <PERCENT>>"));
    }
    LIMIT_FLAGS.into_iter().zip(given).for_each(|(flag, texts)| line.option(flag, texts));
    if is_dry_run {
        return Ok(line.reply(Value::Null, quota::overwritten(&call.admin(), &entity, limits).await));
    }
    Ok(line.reply(Value::Null, quota::set(&call.admin(), &entity, limits).await?))
}

pub(super) async fn delete(call: &mut Call) -> Result<Reply> {
    let (entity, mut line) = read_entity(call, "quota/delete")?;
    let parameters = &mut call.parameters;
    let is_named = [parameters.switch("produce")?, parameters.switch("fetch")?, parameters.switch("request_time")?];
    LIMIT_FLAGS.into_iter().zip(is_named).for_each(|(flag, is_named)| line.switch(flag, is_named));
    if parameters.finish_with_dry_run()? {
        quota::find_to_delete(&call.admin(), &entity, is_named, &call.commands()).await?;
        return Ok(line.reply_empty());
    }
    Ok(line.reply(Value::Null, quota::delete(&call.admin(), &entity, is_named, &call.commands()).await?))
}

fn read_entity(call: &mut Call, verb: &'static str) -> Result<(QuotaEntity, CommandLine)> {
    let mut line = call.command(verb, None);
    let mut part = |flag: &str, name: Option<String>, is_default: bool| {
        let (flag, default_flag) = (format!("--{flag}"), format!("--default-{flag}"));
        if name.is_some() && is_default {
            return Err(flags::conflict(&flag, &default_flag));
        }
        line.option(&flag, &name);
        line.switch(&default_flag, is_default);
        Ok(quota::entity_name(name, is_default))
    };
    let parameters = &mut call.parameters;
    let entity = QuotaEntity {
        user: part("user", parameters.text("user")?, parameters.switch("default_user")?)?,
        client_id: part("client-id", parameters.text("client_id")?, parameters.switch("default_client_id")?)?,
    };
    entity.check().map_err(ApiError::invalid)?;
    Ok((entity, line))
}

const LIMIT_FLAGS: [&str; 3] = ["--produce", "--fetch", "--request-time"];
