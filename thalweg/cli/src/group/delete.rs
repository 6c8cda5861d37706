//! `thalweg group delete`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::group;

use crate::shared::connection::Connection;
use crate::shared::output::note;

#[derive(Debug, Args)]
pub struct Delete {
    #[arg(required = true, value_name = "GROUP")]
    groups: Vec<String>,
    /// Succeed if the group does not exist
    #[arg(long)]
    if_exists: bool,
    #[command(flatten)]
    connection: Connection,
}

impl Delete {
    pub async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        for name in &self.groups {
            group::delete(&admin, name, self.if_exists).await?.iter().for_each(|line| note(line));
        }
        Ok(())
    }
}
