//! `thalweg group delete`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::group;

use crate::shared::confirm::Confirm;
use crate::shared::connection::Connection;
use crate::shared::output::note;

#[derive(Debug, Args)]
pub(crate) struct Delete {
    #[arg(required = true, value_name = "GROUP")]
    groups: Vec<String>,
    /// Succeed if the group does not exist
    #[arg(long)]
    if_exists: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    connection: Connection,
}

impl Delete {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        if self.confirm.will_ask() {
            let mut losses = Vec::new();
            for name in &self.groups {
                losses.extend(group::deletion_loss(&admin, name, self.if_exists).await?);
            }
            self.confirm.ask_if_typed(&losses)?;
        }
        for name in &self.groups {
            group::delete(&admin, name, self.if_exists).await?.iter().for_each(|line| note(line));
        }
        Ok(())
    }
}
