//! `thalweg link pause` and `resume`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::link::order;
use thalweg_inspect::link::{LinkChanges, LinkOrder, LinkSummary};

use crate::shared::connection::Connection;
use crate::shared::output::note;

#[derive(Debug, Args)]
pub(crate) struct Pause {
    name: String,
    #[command(flatten)]
    connection: Connection,
}

impl Pause {
    pub(crate) async fn run(self, is_paused: bool) -> Result<(), Failure> {
        let changes = LinkChanges { is_paused: Some(is_paused), ..LinkChanges::default() };
        let update = LinkOrder::Update { name: self.name, changes, login: None };
        let link: LinkSummary = order(&self.connection.open().await?, &update).await?;
        note(&format!("{} link {}", if is_paused { "paused" } else { "resumed" }, link.name));
        Ok(())
    }
}
