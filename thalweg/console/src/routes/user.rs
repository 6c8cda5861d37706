//! The routes `user/*`. No reply, command or error contains a password, and a dry run needs none.

use serde_json::Value;
use thalweg_admin::failure::Failure;
use thalweg_admin::{Notes, user};
use thalweg_common::password_file::outer_spaces_warning;

use crate::call::{Call, Reply};
use crate::command_line::CommandLine;
use crate::error::{ApiError, Result};

pub(super) async fn list(call: &mut Call) -> Result<Reply> {
    call.parameters.finish()?;
    let listed = call.admin().users().await.map_err(Failure::from)?;
    Ok(call.command("user/list", None).reply_list(listed.iter().map(user::UserView::of), Notes::new()))
}

pub(super) async fn create(call: &mut Call) -> Result<Reply> {
    let (name, password) = (call.parameters.required("user")?, call.parameters.text("password")?);
    let is_dry_run = call.parameters.finish_with_dry_run()?;
    user::check_name(&name)?;
    // Kafka's request for users has no dry run.
    if !(1..=NAME_BYTES_MAX).contains(&name.len()) || name.contains(char::is_control) {
        return Err(ApiError::invalid(format!(
            "a user's name has 1 to {NAME_BYTES_MAX} bytes and no control characters"
        )));
    }
    user::check_absent(&call.admin(), &name, &call.commands()).await?;
    let line = command(call, "user/create", &name);
    if is_dry_run {
        return Ok(line.reply_empty());
    }
    let password = password.unwrap_or_default();
    user::check_password(&password)?;
    call.admin().set_password(&name, &password, user::DEFAULT_ITERATIONS).await.map_err(Failure::from)?;
    Ok(reply(&line, vec![user::creation_note(&name)], &password))
}

pub(super) async fn set_password(call: &mut Call) -> Result<Reply> {
    let (name, password) = (call.parameters.required("user")?, call.parameters.text("password")?);
    let closes_connections = call.parameters.switch("close_connections")?;
    let is_dry_run = call.parameters.finish_with_dry_run()?;
    user::check_present(&call.admin(), &name, &call.commands()).await?;
    let mut line = command(call, "user/set-password", &name);
    line.switch("--close-connections", closes_connections);
    if is_dry_run {
        return Ok(line.reply(Value::Null, Vec::from_iter(own_user_warning(call, &name, "with the new password"))));
    }
    let password = password.unwrap_or_default();
    user::check_password(&password)?;
    let grace = call.admin().replace_password(&name, &password, user::DEFAULT_ITERATIONS, closes_connections).await;
    Ok(reply(&line, user::replacement_notes(&name, grace.map_err(Failure::from)?), &password))
}

fn own_user_warning(call: &Call, name: &str, way_back: &str) -> Option<String> {
    // A login by an access token needs no stored user.
    let is_own = call.schemas.user.as_deref() == Some(name) && call.schemas.groups.is_none();
    is_own.then(|| format!("This is your own user. Your session ends, and you can log in again only {way_back}."))
}

fn command(call: &Call, verb: &'static str, name: &str) -> CommandLine {
    let mut line = call.command(verb, Some(name));
    line.option("--password-file", ["password.txt"]);
    line
}

fn reply(line: &CommandLine, mut notes: Notes, password: &str) -> Reply {
    notes.extend(outer_spaces_warning(password).map(str::to_owned));
    line.reply(Value::Null, notes)
}

pub(super) async fn delete(call: &mut Call) -> Result<Reply> {
    let name = call.parameters.required("user")?;
    let notes = match call.parameters.finish_with_dry_run()? {
        true => {
            user::check_present(&call.admin(), &name, &call.commands()).await?;
            own_user_warning(call, &name, "as another user").into_iter().chain(user::deletion_warnings(&name)).collect()
        }
        false => user::delete(&call.admin(), &name, &call.commands()).await?,
    };
    Ok(call.command("user/delete", Some(&name)).reply(Value::Null, notes))
}

/// As the coordinators check it.
const NAME_BYTES_MAX: usize = 255;
