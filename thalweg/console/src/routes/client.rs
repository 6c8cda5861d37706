//! The route `client/list`.

use thalweg_admin::clients::{Clients, REMEMBERED_MS, query};

use crate::call::{Call, Reply};
use crate::error::Result;

pub(super) async fn list(call: &mut Call) -> Result<Reply> {
    let (topic, user) = (call.parameters.text("topic")?, call.parameters.text("user")?);
    call.parameters.finish()?;
    let mut line = call.command("client/list", None);
    line.option("--topic", topic.clone());
    line.option("--user", user.clone());

    let query = query(topic, user, None)?;
    let found = Clients::list(&call.link.client, &query).await?;
    let remarks = [found.restriction(&query), found.shortfall(REMEMBERED_MS)];
    let notes = found.gaps.into_iter().chain(remarks.into_iter().flatten()).collect();
    Ok(line.reply_list(found.views.iter(), notes))
}
