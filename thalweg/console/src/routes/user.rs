//! The routes `user/*`. No reply, command or error contains a password.

use serde_json::Value;
use thalweg_admin::failure::Failure;
use thalweg_admin::{Notes, user};
use thalweg_common::password_file::outer_spaces_warning;

use crate::call::{Call, Reply};
use crate::error::Result;

pub async fn list(call: &mut Call) -> Result<Reply> {
    call.parameters.finish()?;
    let listed = call.admin().users().await.map_err(Failure::from)?;
    Ok(call.command("user/list", None).reply_list(listed.iter().map(user::UserView::of), Notes::new()))
}

pub async fn create(call: &mut Call) -> Result<Reply> {
    let (name, password) = (call.parameters.required("user")?, call.parameters.text("password")?);
    let is_dry_run = call.parameters.finish_with_dry_run()?;
    user::check_name(&name)?;
    user::check_absent(&call.admin(), &name, &call.commands()).await?;
    store(call, &name, password, true, is_dry_run).await
}

pub async fn set_password(call: &mut Call) -> Result<Reply> {
    let (name, password) = (call.parameters.required("user")?, call.parameters.text("password")?);
    let is_dry_run = call.parameters.finish_with_dry_run()?;
    user::check_present(&call.admin(), &name, &call.commands()).await?;
    store(call, &name, password, false, is_dry_run).await
}

/// A dry run needs no password.
async fn store(call: &Call, name: &str, password: Option<String>, is_new: bool, is_dry_run: bool) -> Result<Reply> {
    let mut line = call.command(if is_new { "user/create" } else { "user/set-password" }, Some(name));
    line.option("--password-file", ["password.txt"]);
    if is_dry_run {
        return Ok(line.reply_empty());
    }
    let password = password.unwrap_or_default();
    user::check_password(&password)?;
    call.admin().set_password(name, &password, user::DEFAULT_ITERATIONS).await.map_err(Failure::from)?;
    let mut notes = vec![user::password_note(name, is_new)];
    notes.extend(outer_spaces_warning(&password).map(str::to_owned));
    Ok(line.reply(Value::Null, notes))
}

pub async fn delete(call: &mut Call) -> Result<Reply> {
    let name = call.parameters.required("user")?;
    let notes = match call.parameters.finish_with_dry_run()? {
        true => user::deletion_warnings(&name),
        false => user::delete(&call.admin(), &name, &call.commands()).await?,
    };
    Ok(call.command("user/delete", Some(&name)).reply(Value::Null, notes))
}
