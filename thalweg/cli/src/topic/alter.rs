//! `thalweg topic alter`.

use clap::Args;
use thalweg_admin::failure::Failure;
use thalweg_admin::topic::{change, existing, losses, remove_repeated};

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
    pub(crate) async fn run(mut self) -> Result<(), Failure> {
        let changes = self.changes.list();
        let client = self.connection.open().await?;
        let (admin, is_dry_run, mut lost) = (client.admin(), self.preview.dry_run, Vec::new());
        remove_repeated(&mut self.topics);
        // A refusal ends the dry run too, which then shows no loss of the other topics.
        if self.preview.is_wanted() || self.topics.len() > 1 {
            change::alter(&admin, &self.topics, &changes, true, &mut Vec::new()).await?;
        }
        if self.preview.is_wanted() {
            let shown = existing(&client, &self.topics).await?;
            let altered = Vec::from_iter(self.topics.iter().map(|name| (name.clone(), changes.clone())));
            lost.extend(losses::of_alterations(&client, &altered).await?.into_iter().flatten());
            self.preview.show(&lost)?;
            if !is_dry_run {
                losses::check_not_replaced(&admin, &shown).await?;
            }
        }
        with_notes(async |notes| change::alter(&admin, &self.topics, &changes, is_dry_run, notes).await).await?;
        warn_of_ignored_changes(&changes);
        self.preview.report(&lost)
    }
}
