//! `thalweg group delete`.

use clap::Args;

use crate::admin::failure::Failure;
use crate::admin::group;
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output::note;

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
