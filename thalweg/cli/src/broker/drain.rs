//! `thalweg broker drain`.

use clap::Args;
use thalweg_admin::broker::drain;
use thalweg_admin::failure::Failure;

use crate::shared::connection::Connection;
use crate::shared::output::with_notes;
use crate::shared::watch_plan::watch;

#[derive(Debug, Args)]
pub struct Drain {
    #[arg(value_name = "BROKER")]
    id: i32,
    /// Return as soon as the moves have started
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    connection: Connection,
}

impl Drain {
    pub async fn run(self) -> Result<(), Failure> {
        let admin = self.connection.open().await?.admin();
        let moves = with_notes(async |notes| drain::start(&admin, self.id, notes).await).await?;
        if !moves.steps.is_empty() {
            if self.no_wait {
                return Ok(());
            }
            watch(&admin, &moves.steps).await?;
        }
        with_notes(async |notes| drain::check_empty(&admin, self.id, notes).await).await
    }
}
