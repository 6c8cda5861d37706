//! Warns of the links that a higher feature level can make unhealthy.

use std::ops::RangeInclusive;

use thalweg_admin::Notes;
use thalweg_admin::failure::Failure;
use thalweg_admin::link::problems::finalize_notice;
use thalweg_admin::link::status::LinkStatus;
use thalweg_common::text::printable;
use thalweg_proto::{LEVEL_OF_COMPLETE_LINKS, LEVEL_OF_LINKS};

use crate::shared::connection::coordinators::Connect;
use crate::shared::output::note;
use crate::shared::suggest;

/// Never fails: an upgrade needs no broker.
pub async fn warn(connect: &Connect, levels: RangeInclusive<u32>) {
    if !(LEVEL_OF_LINKS..LEVEL_OF_COMPLETE_LINKS).contains(levels.start()) || *levels.end() < LEVEL_OF_COMPLETE_LINKS {
        return;
    }
    let lines = notices(connect).await.unwrap_or_else(|failure| {
        vec![format!(
            "cannot check whether a link lacks items, which fail the health check after finalizing: {}",
            failure.message()
        )]
    });
    for line in lines {
        note(&printable(&suggest::complete(&line)));
    }
}

async fn notices(connect: &Connect) -> Result<Vec<String>, Failure> {
    // The broker at the default address may belong to another cluster.
    if !connect.coordinators.is_empty() && connect.connection.is_default() {
        return Err(Failure::usage("name a broker with -b"));
    }
    let (client, mut gaps) = (connect.connection.open().await?, Notes::new());
    let links = LinkStatus::fetch_from(&client.admin(), &client.fetch_brokers().await?, "", &mut gaps).await?;
    let gaps = gaps.iter().filter(|_| !links.is_empty()).map(|gap| format!("links may lack more items: {gap}"));
    Ok(links.iter().flat_map(finalize_notice).chain(gaps).collect())
}
