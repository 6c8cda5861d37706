//! `thalweg topic alter`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::topic::change;

use crate::shared::configs::{Changes, warn_of_ignored_changes};
use crate::shared::connection::Connection;
use crate::shared::output::with_notes;

#[derive(Debug, Args)]
pub struct Alter {
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    #[command(flatten)]
    changes: Changes,
    /// Validate the request and change nothing
    #[arg(short = 'd', long)]
    dry_run: bool,
    #[command(flatten)]
    connection: Connection,
}

impl Alter {
    pub async fn run(self) -> Result<(), Failure> {
        let changes = self.changes.list();
        let admin = self.connection.open().await?.admin();
        for name in &self.topics {
            with_notes(async |notes| change::alter(&admin, name, &changes, self.dry_run, notes).await).await?;
        }
        warn_of_ignored_changes(&changes);
        Ok(())
    }
}
