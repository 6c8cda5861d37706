//! The routes that list and restore deleted topics.

use serde_json::json;
use thalweg_admin::Notes;
use thalweg_admin::failure::Failure;
use thalweg_admin::topic::deleted::Deleted;
use thalweg_admin::topic::undelete::{Undelete, Wanted};

use crate::call::{Call, Reply};
use crate::error::Result;

pub(super) async fn list(call: &mut Call) -> Result<Reply> {
    call.parameters.finish()?;
    let (mut line, mut notes) = (call.command("topic/list", None), Notes::new());
    line.switch("--deleted", true);
    let deleted = Deleted::fetch(&call.link.client, &mut notes).await?;
    Ok(line.reply(json!(deleted.views()), notes))
}

/// `replaced_id` is that of a preview, or `none`. It protects a topic that was created after it.
pub(super) async fn undelete(call: &mut Call) -> Result<Reply> {
    let parameters = &mut call.parameters;
    let wanted = Wanted {
        topic: parameters.required("topic")?,
        id: parameters.text("id")?,
        new_name: parameters.text("as")?,
        replaces: parameters.switch("replace")?,
        accepts_loss: parameters.switch("accept_data_loss")?,
    };
    let replaced_id = parameters.text("replaced_id")?;
    let is_dry_run = parameters.finish_with_dry_run()?;
    let mut line = call.command("topic/undelete", Some(&wanted.topic));
    line.option("--id", &wanted.id);
    line.option("--as", &wanted.new_name);
    line.switch("--replace", wanted.replaces);
    line.switch("--accept-data-loss", wanted.accepts_loss);

    let mut plan = Undelete::plan(&call.link.client, wanted).await?;
    plan.check()?;
    if replaced_id.is_some_and(|shown| plan.view().replaced_id.is_some_and(|now| now != shown)) {
        return Err(Failure::failed("another topic has taken the name meanwhile; nothing was changed").into());
    }
    let notes = if is_dry_run { plan.preview() } else { plan.apply(&call.admin()).await? };
    Ok(line.reply(json!(plan.view()), notes))
}
