//! The routes `link/*`.

use thalweg_admin::Notes;
use thalweg_admin::link::status::LinkStatus;

use super::live_brokers;
use crate::call::{Call, Reply};
use crate::error::Result;

pub async fn list(call: &mut Call) -> Result<Reply> {
    let (cluster, commands, mut notes) = (live_brokers(call).await?, call.commands(), Notes::new());
    let links = LinkStatus::fetch_from(&call.admin(), &cluster, "", &mut notes).await?;
    Ok(call.command("link/list", None).reply_list(links.iter().map(|link| link.summary_view(&commands)), notes))
}
