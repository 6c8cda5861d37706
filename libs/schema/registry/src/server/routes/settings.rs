//! The routes under `/config` and `/mode`. An empty subject stands for the whole registry.

use axum::body::Body;
use axum::response::Response;
use serde_json::{Value, json};

use super::call::Call;
use super::{body, reply};
use crate::Operation;
use crate::server::error::{self, Error, Result};
use crate::server::state::{Configuration, Level, Mode, Setting, Settings, Write};

pub(super) async fn config(call: &Call<'_>, subject: &str) -> Result<Response> {
    let inherits = prepare_read(call, subject).await?;
    call.server.replica.read(|catalog| {
        let own = catalog.own_settings(subject);
        if !inherits && own.level.is_none() && own.normalize.is_none() {
            return Err(not_configured(error::NO_SUBJECT_LEVEL, subject, "compatibility"));
        }
        let normalize = if inherits { catalog.normalize(subject) } else { own.normalize };
        Ok(object(json!({"compatibilityLevel": catalog.level(subject).name(), "normalize": normalize})))
    })
}

pub(super) async fn mode(call: &Call<'_>, subject: &str) -> Result<Response> {
    let inherits = prepare_read(call, subject).await?;
    let mode = call
        .server
        .replica
        .read(|catalog| if inherits { Some(catalog.mode(subject)) } else { catalog.own_settings(subject).mode });
    let mode = mode.ok_or_else(|| not_configured(error::NO_SUBJECT_MODE, subject, "mode"))?;
    Ok(object(json!({"mode": mode.name()})))
}

pub(super) async fn set_config(call: &Call<'_>, subject: &str, body: Body) -> Result<Response> {
    call.require(Operation::Configure, subject)?;
    let read = body::read(call, body, |fields| {
        let name = fields.take::<String>("compatibility")?.or(fields.take("compatibilityLevel")?);
        Ok((name.filter(|name| !name.is_empty()), fields.take::<bool>("normalize")?))
    });
    let ((name, normalize), _memory) = read.await?;
    let level = name.as_deref().and_then(Level::named);
    if level.is_none() && (name.is_some() || normalize.is_none()) {
        let message = format!("Invalid compatibility level. Use one of {}.", Level::ALL.map(Level::name).join(", "));
        return Err(Error::new(error::INVALID_LEVEL, message));
    }
    configure(call, subject, Setting::Config { level, normalize }).await?;
    Ok(object(json!({"compatibility": level.map(Level::name), "normalize": normalize})))
}

pub(super) async fn set_mode(call: &Call<'_>, subject: &str, body: Body) -> Result<Response> {
    call.require(Operation::Configure, subject)?;
    let (name, _memory) = body::read(call, body, |fields| fields.take::<String>("mode")).await?;
    let mode = name.as_deref().and_then(Mode::named).ok_or_else(|| {
        Error::new(error::INVALID_MODE, format!("Invalid mode. Use one of {}.", Mode::ALL.map(Mode::name).join(", ")))
    })?;
    if mode == Mode::Import {
        // All subjects share the ids, and an import can use them up.
        call.require(Operation::Configure, "")?;
    }
    configure(call, subject, Setting::Mode { mode, is_forced: call.flag("force")? }).await?;
    Ok(object(json!({"mode": mode.name()})))
}

/// Answers with the value that was removed.
pub(super) async fn reset(call: &Call<'_>, subject: &str, setting: Setting) -> Result<Response> {
    call.require(Operation::Configure, subject)?;
    let previous = configure(call, subject, setting).await?;
    if matches!(setting, Setting::NoMode) {
        return Ok(object(json!({"mode": previous.mode.unwrap_or_default().name()})));
    }
    let level = previous.level.unwrap_or_else(|| call.server.replica.read(|catalog| catalog.level(subject))).name();
    // franz-go reads the second name.
    Ok(object(json!({"compatibilityLevel": level, "compatibility": level, "normalize": previous.normalize})))
}

/// Returns whether the answer may come from the registry's settings.
async fn prepare_read(call: &Call<'_>, subject: &str) -> Result<bool> {
    // Every subject inherits the registry's settings, so every caller may read them.
    if !subject.is_empty() {
        call.require(Operation::Read, subject)?;
    }
    call.server.replica.refresh().await?;
    Ok(call.flag("defaultToGlobal")? || subject.is_empty())
}

async fn configure(call: &Call<'_>, subject: &str, setting: Setting) -> Result<Settings> {
    Ok(call.write(|| Write::Configure(Configuration { subject: subject.to_owned(), setting })).await?.previous)
}

fn not_configured(code: u32, subject: &str, setting: &str) -> Error {
    Error::new(code, format!("Subject '{subject}' does not have subject-level {setting} configured"))
}

/// Leaves out null fields.
fn object(mut value: Value) -> Response {
    if let Some(fields) = value.as_object_mut() {
        fields.retain(|_, field| !field.is_null());
    }
    reply::json(&value)
}
