//! `thalweg topic alter`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::topic::{change, losses};
use thalweg_model::ErrorCode;

use crate::shared::configs::{Changes, warn_of_ignored_changes};
use crate::shared::connection::Connection;
use crate::shared::output::with_notes;
use crate::shared::preview::Preview;

#[derive(Debug, Args)]
pub(crate) struct Alter {
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    #[command(flatten)]
    changes: Changes,
    #[command(flatten)]
    preview: Preview,
    #[command(flatten)]
    connection: Connection,
}

impl Alter {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let changes = self.changes.list();
        let client = self.connection.open().await?;
        let (admin, is_dry_run, mut lost) = (client.admin(), self.preview.dry_run, Vec::new());
        if self.preview.is_wanted() {
            for name in &self.topics {
                change::alter(&admin, name, &changes, true, &mut Vec::new()).await?;
                lost.extend(losses::of_alteration(&client, name, &changes).await?);
            }
            self.preview.show(&lost)?;
        } else if self.topics.len() > 1 {
            // A protected topic ends the dry run too, which then shows no loss of the others.
            for name in &self.topics {
                match change::alter(&admin, name, &changes, true, &mut Vec::new()).await {
                    Err(refusal) if refusal.error_code() == Some(ErrorCode::PolicyViolation) => return Err(refusal),
                    Err(_) => break,
                    Ok(_) => {}
                }
            }
        }
        for name in &self.topics {
            with_notes(async |notes| change::alter(&admin, name, &changes, is_dry_run, notes).await).await?;
        }
        warn_of_ignored_changes(&changes);
        self.preview.report(&lost)
    }
}
