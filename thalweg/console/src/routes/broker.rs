//! The routes `broker/*`.

use serde_json::Value;
use thalweg_admin::Notes;
use thalweg_admin::broker::{check_registered, drain};

use super::flags;
use crate::call::{Call, Reply};
use crate::error::Result;

pub(super) async fn drain(call: &mut Call) -> Result<Reply> {
    let broker = call.parameters.required("broker")?;
    let is_dry_run = call.parameters.finish_with_dry_run()?;
    let id = flags::value("<BROKER>", &broker, parse_id)?;
    let (admin, mut notes) = (call.admin(), Notes::new());
    if is_dry_run {
        check_registered(&admin.placement().await?, id)?;
    } else {
        let moves = drain::start(&admin, id, &mut notes).await?;
        if moves.steps.is_empty() {
            drain::is_empty(&admin, id, &mut notes).await?;
        }
    }
    let mut line = call.command("broker/drain", Some(&broker));
    line.switch("--no-wait", true);
    Ok(line.reply(Value::Null, notes))
}

pub(super) async fn undrain(call: &mut Call) -> Result<Reply> {
    let broker = call.parameters.required("broker")?;
    let is_dry_run = call.parameters.finish_with_dry_run()?;
    let (id, mut notes) = (flags::value("<BROKER>", &broker, parse_id)?, Notes::new());
    if is_dry_run {
        check_registered(&call.admin().placement().await?, id)?;
    } else {
        drain::stop(&call.admin(), id, &mut notes).await?;
    }
    Ok(call.command("broker/undrain", Some(&broker)).reply(Value::Null, notes))
}

fn parse_id(text: &str) -> std::result::Result<i32, String> {
    flags::number(text, i32::MIN..=i32::MAX)
}
