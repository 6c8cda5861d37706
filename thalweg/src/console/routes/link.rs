//! The routes `link/*`.

use super::live_brokers;
use crate::admin::Notes;
use crate::admin::link::status::LinkStatus;
use crate::console::call::{Call, Reply};
use crate::console::error::Result;

pub async fn list(call: &mut Call) -> Result<Reply> {
    let (cluster, commands, mut notes) = (live_brokers(call).await?, call.commands(), Notes::new());
    let links = LinkStatus::fetch_from(&call.admin(), &cluster, "", &mut notes).await?;
    Ok(call.command("link/list", None).reply(links.iter().map(|link| link.summary_json(&commands)).collect(), notes))
}
