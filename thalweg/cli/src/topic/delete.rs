//! `thalweg topic delete`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::topic::change;

use crate::shared::connection::Connection;
use crate::shared::output::with_notes;

#[derive(Debug, Args)]
pub struct Delete {
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Succeed if the topic does not exist
    #[arg(long)]
    if_exists: bool,
    #[command(flatten)]
    connection: Connection,
}

impl Delete {
    pub async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        for name in &self.topics {
            with_notes(async |notes| change::delete(&admin, name, self.if_exists, notes).await).await?;
        }
        Ok(())
    }
}
