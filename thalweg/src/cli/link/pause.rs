//! `thalweg link pause` and `resume`.

use clap::Args;
use thalweg_wire::link::{LinkChanges, LinkOrder, LinkSummary};

use crate::admin::failure::Failure;
use crate::admin::link::order;
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output::note;

#[derive(Debug, Args)]
pub struct Pause {
    name: String,
    #[command(flatten)]
    connection: Connection,
}

impl Pause {
    pub async fn run(self, is_paused: bool) -> Result<(), Failure> {
        let changes = LinkChanges { is_paused: Some(is_paused), ..LinkChanges::default() };
        let update = LinkOrder::Update { name: self.name, changes, login: None };
        let link: LinkSummary = order(&self.connection.open().await?, &update).await?;
        note(&format!("{} link {}", if is_paused { "paused" } else { "resumed" }, link.name));
        Ok(())
    }
}
