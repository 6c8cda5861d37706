//! `thalweg topic alter`.

use clap::Args;
use thalweg_client::admin::ConfigResource;

use crate::admin::failure::Failure;
use crate::cli::shared::configs::{Changes, warn_of_ignored_changes};
use crate::cli::shared::connection::Connection;
use crate::cli::shared::output::note;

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
            // Says so if there is no such topic.
            admin.topic(name).await?;
            admin.alter_configs(&ConfigResource::Topic(name.clone()), &changes, self.dry_run).await?;
            note(&format!("{} topic {name}", if self.dry_run { "could alter" } else { "altered" }));
        }
        warn_of_ignored_changes(&changes);
        Ok(())
    }
}
