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
            self.confirm.ask_if_typed(&group::deletion_losses(&admin, &self.groups, self.if_exists).await?)?;
        }
        let outcomes = group::delete(&admin, &self.groups, self.if_exists).await;
        outcomes.iter().flatten().for_each(|line| note(line));
        Failure::all(outcomes).map(drop)
    }
}
