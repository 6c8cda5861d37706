//! The routes `link/*`.

use serde_json::json;
use thalweg_admin::Notes;
use thalweg_admin::link::status::LinkStatus;

use super::live_brokers;
use crate::call::{Call, Reply};
use crate::error::Result;

pub(super) async fn list(call: &mut Call) -> Result<Reply> {
    let (cluster, commands, mut notes) = (live_brokers(call).await?, call.commands(), Notes::new());
    let links = LinkStatus::fetch_from(&call.admin(), &cluster, "", &mut notes).await?;
    Ok(call.command("link/list", None).reply_list(links.iter().map(|link| link.summary_view(&commands)), notes))
}

pub(super) async fn status(call: &mut Call) -> Result<Reply> {
    let (name, mut notes) = (call.parameters.required("link")?, Notes::new());
    call.parameters.finish()?;
    let status = LinkStatus::fetch(&call.link.client, &name, &mut notes).await?;
    Ok(call.command("link/status", Some(&name)).reply(json!(status.view(&call.commands())), notes))
}
